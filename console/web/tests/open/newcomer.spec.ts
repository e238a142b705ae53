// A newcomer's first tasks, starting from the node's address. outage.spec.ts has the task of killing a node.
import type { Locator, Page } from "@playwright/test";
import { nodes } from "../cluster";
import { button, cells, expect, field, link, searchBox, test, title } from "../page";

test("find a record by its key", async ({ page, ledger }) => {
  const record = ledger.partitions[1]?.[14];
  await page.goto(nodes.n1.url);
  await link(page.getByRole("navigation", { name: "Main" }), "Topics").click();
  await link(page, "orders").click();
  await searchBox(page).fill("order-43");
  await searchBox(page).press("Enter");
  await expect(page.getByText("11 matches in 600 records")).toBeVisible(); // also order-430 to order-439
  await field(page, "Match").selectOption("Exact key");
  await button(page, "Show").click();
  await expect(page.getByText("1 match in 600 records")).toBeVisible();
  expect(await cells(page, "Records", "Partition / offset", "Key", "Value")).toEqual([
    ["1 / 14", "order-43", record?.value],
  ]);
});

test("find the slowest partition of a group", async ({ page, ledger }) => {
  await page.goto(nodes.n1.url);
  await link(page, "billing").click();
  await expect(page.getByText(/Partition 2 of orders is the slowest, \d+ min.* behind.*billing-1/)).toBeVisible();
  expect(await cells(page, "Lag by partition", "Partition")).toEqual([["orders / 2"], ["orders / 1"], ["orders / 0"]]);
  await link(page, "See its oldest unread records").click();
  const oldest = async (): Promise<unknown> => (await cells(page, "Records", "Partition / offset", "Key"))[0];
  await expect.poll(oldest).toEqual(["2 / 30", ledger.partitions[2]?.[30]?.key]);
});

/** tabTo presses Tab until the target has the focus, which must be visible. */
async function tabTo(page: Page, target: Locator): Promise<void> {
  await target.waitFor();
  for (let i = 0; i < 60 && !(await target.evaluate((e) => e === document.activeElement)); i++) {
    await page.keyboard.press("Tab");
  }
  await expect(target).toBeFocused();
  await expect(target).not.toHaveCSS("outline-style", "none");
}

test("read a record with the keyboard alone", async ({ page, ledger }) => {
  const record = ledger.partitions[2]?.at(-1);
  await page.goto("topics");
  await tabTo(page, link(page, "Skip to content"));
  await page.keyboard.press("Enter");
  await expect(page.getByRole("main")).toBeFocused();
  await tabTo(page, link(page, "orders"));
  await page.keyboard.press("Enter");
  await expect(title(page)).toHaveText("orders");
  await expect(page.getByRole("main")).toBeFocused();
  await tabTo(page, searchBox(page));
  await page.keyboard.type(record?.key ?? "");
  await page.keyboard.press("Enter");
  await expect(page.getByText("1 match in 600 records")).toBeVisible();
  await tabTo(page, button(page, "Details of partition 2, offset 299"));
  await page.keyboard.press("Space");
  await expect(page.getByRole("group", { name: "Value" })).toContainText('"cents": 4193');
});
