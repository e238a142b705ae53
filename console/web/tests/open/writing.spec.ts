import type { Record as LogRecord, RecordPage } from "../../src/api/schema";
import { api, createTopic } from "../cluster";
import { audit, button, cells, expect, field, link, openDialog, searchBox, submit, test, visit } from "../page";

const stored = async (topic: string): Promise<LogRecord[]> =>
  (await api<RecordPage>("GET", `/topics/${topic}/records?decode=true`)).records;

test("write a record again byte for byte, and then a tombstone for it", async ({ page }) => {
  const record = {
    partition: 5,
    key_base64: "/wA=",
    value: "a\r\nb",
    headers: [{ key: "a=b", value_base64: "gA==" }, { key: "null" }],
  };
  await api("POST", "/topics", { name: "copies", partitions: 7 });
  await api("POST", "/topics/copies/records", { records: [record] });
  await visit(page, "topics/copies");
  await button(page, "Details of partition 5, offset 0").click();
  await submit(await openDialog(page, "Write again"), "Write");
  await link(page, "partition 5 at offset 1").click();
  const dialog = await openDialog(page, "Write again");
  await field(dialog, "Value encoding").selectOption("Null (tombstone)");
  await field(dialog, "Keep 2 original headers").uncheck();
  await submit(dialog, "Write");
  const records = await stored("copies");
  expect(records).toMatchObject([record, record, { partition: 5, key_base64: "/wA=", size_bytes: 2 }]);
  expect(records[2]).not.toHaveProperty("value");
});

test("write with a schema, edit the record, and find it by a field", async ({ page }) => {
  await createTopic("fares");
  const schema = JSON.stringify({ type: "record", name: "Fare", fields: [{ name: "cents", type: "long" }] });
  await api("POST", "/subjects/versions?subject=fares-value", { schema });
  await visit(page, "topics/fares");
  let dialog = await openDialog(page, "Write a record");
  await field(dialog, "Value").fill('{"cents":"free"}');
  await field(dialog, "Value encoding").selectOption("JSON with a schema");
  await button(dialog, "Write").click();
  await expect(dialog.getByRole("alert")).toContainText("cents");
  await field(dialog, "Value").fill('{"cents": 90}');
  await submit(dialog, "Write");

  await button(page, "Details of partition 0, offset 0").click();
  dialog = await openDialog(page, "Write again");
  await expect(field(dialog, "Value")).toHaveValue('{"cents":90}');
  await audit(page, "a record with a schema in the form");
  await field(dialog, "Value").fill('{"cents":250}');
  await submit(dialog, "Write");
  expect((await stored("fares")).map((r) => r.value_decoded?.json)).toEqual(['{"cents":90}', '{"cents":250}']);

  await field(page, "Match").selectOption("JSON field");
  await searchBox(page).fill("cents > 100");
  await button(page, "Show").click();
  await expect(page.getByText("1 match in 2 records")).toBeVisible();
  await api("DELETE", "/subjects?subject=fares-value");
});

test("find decoded and escaped text, and export whole records", async ({ page }) => {
  const long = `Málaga${".".repeat(5000)}`;
  await createTopic("legacy", [
    { key_base64: "////1g==", value_base64: Buffer.from(long, "latin1").toString("base64") },
    { key_base64: "AAAABw==", value: '{"city":"M\\u00e1laga"}' },
  ]);
  await visit(page, "topics/legacy/records?q=Málaga&from=start");
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([['{"city":"Málaga"}']]);
  await page.getByText("Decoders and transactions").click();
  await field(page, "Key decoder").selectOption("Integer");
  await field(page, "Value decoder").selectOption("Latin-1");
  await expect.poll(() => cells(page, "Records", "Key")).toEqual([["-42"], ["7"]]);

  const download = page.waitForEvent("download");
  await button(page, "Export JSON Lines").click();
  const text = Buffer.concat(await (await (await download).createReadStream()).toArray()).toString();
  expect(
    text
      .trimEnd()
      .split("\n")
      .map((line): unknown => JSON.parse(line)),
  ).toMatchObject([
    { offset: "0", value_decoded: { json: `"${long}"` } },
    { offset: "1", key_decoded: { json: "7" } },
  ]);
});

test("an edited decimal is written in the selected encoding", async ({ page }) => {
  await createTopic("rates");
  const schema = '{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}';
  await api("POST", "/subjects/versions?subject=rates-value", { schema });
  await api("POST", "/topics/rates/records?value_subject=rates-value&avro_bytes=prefixed", {
    records: [{ partition: 0, value: "12.34" }],
  });
  await visit(page, "topics/rates?avro_bytes=prefixed");
  await button(page, "Details of partition 0, offset 0").click();
  const dialog = await openDialog(page, "Write again");
  await field(dialog, "Value").fill("0.99");
  await submit(dialog, "Write");
  const payloads = (await stored("rates")).map((r) =>
    Buffer.from(r.value_base64 ?? r.value ?? "", r.value_base64 ? "base64" : "utf8").toString("hex", 5),
  );
  expect(payloads).toEqual(["0404d2", "0263"]);
  await api("DELETE", "/subjects?subject=rates-value");
});
