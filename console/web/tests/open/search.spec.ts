import type { Page, Route } from "@playwright/test";
import { api, createTopic, produce } from "../cluster";
import { audit, button, cells, expect, field, link, test, visit } from "../page";

const minute = 60_000;
const year = 365 * 24 * 60 * minute;
const start = Math.floor(Date.now() / minute) * minute - 2000 * minute;

/** The log has one line a minute, in runs that alternate between two partitions. Two of its timestamps are stray. */
const log = Array.from({ length: 2000 }, (_, i) => ({
  key: String(i),
  value: `INFO dfs.DataNode${i % 4 === 0 ? "$PacketResponder: terminating" : ": served"} block blk_${i * 7919}`,
  partition: Math.floor(i / 35) % 2,
  timestamp_ms: start + i * minute + (i === 40 ? year : i === 1901 ? -year : 0),
}));
const matching = log.filter((line) => line.value.includes("PacketResponder")).map((line) => line.key);
const newestFirst = matching.toReversed();

test.beforeAll(async () => {
  // The hook runs again after a test has failed.
  const { topics } = await api<{ topics: unknown[] }>("GET", "/topics?search=datanode");
  if (topics.length > 0) return;
  await api("POST", "/topics", { name: "datanode", partitions: 2 });
  await produce("datanode", log);
});

const keys = async (page: Page): Promise<string[]> => (await cells(page, "Records", "Key")).flat();
const status = (page: Page): Promise<string | null> => page.locator("strong[role=status]").textContent();

async function exportedKeys(page: Page, label: string): Promise<string[]> {
  const download = page.waitForEvent("download");
  await button(page, label).click();
  const text = Buffer.concat(await (await (await download).createReadStream()).toArray()).toString();
  const lines = text.trimEnd().split("\n");
  return lines.map((line) => (JSON.parse(line) as { key: string }).key);
}

/** The browser's zone is 5.5 hours ahead of UTC, and the input omits zero seconds. */
const local = (line: number): string => new Date(start + (line + 330) * minute).toISOString().slice(0, 16);

test("a search shows the same newest matches each time, and More shows the rest", async ({ page }) => {
  for (let run = 0; run < 3; run++) {
    await visit(page, "topics/datanode/records?q=packetresponder");
    await expect(page.getByText("The newest 200 matches in at most 2,000 records")).toBeVisible();
    expect(await keys(page)).toEqual(newestFirst.slice(0, 200));
  }
  expect(await exportedKeys(page, "Export the 200 shown")).toEqual(newestFirst.slice(0, 200));
  expect((await exportedKeys(page, "Export all matches")).toSorted()).toEqual(matching.toSorted());
  await button(page, "More").click();
  await expect.poll(() => status(page)).toBe("The newest 400 matches");
  await button(page, "More").click();
  await expect(page.getByText("500 matches in 2,000 records")).toBeVisible();
  expect(await keys(page)).toEqual(newestFirst);
  await expect(button(page, "More")).toBeHidden();

  await visit(page, "topics/datanode/records?q=packetresponder&from=start");
  await expect.poll(() => status(page)).toBe("The first 200 matches");
  expect(await keys(page)).toEqual(matching.slice(0, 200));
});

test("a time range has exactly its records, in pages, searches and exports", async ({ page }) => {
  const inRange = log.slice(600, 720).map((line) => line.key);
  await visit(page, "topics/datanode/records");
  await field(page, "Order").selectOption("From a time");
  await field(page, "Start time").fill(local(600));
  await field(page, "End time").fill(local(720));
  await button(page, "Show").click();
  const shown = (line: number): string => `${local(line).replace("T", " ")}:00 UTC+05:30`;
  await expect(page.getByText(`at or after ${shown(600)} and before ${shown(720)}`)).toBeVisible();
  for (const first of [0, 50, 100]) {
    if (first > 0) await link(page, "Newer records").click();
    await expect.poll(() => keys(page)).toEqual(inRange.slice(first, first + 50));
  }
  await expect(link(page, "Newer records")).toBeHidden();
  expect(await exportedKeys(page, "Export the time range")).toEqual(inRange);
  await audit(page, "a time range");

  await field(page, "Order").selectOption("Back from a time");
  await button(page, "Show").click();
  await expect.poll(() => keys(page)).toEqual(inRange.toReversed().slice(0, 50));
  await page.getByRole("searchbox").fill("PacketResponder");
  await button(page, "Show").click();
  await expect(page.getByText("30 matches in 120 records")).toBeVisible();
  expect(await keys(page)).toEqual(newestFirst.filter((key) => inRange.includes(key)));

  await field(page, "End time").fill(local(599));
  await button(page, "Show").click();
  await expect(page.getByText("The end time is before the start time.")).toBeVisible();
  await expect(page.getByRole("table")).toBeHidden();
});

