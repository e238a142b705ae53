// The console leads from a mistake to its cause and to its undo.
import type { Locator, Page } from "@playwright/test";
import type { TopicConfigs, UndoPreview } from "../../src/api/schema";
import { api, cli, createTopic } from "../cluster";
import { audit, button, confirm, expect, field, link, openDialog, submit, test, title, visit } from "../page";

const phone = { width: 375, height: 800 };
const commit = (group: string, topic: string, offset = "1"): Promise<void> =>
  api("PUT", `/groups/${group}/offsets/${topic}`, { offsets: [{ partition: 0, offset }] });

async function restore(page: Page, name: string): Promise<void> {
  await page.getByRole("button", { name: `Restore ${name} (` }).click();
  await button(page, "Show the plan").click();
  await submit(page.getByRole("dialog"), "Restore");
  await expect(title(page)).toHaveText(name);
  await expect(page.getByRole("main")).toContainText("precious");
}

test("the list and a bookmark lead to the restore of a deleted topic", async ({ page }) => {
  await createTopic("slip", [{ value: "precious" }]);
  await visit(page, "topics/slip");
  await confirm(await openDialog(page, "Delete topic"), "slip", "Delete topic");
  await expect(page.getByRole("main")).toContainText(/The topic slip \(\w+\) was deleted by/);
  await audit(page, "the topics after a deletion");
  await restore(page, "slip");

  for (const bookmark of ["topics/slip/records", "topics/slip/records/0/0", "topics?search=slip"]) {
    await api("DELETE", "/topics/slip");
    await visit(page, bookmark);
    await restore(page, "slip");
  }

  await api("DELETE", "/topics/slip");
  await createTopic("slip");
  await visit(page, "topics/slip");
  await expect(page.getByRole("main")).toContainText("An earlier topic slip");
  await api("DELETE", "/topics/slip");
  await visit(page, "topics/slip");
  await audit(page, "the bookmark of a deleted topic");

  await page.setViewportSize(phone);
  await link(page, "See all 2 of this name.").click();
  const rows = page.getByRole("row", { name: /^slip/ });
  await expect(rows).toHaveCount(2);
  const [newer, older] = await rows.getByRole("cell", { name: /^slip/ }).allInnerTexts();
  expect(newer).toMatch(/deleted .* by /);
  expect(newer).not.toBe(older);
  await audit(page, "deleted topics of one name");
});

test("the list leads to the undo of a deleted group, even one named /", async ({ page }) => {
  await createTopic("slashed", [{ value: "v" }]);
  await commit("=%2F", "slashed");
  await visit(page, "groups");
  await link(page, "/").click();
  await expect(title(page)).toHaveText("/");
  await confirm(await openDialog(page, "Delete group"), "/", "Delete group");
  await expect(title(page)).toHaveText("Consumer groups");
  await expect(button(page, "Undo")).toBeVisible();
  await audit(page, "the groups after a deletion");
  await confirm(await openDialog(page, "Undo"), "/", "Restore the offsets");
  await expect(title(page)).toHaveText("/");

  await api("DELETE", "/groups/=%2F");
  await visit(page, "groups");
  await link(page, "Recent deletions").click();
  await link(page, "change").first().click();
  await expect(button(page, "Undo")).toBeVisible();
  await api("DELETE", "/topics/slashed");
});

test("an undo is not offered to a viewer who would be denied", async ({ page }) => {
  await createTopic("withheld", [{ value: "v" }]);
  await commit("withholder", "withheld");
  await api("DELETE", "/groups/withholder");
  // This cluster enforces no ACLs. The tests of the HTTP API check when a node sends this response.
  const plan = await api<UndoPreview>("GET", "/groups/withholder/undo-plan");
  await page.route("**/undo-plan", (route) => route.fulfill({ json: { ...plan, allowed: false } }));
  await visit(page, "groups/withholder");
  await expect(page.getByRole("main")).toContainText("That needs the permission to read the group and its topics");
  await expect(button(page, "Undo")).toBeHidden();
  await api("DELETE", "/topics/withheld");
});

test("deletion protection has a control and a badge", async ({ page }) => {
  await createTopic("guarded");
  await visit(page, "topics/guarded");
  await submit(await openDialog(page, "Protect"), "Protect");
  await expect(button(page, "Delete topic")).toBeDisabled();
  await audit(page, "a protected topic");
  await visit(page, "topics?search=guarded");
  await expect(page.getByRole("row", { name: /^guarded/ })).toContainText("protected");
  await link(page, "guarded").click();
  await confirm(await openDialog(page, "Remove protection"), "guarded", "Remove protection");
  await confirm(await openDialog(page, "Delete topic"), "guarded", "Delete topic");
});

test("rebalances do not hide who deleted a topic", async ({ page }) => {
  await createTopic("busy", [{ value: "v" }]);
  await createTopic("lost");
  await api("DELETE", "/topics/lost");
  const groups = Array.from({ length: 32 }, (_, i) => `restless-${i}`);
  for (const group of groups) await commit(group, "busy", "0");
  await Promise.all(groups.map((group) => cli("consume", "busy", "--group", group, "--max", "1")));
  const events = page.getByRole("list", { name: "Events, newest first" }).getByRole("listitem");
  await visit(page, "");
  await expect(events.filter({ hasText: "delete topic lost" })).toHaveCount(1);

  await link(page, "All events").click();
  await expect(title(page)).toHaveText("Events");
  await field(page, "Kind").selectOption("Rebalances");
  await expect.poll(() => events.filter({ hasText: "restless" }).count()).toBeGreaterThan(30);
  await expect(events.filter({ hasText: "delete topic" })).toHaveCount(0);
  await field(page, "Kind").selectOption("All");
  await audit(page, "the events");
  await field(page, "Filter events").fill("LOST delete");
  await expect(events).toHaveCount(1);
  await link(page, "change").click();
  await expect(page.getByRole("button", { name: "Restore lost" })).toBeVisible();
  for (const group of groups) await api("DELETE", `/groups/${group}`);
  await api("DELETE", "/topics/busy");
});

test("an ignored config shows the value that applies, also on a phone", async ({ page }) => {
  await createTopic("legacy");
  // Only an earlier release stores such a value. The tests of the HTTP API check how a node describes it.
  const { configs } = await api<TopicConfigs>("GET", "/topics/legacy/configs");
  const note = 'The value "-1" cannot take effect (must be at least 0), so 0 applies.';
  const stored: Record<string, object> = {
    "min.compaction.lag.ms": { value: "-1", explicit: true, applied_value: "0", note },
    "segment.ms": { value: "60000", explicit: true, has_effect: false },
  };
  const json = { configs: configs.map((c) => ({ ...c, ...stored[c.name] })) };
  await page.route("**/api/v1/topics/legacy/configs", (route) => route.fulfill({ json }));
  await page.setViewportSize(phone);
  await visit(page, "topics/legacy/configs");
  const value = (name: string): Locator =>
    page
      .getByRole("row", { name: new RegExp(`^${name}`) })
      .getByRole("cell")
      .nth(1);
  await expect(value("min.compaction.lag.ms")).toHaveText(`0 setting ignored${note}`);
  await expect(value("segment.ms")).toHaveText("60000 setting ignored");

  for (const box of [page.getByRole("navigation", { name: "Topic" }), page.getByRole("group", { name: "Configs" })]) {
    expect(await box.evaluate((e) => e.scrollWidth - e.clientWidth)).toBe(0);
  }
  await audit(page, "ignored configs");
  await api("DELETE", "/topics/legacy");
});
