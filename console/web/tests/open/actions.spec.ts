import { api, cli, createTopic } from "../cluster";
import {
  audit,
  button,
  cells,
  confirm,
  expect,
  field,
  link,
  openDialog,
  stat,
  submit,
  test,
  title,
  visit,
} from "../page";

test("create, change and delete a topic", async ({ page }) => {
  const describe = (): Promise<unknown> => cli("topic", "describe", "scratch");
  await visit(page, "topics");
  let dialog = await openDialog(page, "Create topic");
  await field(dialog, "Name").fill("not valid");
  await button(dialog, "Create").click();
  await expect(dialog.getByRole("alert")).toContainText(/name/i);
  await field(dialog, "Name").fill("scratch");
  await field(dialog, "Partitions").fill("2");
  await field(dialog, "Configs").fill("retention.bytes=1048576");
  await submit(dialog, "Create");
  await expect(page.getByText("This topic has no records")).toBeVisible();

  await link(page, "Configs").click();
  dialog = await openDialog(page, "Edit retention.ms");
  await field(dialog, "Value").fill("7200000");
  await submit(dialog, "Save");
  await expect(page.getByRole("row", { name: /^retention\.ms/ })).toContainText(/7200000 set\s*2 h/);
  await link(page, "Partitions").click();
  await confirm(await openDialog(page, "Add partitions"), "scratch", "Add partitions");
  await expect(stat(page, "Partitions")).toHaveText("3");
  expect(await describe()).toMatchObject({
    partitions: 3,
    config: { "retention.ms": "7200000", "retention.bytes": "1048576" },
  });

  await confirm(await openDialog(page, "Delete topic"), "scratch", "Delete topic");
  await expect(title(page)).toHaveText("Topics");
  await expect(describe()).rejects.toThrow(/does not exist|not found/i);
});

test("a lower retention shows its effect first, and needs the topic's name", async ({ page }) => {
  await createTopic("receipts", [{ value: "kept" }]);
  await visit(page, "topics/receipts/configs");
  const dialog = await openDialog(page, "Edit retention.ms");
  await field(dialog, "Value").fill("7200000");
  await button(dialog, "Save").click();
  await expect(dialog.getByRole("alert")).toContainText(/retention\.ms from 7d to 2h.*1 in all/);
  expect(JSON.stringify(await cli("topic", "describe", "receipts"))).not.toContain("7200000");
  await confirm(dialog, "receipts", "Save");
  await expect(page.getByRole("row", { name: /^retention\.ms/ })).toContainText(/7200000 set/);
  await cli("topic", "delete", "receipts");
});

test("a reset shows its plan first, and commits exactly that plan", async ({ page }) => {
  const committed = (): Promise<unknown> => cli("group", "describe", "replayer");
  const records = Array.from({ length: 10 }, () => ({ value: "v" }));
  await createTopic("replay", records);
  await api("PUT", "/groups/replayer/offsets/replay", { offsets: [{ partition: 0, offset: "3" }] });
  await visit(page, "groups/replayer");
  const dialog = await openDialog(page, "Reset offsets");
  await field(dialog, "Move to").selectOption("The end");
  await button(dialog, "Show the plan").click();
  expect(await cells(page, "Plan", "Partition", "From", "To", "Effect")).toEqual([["0", "3", "10", "Skips 7"]]);
  await audit(page, "the plan");
  expect(await committed()).toMatchObject({ partitions: [{ committed_offset: 3 }] });

  // These records arrive after the plan was shown, so the reset must not skip them.
  await api("POST", "/topics/replay/records", { records });
  await confirm(dialog, "replayer", "Apply the plan");
  await expect.poll(() => cells(page, "Lag by partition", "Committed", "Lag in records")).toEqual([["10", "10"]]);
  expect(await committed()).toMatchObject({ partitions: [{ committed_offset: 10 }] });

  await confirm(await openDialog(page, "Delete group"), "replayer", "Delete group");
  await expect(title(page)).toHaveText("Consumer groups");
  await expect(committed()).rejects.toThrow(/does not exist|not found/i);

  await visit(page, "groups/replayer");
  const undo = await openDialog(page, "Undo");
  await expect.poll(() => cells(page, "Plan", "From", "To")).toEqual([["none", "10"]]);
  await field(undo, "Go back to before").selectOption("1");
  await expect.poll(() => cells(page, "Plan", "From", "To")).toEqual([["none", "3"]]);
  await audit(page, "the plan of an undo");
  await confirm(undo, "replayer", "Restore the offsets");
  await expect.poll(() => cells(page, "Lag by partition", "Committed")).toEqual([["3"]]);
  await expect(page.getByRole("main")).toContainText("The undo at");
});

test("a group with members cannot be reset", async ({ page, ledger }) => {
  await visit(page, "groups/billing");
  const dialog = await openDialog(page, "Reset offsets");
  await expect(dialog).toContainText("The group has 1 member. Stop its consumers");
  await button(dialog, "Show the plan").click();
  await dialog.getByLabel("to confirm").fill("billing");
  await button(dialog, "Apply the plan").click();
  await expect(dialog.getByRole("alert")).toContainText("member");
  const partitions = ledger.groups[0]?.committed.map((committed_offset) => ({ committed_offset }));
  expect(await cli("group", "describe", "billing")).toMatchObject({ partitions });
});
