// Strings that clients choose stay text, and do not break the layout.
import type { Page } from "@playwright/test";
import { createTopic, workload } from "../cluster";
import { button, expect, expectFits, field, link, openDialog, settle, stat, table, test, title, visit } from "../page";

const markup = "<img src=x onerror=alert(1)>";
const escaped = `${markup}\\u202e\\u001b`;

async function expectHarmless(page: Page, what: string): Promise<void> {
  await settle(page);
  const main = page.getByRole("main");
  await expect(main, what).toContainText(escaped);
  await expect(main.locator("img, script"), what).toHaveCount(0);
  expect((await main.textContent())?.match(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu), what).toBeNull();
  await expectFits(page, what);
}

test("keys, values and headers", async ({ page }) => {
  const topic = "t".repeat(249);
  const text = `${markup}\u202e\x1b</td></table><script>alert(1)</script>${"w".repeat(3000)}`;
  await createTopic(topic, [
    { key: text, value: text, headers: [{ key: text.slice(0, 250), value: text }] },
    { key: "line\n".repeat(500), value: `{"${markup}\u202e":${"[".repeat(500)}${"]".repeat(500)}}` },
    { key: `Z${"\u0351".repeat(200)}`, value: "\u05d0".repeat(200_000) },
  ]);
  await visit(page, `topics/${topic}`);
  await expectHarmless(page, "the list");
  const heights = await table(page, "Records")
    .getByRole("row")
    .evaluateAll((rows) => rows.map((r) => r.clientHeight));
  expect(Math.max(...heights), "the height of a row").toBeLessThan(80);
  for (const offset of [0, 1, 2]) await button(page, `Details of partition 0, offset ${offset}`).click();
  await expectHarmless(page, "the expanded records");

  await link(page, "0 / 0").click();
  await expect(title(page)).toHaveText("Partition 0, offset 0");
  for (const name of ["Key", "Value"]) await expect(page.getByRole("group", { name })).toContainText(escaped);
  await expect(field(page, "Headers").getByRole("term")).toContainText(escaped);
  await expect(field(page, "Headers").getByRole("definition")).toContainText(escaped);
  await expectHarmless(page, "the record");
  await visit(page, "topics");
  await expectFits(page, "the topics");
});

test("the name and the client id of a Kafka group", async ({ page, ledger }) => {
  const name = `a/b?c#%2F${escaped}${"g".repeat(150)}`;
  expect(ledger.groups.map((g) => g.name)).toContainEqual(expect.stringContaining(markup));
  for (const url of ["", "charts/consumer", "groups"]) {
    await visit(page, url);
    await expectHarmless(page, `/ui/${url}`);
  }
  await link(page, name).click();
  await expect(title(page)).toHaveText(name);
  await page.reload();
  await expect(title(page)).toHaveText(name);
  await expect(table(page, "Members")).toContainText(`${escaped}${"c".repeat(150)}`);
  await expectHarmless(page, "the group");
  await button(page, "Delete group").click();
  await expectHarmless(page, "the group's dialog");
});

test("the name of a client", async ({ page }) => {
  await workload();
  for (const url of ["clients", "topics/orders/clients"]) {
    await visit(page, url);
    await expectHarmless(page, `/ui/${url}`);
  }
  await expect(await openDialog(page, "Delete topic")).toContainText(escaped);
  await expectHarmless(page, "the topic's dialog");
  await page.keyboard.press("Escape");

  // The node has truncated the name to 128 bytes.
  await table(page, "Readers").getByRole("link", { name: escaped }).click();
  await page.reload();
  await expect(title(page)).toContainText(`${escaped}${"c".repeat(90)}`);
  await expect(stat(page, "Protocols")).toHaveText("kafka");
  await expectHarmless(page, "the client");
  await stat(page, "Groups").getByRole("link").click();
  await expect(table(page, "Members")).toContainText(escaped);
});
