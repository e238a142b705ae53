// A count agrees with the rows below it, or the page explains the difference.
import type { Page } from "@playwright/test";
import type { Deliveries, Queue } from "../../src/api/schema";
import { api, createTopic, produce } from "../cluster";
import { audit, button, cells, expect, link, openDialog, stat, submit, table, test, visit } from "../page";

const numbered = (n: number, prefix: string): object[] =>
  Array.from({ length: n }, (_, i) => ({ value: `${prefix} ${i}` }));

async function startTail(page: Page, topic: string, query = ""): Promise<void> {
  await visit(page, `topics/${topic}/records?live=1${query}`);
  await expect(page.getByRole("status").getByText("Live", { exact: true })).toBeVisible();
}

test("the live tail shows a burst, or links to what it has skipped", async ({ page }) => {
  await createTopic("bursts");
  await startTail(page, "bursts");
  await produce("bursts", numbered(100, "small"));
  await expect(page.getByText("100 new records", { exact: true })).toBeVisible();
  expect(await cells(page, "Records", "Value")).toHaveLength(100);

  await startTail(page, "bursts");
  await produce("bursts", numbered(1000, "large"));
  await expect(page.getByText("200 new records received, and up to 800 records skipped")).toBeVisible();
  await produce("bursts", numbered(1, "last"));
  await expect(page.getByText("The list keeps only the newest 200 of the 201")).toBeVisible();
  await audit(page, "a tail that has skipped records");
  await link(page, "partition 0 from offset 100").click();
  await expect.poll(async () => (await cells(page, "Records", "Value"))[0]).toEqual(["large 0"]);
  await api("DELETE", "/topics/bursts");
});

test("a filtered tail counts only matches", async ({ page }) => {
  await createTopic("filtered");
  await startTail(page, "filtered", "&q=wanted");
  await produce("filtered", [...numbered(900, "other"), ...numbered(100, "wanted")]);
  await expect(page.getByText("100 new matches", { exact: true })).toBeVisible();

  await startTail(page, "filtered", "&q=wanted");
  await produce("filtered", [...numbered(1, "wanted first"), ...numbered(500, "other"), ...numbered(200, "wanted")]);
  await expect(page.getByText("200 new matches received")).toBeVisible();
  await expect(page.getByText("which may or may not match")).toBeVisible();
  await link(page, "partition 0 from offset 1000").click();
  await expect(table(page, "Records")).toContainText("wanted first 0");
  await api("DELETE", "/topics/filtered");
});

test("redriven letters differ from waiting ones", async ({ page }) => {
  const reject = async (jobs: number): Promise<void> => {
    for (let left = jobs; left > 0;) {
      const { deliveries } = await api<Deliveries>("POST", "/queues/retried/receive", { wait_ms: 20_000 });
      const settlements = deliveries.map(({ receipt }) => ({ receipt, action: "reject" }));
      await api("POST", "/queues/retried/settle", { settlements });
      left -= deliveries.length;
    }
    await expect.poll(async () => (await api<Queue>("GET", "/queues/retried")).dead_letters).toBe(jobs);
  };
  const states = async (): Promise<string[]> => (await cells(page, "Dead letters", "State")).flat();
  await createTopic("retried", numbered(2, "job"));
  await api("POST", "/queues", { name: "retried", topics: ["retried"] });
  await reject(2);
  await visit(page, "queues/retried/letters");
  await expect.poll(states).toEqual(["Waiting", "Waiting"]);
  const dialog = await openDialog(page, "Redrive");
  await button(dialog, "Redrive").click();
  await submit(dialog, "Done");
  await expect.poll(states).toEqual(["Redriven", "Redriven"]);

  await reject(2);
  await expect.poll(states).toEqual(["Waiting", "Waiting", "Redriven", "Redriven"]);
  await expect(stat(page, "Dead letters")).toHaveText("2");
  await expect(page.getByText("2 waiting and 2 redriven on this page")).toBeVisible();
  await audit(page, "redriven letters");
  await api("DELETE", "/queues/retried");
  await api("DELETE", "/topics/retried");
});