for (const { query, label, next, shows, records } of [
  { query: "q=packetresponder", label: "Export all matches", next: "More", shows: 400, records: 500 },
  {
    query: `from=time&time=${start + 600 * minute}&until=${start + 660 * minute}`,
    label: "Export the time range",
    next: "Newer records",
    shows: 10,
    records: 60,
  },
]) {
  test(`"${label}" reads every partition to its end, and continues after "${next}"`, async ({ page }) => {
    const held = new Promise<Route>((resolve) => void page.route(/exhaustive=true/, resolve));
    await visit(page, `topics/datanode/records?${query}`);
    const exported = exportedKeys(page, label);
    const route = await held;
    await button(page, next).or(link(page, next)).click();
    await expect.poll(() => keys(page)).toHaveLength(shows);
    await expect(button(page, "Cancel the export (0)")).toBeVisible();
    await audit(page, "a running export");
    await route.continue();
    expect(await exported).toHaveLength(records);
  });
}

test("a search that has ended early offers all matches", async ({ page }) => {
  await page.route(/\/search\?/, async (route) => {
    const body = (await (await route.fetch()).text()).replace('"reason"', '"ended_early_partitions":[1],"reason"');
    await route.fulfill({ contentType: "text/event-stream", body });
  });
  await visit(page, "topics/datanode/records?q=blk_7919");
  await expect(button(page, "Export all matches")).toBeVisible();
  await expect(button(page, "Export JSON Lines")).toBeHidden();
});

test("a search that is cut off says so, and continues without a gap", async ({ page }) => {
  await page.route(
    /\/search\?/,
    async (route) => {
      const events = (await (await route.fetch()).text()).split("\n\n");
      const last = events.findIndex((event) => event.startsWith("event: records"));
      await route.fulfill({ contentType: "text/event-stream", body: `${events.slice(0, last + 1).join("\n\n")}\n\n` });
    },
    { times: 2 },
  );
  await visit(page, "topics/datanode/records?q=blk_79");
  await expect(page.getByText("The connection closed before the search had finished.")).toBeVisible();
  expect(await status(page)).toMatch(/^Incomplete: \d+ match/);
  await audit(page, "an incomplete search");
  await button(page, "Export all matches").click();
  await expect(page.getByText("Nothing was exported.")).toBeVisible();

  await button(page, "Continue").click();
  const wanted = log.filter((line) => line.value.includes("blk_79")).map((line) => line.key);
  await expect(page.getByText(`${wanted.length} matches in 2,000 records`)).toBeVisible();
  expect(await keys(page)).toEqual(wanted.toReversed());
});

test("a search without a partition's leader does not say that nothing matches", async ({ page }) => {
  await page.route(/\/search\?/, async (route) => {
    const body = (await (await route.fetch()).text()).replace('"reason"', '"unavailable_partitions":[1],"reason"');
    await route.fulfill({ contentType: "text/event-stream", body });
  });
  await visit(page, "topics/datanode/records?q=absent");
  await expect.poll(() => status(page)).toBe("Incomplete: 0 matches");
  await expect(page.getByText("No record matches")).toBeHidden();
});

test("a search ignores the case of every alphabet", async ({ page }) => {
  await createTopic("cities", [{ value: "ZÜRICH" }, { value: "Zurich" }]);
  await visit(page, "topics/cities/records?q=zürich");
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([["ZÜRICH"]]);
});
