import type { Locator, Page } from "@playwright/test";
import type { DeletedTopicList, Topic } from "../../src/api/schema";
import { api, cli, createTopic } from "../cluster";
import { audit, button, confirm, expect, field, link, openDialog, stat, submit, test, title, visit } from "../page";

const trashed = async (name: string): Promise<string[]> =>
  (await api<DeletedTopicList>("GET", `/deleted-topics?name=${name}`)).topics.map((t) => t.uuid);

/** createAndDelete returns the UUID of a deleted topic that has two records. */
async function createAndDelete(name: string): Promise<string> {
  await createTopic(name, [{ value: "first" }, { value: "second" }]);
  const { uuid } = await api<Topic>("GET", `/topics/${name}`);
  await api("DELETE", `/topics/${name}`);
  return uuid;
}

const openRestore = (page: Page, name: string, uuid: string): Promise<Locator> =>
  openDialog(page, `Restore ${name} (${uuid.slice(0, 8)})`);

test("a deleted topic returns with its records and offsets", async ({ page }) => {
  await createTopic("vouchers", [{ value: "first" }, { value: "second" }]);
  await api("PUT", "/groups/bookkeeping/offsets/vouchers", { offsets: [{ partition: 0, offset: "1" }] });
  await visit(page, "topics/vouchers");
  let dialog = await openDialog(page, "Delete topic");
  await expect(dialog).toContainText("You can restore it from the deleted topics for");
  await confirm(dialog, "vouchers", "Delete topic");

  await link(page, "Deleted topics").click();
  const [uuid = ""] = await trashed("vouchers");
  await expect(page.getByRole("row", { name: /^vouchers/ })).toContainText(uuid.slice(0, 8));
  await audit(page, "the deleted topics");
  dialog = await openRestore(page, "vouchers", uuid);
  await button(dialog, "Show the plan").click();
  await expect(dialog).toContainText("The offsets of the group bookkeeping return with it.");
  expect(await trashed("vouchers")).toEqual([uuid]);
  await submit(dialog, "Restore");

  await expect(title(page)).toHaveText("vouchers");
  await expect(page.getByRole("main")).toContainText("second");
  expect(await cli("group", "describe", "bookkeeping")).toMatchObject({
    partitions: [{ topic: "vouchers", committed_offset: 1 }],
  });
  await api("DELETE", "/groups/bookkeeping");
  await api("DELETE", "/topics/vouchers");
});

test("a restore replaces another topic only after its plan is confirmed", async ({ page }) => {
  const uuid = await createAndDelete("parcels");
  await createTopic("parcels", [{ value: "successor" }]);
  const successor = await api<Topic>("GET", "/topics/parcels");
  await visit(page, "deleted-topics");
  let dialog = await openRestore(page, "parcels", uuid);
  await button(dialog, "Show the plan").click();
  await expect(dialog.getByRole("alert")).toContainText("choose another name, or replace that topic");
  await field(dialog, "Replace the topic that has this name now").check();
  await field(dialog, "Configs to change").fill("retention.ms=30d");
  await button(dialog, "Show the plan").click();
  await expect(dialog).toContainText("The current parcels, with 1 partition and 1 offset, is deleted. It can be");
  await expect(button(dialog, "Restore")).toBeDisabled();
  await audit(page, "the plan of a restore");
  await button(dialog, "Change the options").click();
  await expect(field(dialog, "Configs to change")).toHaveValue("retention.ms=30d");
  await button(dialog, "Show the plan").click();
  await confirm(dialog, "parcels", "Restore");
  await expect(stat(page, "Offsets")).toHaveText("2");
  expect(await cli("topic", "describe", "parcels")).toMatchObject({ uuid, config: { "retention.ms": "2592000000" } });

  await visit(page, "deleted-topics");
  dialog = await openRestore(page, "parcels", successor.uuid);
  await field(dialog, "Restore as").fill("parcels-new");
  await button(dialog, "Show the plan").click();
  await submit(dialog, "Restore");
  await expect(title(page)).toHaveText("parcels-new");
  await expect(page.getByRole("main")).toContainText("successor");
  for (const name of ["parcels", "parcels-new"]) await api("DELETE", `/topics/${name}`);
});

test("a permanent deletion removes only the chosen topic", async ({ page }) => {
  const [older, newer] = [await createAndDelete("drafts"), await createAndDelete("drafts")];
  await createTopic("drafts");
  await visit(page, "deleted-topics");
  const dialog = await openDialog(page, `Delete drafts (${older.slice(0, 8)}) permanently`);
  await confirm(dialog, "drafts", "Delete permanently");
  expect(await trashed("drafts")).toEqual([newer]);

  await visit(page, "topics/drafts");
  const live = await openDialog(page, "Delete topic");
  await field(live, "Delete it permanently").check();
  await expect(live).toContainText("cannot be undone");
  await confirm(live, "drafts", "Delete topic");
  await expect(title(page)).toHaveText("Topics");
  expect(await trashed("drafts")).toEqual([newer]);
});

test("a protected topic cannot be deleted until its config is changed", async ({ page }) => {
  await api("POST", "/topics", { name: "ledger", configs: { "deletion.protection.enable": "true" } });
  await visit(page, "topics/ledger/configs");
  await expect(page.getByText("protected", { exact: true })).toBeVisible();
  await expect(button(page, "Delete topic")).toBeDisabled();
  const dialog = await openDialog(page, "Edit deletion.protection.enable");
  await field(dialog, "Value").fill("false");
  await confirm(dialog, "ledger", "Save");
  await confirm(await openDialog(page, "Delete topic"), "ledger", "Delete topic");
});
