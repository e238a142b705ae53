// An operator finds a failed job, repairs the dead-letter topic, and redrives the job.
import type { Deliveries } from "../../src/api/schema";
import { api, createTopic, produce } from "../cluster";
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

const name = "../mail/<b>zürich</b>?a=1&b#2";
const path = `/queues/${encodeURIComponent(name)}`;

function allowLetters(allow: boolean): Promise<void> {
  return api("PATCH", "/topics/emails-dead/configs", { set: { "errors.deadletterqueue.group.enable": String(allow) } });
}

async function receive(action?: string, delay_ms?: number): Promise<string | undefined> {
  const { deliveries } = await api<Deliveries>("POST", `${path}/receive`, { wait_ms: 20_000, worker: "<i>w1" });
  if (action)
    await api("POST", `${path}/settle`, { settlements: [{ receipt: deliveries[0]?.receipt, action, delay_ms }] });
  return deliveries[0]?.value;
}

test("a dead letter is found and redriven", async ({ page }) => {
  // Reloading is quicker than waiting for the page's next refresh.
  const reloadUntil = (check: () => Promise<void>): Promise<void> =>
    expect(() => visit(page, page.url()).then(check)).toPass();

  await visit(page, "queues");
  await expect(page.getByText("There are no queues yet")).toBeVisible();
  await createTopic(
    "emails",
    ["held", "later", "bounces"].map((value) => ({ value })),
  );
  await createTopic("emails-dead");
  await allowLetters(true);
  const configs = { "errors.deadletterqueue.topic.name": "emails-dead", "share.record.lock.duration.ms": "600000" };
  await api("POST", "/queues", { name, topics: ["emails"], configs });
  await allowLetters(false);
  await receive();
  await receive("release", 600_000);
  await receive("reject");

  await field(page, "Filter queues").fill("MAIL");
  await expect(page).toHaveURL(/search=MAIL/);
  expect(await cells(page, "Queues", "Queue", "Ready", "Locked", "Delayed", "Blocked", "Dead")).toEqual([
    [name, "0", "1", "1", "0", "1"],
  ]);
  await link(page, name).click();
  await reloadUntil(async () =>
    expect(await page.getByRole("main").textContent()).toMatch(/cannot be stored.*emails-dead/),
  );
  await allowLetters(true);
  await expect(title(page)).toHaveText(name);
  await stat(page, "Locked").getByRole("link").click();
  expect(await cells(page, "Unsettled records", "Record", "State", "Holder", "Deliveries")).toEqual([
    ["emails / 0 / 0", expect.stringMatching(/^Locked Lock expires at .*\d:\d\d$/), "<i>w1", "1"],
  ]);
  await audit(page, "a queue");

  await produce("emails-dead", [{ value: "not a letter" }]);
  await link(page, "Dead letters").click();
  await reloadUntil(async () => expect(await stat(page, "Dead letters").textContent()).toBe("1"));
  expect(await cells(page, "Dead letters", "Original record", "Deliveries")).toEqual([["emails / 0 / 2", "1"]]);
  await link(page, "emails / 0 / 2").click();
  await expect(page.getByRole("main")).toContainText("bounces");
  await page.goBack();

  const redrive = await openDialog(page, "Redrive");
  await expect(redrive).toContainText("has 1 letter");
  await button(redrive, "Redrive").click();
  await expect(redrive).toContainText("1 record will be delivered again.");
  await submit(redrive, "Done");
  expect(await receive("accept")).toBe("bounces");

  const reset = await openDialog(page, "Reset");
  await field(reset, "Move to").selectOption("The end");
  await button(reset, "Show the plan").click();
  expect(await cells(page, "Plan", "Partition", "Effect", "Dropped")).toEqual([["emails / 0", "Skips 3", "2"]]);
  expect(await api("GET", path)).toMatchObject({ counts: { locked: 1 } });
  await confirm(reset, name, "Apply the plan");
  await expect(stat(page, "Locked")).toHaveText("0");
  await expect(stat(page, "Dropped")).toHaveText("2");
  await expect(page.getByRole("main")).toContainText("The queue has dropped 2 records: 2 skipped by a reset.");

  await api("DELETE", "/topics/emails");
  await reloadUntil(async () =>
    expect(await page.getByRole("main").textContent()).toContain("The topic emails was deleted"),
  );
  await audit(page, "a queue that has lost its topic");

  // The other tests expect only their own topics.
  await confirm(await openDialog(page, "Delete queue"), name, "Delete queue");
  await expect(page.getByText("There are no queues yet")).toBeVisible();
  await api("DELETE", "/topics/emails-dead");
});
