// An operator follows the notice on a topic or group to the transaction that blocks its readers, and aborts it.
import { api, openTransaction } from "../cluster";
import { audit, button, cells, confirm, expect, field, link, openDialog, stat, test, title, visit } from "../page";

test("a blocking transaction is found and aborted", async ({ page }) => {
  const { id, topic } = await openTransaction();
  await api("PUT", `/groups/settlement/offsets/${topic}`, { offsets: [{ partition: 1, offset: "0" }] });

  for (const url of ["groups/settlement", `topics/${topic}/partitions`]) {
    await visit(page, url);
    const notice = page.locator(".notice", { has: link(page, id) });
    await expect(notice).toContainText(`It blocks committed reads in partition 1 of ${topic}.`);
  }
  await audit(page, "the notice about a transaction");

  expect((await cells(page, "Partitions", "End offset", "Visible end"))[1]).toEqual(["1", "0"]);
  await link(page, "Records").click();
  await expect(page.getByText("There are no records here")).toBeVisible();
  await page.getByText("Decoders and transactions").click();
  await field(page, "Transactions").selectOption("Also open and aborted");
  await link(page, "1 / 0").click();
  await expect(link(page, "Partition 1, offset 0")).toBeVisible();

  await link(page, "Transactions").click();
  await expect
    .poll(() => cells(page, "Transactional ids", "Transactional id", "State", "Blocks", "Timeout"))
    .toEqual([[id, "Open", `partition 1 of ${topic}`, "30 min"]]);
  await audit(page, "the list of transactions");

  await link(page, id).click();
  await page.reload();
  await expect(title(page)).toHaveText(id);
  expect(await cells(page, "Partitions", "Topic", "Partition", "First offset", "Committed reads")).toEqual([
    [topic, "1", "0", "Blocked"],
  ]);
  await audit(page, "a transaction");

  await confirm(await openDialog(page, "Abort transaction"), id, "Abort transaction");
  await expect(stat(page, "Last transaction")).toHaveText("Aborted");
  await expect(page.getByRole("main")).toContainText("By an operator");
  await expect(button(page, "Abort transaction")).toBeHidden();

  await visit(page, "transactions");
  await expect(page.getByRole("main")).toContainText("There are no unfinished transactions");
  await link(page, "All ids").click();
  await expect.poll(() => cells(page, "Transactional ids", "Transactional id", "State")).toEqual([[id, "Aborted"]]);

  // The other tests expect only their own topics and groups.
  await api("DELETE", "/groups/settlement");
  await api("DELETE", `/topics/${topic}`);
});
