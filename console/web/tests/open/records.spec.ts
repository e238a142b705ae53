import type { Page } from "@playwright/test";
import { api, createTopic, produce } from "../cluster";
import { audit, button, cells, expect, field, link, openDialog, searchBox, submit, test, title, visit } from "../page";

/** expectOrders waits until the list shows 50 consecutive orders, starting with first. */
async function expectOrders(page: Page, first: number, step: 1 | -1): Promise<void> {
  const keys = Array.from({ length: 50 }, (_, i) => [`order-${first + i * step}`]);
  await expect.poll(() => cells(page, "Records", "Key")).toEqual(keys);
}

test("page through a topic from its end, its start, a time and an offset", async ({ page, ledger }) => {
  await visit(page, "topics/orders");
  await expectOrders(page, 599, -1);
  await link(page, "Older records").click();
  await expectOrders(page, 549, -1);

  await field(page, "Order").selectOption("Oldest first");
  await button(page, "Show").click();
  await expectOrders(page, 0, 1);
  await link(page, "Newer records").click();
  await expectOrders(page, 50, 1);
  await page.reload();
  await expectOrders(page, 50, 1);

  // The browser's zone is 5.5 hours ahead of UTC, and the input omits zero seconds.
  const local = new Date((ledger.partitions[0]?.[50]?.timestamp_ms ?? NaN) + 5.5 * 3_600_000).toISOString();
  await field(page, "Order").selectOption("From a time");
  await field(page, "Start time").fill(local.slice(0, 19).replace(/:00$/, ""));
  await button(page, "Show").click();
  await expectOrders(page, 300, 1);
  expect((await cells(page, "Records", "Time"))[0]).toEqual([local.slice(0, 23).replace("T", " ")]);

  await field(page, "Order").selectOption("From an offset");
  await field(page, "Offset").fill("198");
  await field(page, "Partition").fill("1");
  await button(page, "Show").click();
  await expect
    .poll(() => cells(page, "Records", "Partition / offset", "Key"))
    .toEqual([
      ["1 / 198", "order-595"],
      ["1 / 199", "order-596"],
    ]);
  await expect(link(page, "Newer records")).toBeHidden();
});

test("write a record, find it by its header, and open its link", async ({ page, context }) => {
  await createTopic("notes", [{ key: "other", value: "source=console" }]);
  await visit(page, "topics/notes");
  const dialog = await openDialog(page, "Write a record");
  await field(dialog, "Key").fill("greeting");
  await field(dialog, "Value").fill('{"id":9007199254740993,"price":1.10,"id":1e400}');
  await field(dialog, "Headers").fill("source=console");
  await submit(dialog, "Write");
  await expect(link(page, "partition 0 at offset 1")).toBeVisible();

  await searchBox(page).fill("source=console");
  await field(page, "Match").selectOption("Header");
  await button(page, "Show").click();
  await expect(page.getByText("1 match in 2 records")).toBeVisible();
  await button(page, "Details of partition 0, offset 1").click();
  await audit(page, "an expanded record");
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await button(page, "Copy link").click();
  await expect(button(page, "Copied")).toBeVisible();
  await visit(page, await page.evaluate(() => navigator.clipboard.readText()));
  await expect(title(page)).toHaveText("Partition 0, offset 1");
  expect(await page.getByRole("group", { name: "Value" }).textContent()).toContain(
    '{\n  "id": 9007199254740993,\n  "price": 1.10,\n  "id": 1e400\n}',
  );
  await expect(field(page, "Headers").getByRole("definition")).toHaveText("console");
});

test("binary data is shown in hexadecimal, and null differs from empty", async ({ page }) => {
  const data = Buffer.from([0xff, 0x00, 0x41, 0x80]);
  await createTopic("binary", [{ key: "", value_base64: data.toString("base64") }, { key: "deleted" }]);
  await visit(page, "topics/binary?from=start");
  expect(await cells(page, "Records", "Key", "Value")).toEqual([
    ["empty", "ff 00 41 80"],
    ["deleted", "null"],
  ]);
  await link(page, "0 / 0").click();
  await expect(page.getByRole("group", { name: "Value" })).toContainText("000000 ff 00 41 80 ..A.");
  const download = page.waitForEvent("download");
  await button(page, "Download").click();
  expect(Buffer.concat(await (await (await download).createReadStream()).toArray())).toEqual(data);
});

test("the live tail shows new records that match, and can be paused", async ({ page }) => {
  await createTopic("live", [{ value: "wanted, but old" }]);
  await visit(page, "topics/live");
  await searchBox(page).fill("wanted");
  await button(page, "Live tail").click();
  const live = page.getByRole("status").getByText("Live", { exact: true });
  await expect(live).toBeVisible();
  await produce("live", [{ value: "wanted 1" }, { value: "ignored" }, { value: "wanted 2" }]);
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([["wanted 2"], ["wanted 1"]]);

  const closed = page.waitForEvent("requestfailed", (request) => request.url().includes("/tail"));
  await button(page, "Pause").click();
  await closed;
  await produce("live", [{ value: "wanted during the pause" }]);
  await button(page, "Resume").click();
  await expect(live).toBeVisible();
  await produce("live", [{ value: "wanted 3" }]);
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([["wanted 3"], ["wanted 2"], ["wanted 1"]]);
});

test("a long search shows its progress, and can be stopped", async ({ page }) => {
  await createTopic("large");
  const filler = Array.from({ length: 500 }, () => ({ value: "x".repeat(4000) }));
  for (let i = 0; i < 10; i++) await produce("large", [...filler, { value: "needle" }]);
  // With this quota, the scan of 20 MB takes about 40 seconds, however fast the machine is.
  const setQuota = (per_second: number): Promise<void> =>
    api("PATCH", "/quotas", { quotas: [{ kind: "consume-bytes", per_second }] });
  await setQuota(500_000);
  try {
    await page.goto("topics/large/records?q=needle");
    await expect(page.getByText(/Searching… in [1-9][\d,]* of at most 5,010 records/)).toBeVisible();
    await expect(page.getByRole("progressbar", { name: "Search progress" })).toHaveAttribute("max", "5010");
    const closed = page.waitForEvent("requestfailed", (request) => request.url().includes("/search"));
    await button(page, "Stop").click();
    await closed;
    await expect(page.getByText(/Stopped after \d match(es)? in [\d,]+ of at most 5,010 records/)).toBeVisible();
  } finally {
    await setQuota(0);
  }
  await button(page, "Show").click();
  await expect(page.getByText("10 matches in 5,010 records")).toBeVisible();
});

test("offsets above 2^53 stay exact", async ({ page }) => {
  // No real partition gets this far, so the responses are replaced. 2^53 + 1 is not a JavaScript number.
  const offset = "9007199254740993";
  const record = { partition: 0, offset, timestamp_ms: 0, value: "far", headers: [], size_bytes: 3 };
  await createTopic("far");
  await page.route(new RegExp(`/api/v1/topics/far/records\\?.*offset=${offset}`), (route) =>
    route.fulfill({ json: { records: [record], next_cursor: "", more: false } }),
  );
  await page.route(new RegExp(`/api/v1/topics/far/partitions/0/records/${offset}\\?`), (route) =>
    route.fulfill({ json: record }),
  );
  await visit(page, "topics/far");
  await field(page, "Order").selectOption("From an offset");
  await field(page, "Offset").fill(offset);
  await button(page, "Show").click();
  await link(page, `0 / ${offset}`).click();
  await expect(link(page, `Partition 0, offset ${offset}`)).toBeVisible();
  await link(page, "Read on from here").click();
  await expect(field(page, "Offset")).toHaveValue(offset);
});
