import { api, createTopic } from "../cluster";
import {
  audit,
  auditDialog,
  button,
  cells,
  confirm,
  expect,
  field,
  link,
  openDialog,
  searchBox,
  stat,
  submit,
  table,
  test,
  title,
  visit,
} from "../page";

const payment = (...fields: object[]): string =>
  JSON.stringify({ type: "record", name: "Payment", fields: [{ name: "id", type: "long" }, ...fields] });

async function register(subject: string, schema: string, references?: object[]): Promise<number> {
  const path = `/subjects/versions?subject=${encodeURIComponent(subject)}`;
  return (await api<{ schema_id: number }>("POST", path, { schema, references })).schema_id;
}

test("records are decoded and searched, and lead to their subject", async ({ page }) => {
  const id = await register("charges-value", payment());
  const framed = (...payload: number[]): object => ({
    value_base64: Buffer.from([0, 0, 0, 0, id, ...payload]).toString("base64"),
  });
  // The first record holds 2^53 + 1, and the last one ends within its number.
  await createTopic("charges", [framed(0x82, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x20), framed(2), framed(0x80)]);
  await api("PATCH", "/topics/charges/configs", { set: { "schema.validation": "id" } });
  await visit(page, "topics/charges");
  await expect(stat(page, "Validation")).toHaveText("id, for values");
  await button(page, "Details of partition 0, offset 2").click();
  await expect(page.getByRole("group", { name: "Value" })).toContainText("Not decoded");

  await searchBox(page).fill("740993");
  await searchBox(page).press("Enter");
  await expect(page.getByText("1 match", { exact: true })).toBeVisible();
  await button(page, "Details of partition 0, offset 0").click();
  const value = page.getByRole("group", { name: "Value" });
  await expect(value.locator("pre")).toHaveText('{ "id": 9007199254740993 }');
  await audit(page, "a decoded record");
  await button(value, "Hex").click();
  await expect(value.locator("pre")).toContainText("82 80 80 80 80 80 80 20");
  await link(value, "charges-value, version 1").click();
  await expect(page.getByRole("group", { name: "Schema" })).toContainText('{"name": "id", "type": "long"}');
  await api("DELETE", "/topics/charges");
});

test("a decimal is bare unless the other encoding is selected", async ({ page }) => {
  const id = await register("prices-value", '{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}');
  await createTopic("prices", [{ value_base64: Buffer.from([0, 0, 0, 0, id, 4, 4, 0xd2]).toString("base64") }]);
  await visit(page, "topics/prices");
  await expect(page.getByText("2633.78", { exact: true }).first()).toBeVisible();
  await page.getByText("Decoders and transactions", { exact: true }).click();
  await field(page, "Avro bytes").selectOption("prefixed");
  await expect(page.getByText("12.34", { exact: true }).first()).toBeVisible();
  await api("DELETE", "/topics/prices");
});

test("a version is checked, registered, compared and deleted", async ({ page }) => {
  const name = "../pay/<b>zürich</b>:a?b#c";
  await register(name, payment());
  await register("batches", '{"type":"array","items":"Payment"}', [{ name: "Payment", subject: name, version: 1 }]);
  await visit(page, "schemas?search=BATCH");
  expect(await cells(page, "Subjects", "Subject", "Type")).toEqual([["batches", "Avro"]]);
  await audit(page, "the subjects");
  await link(page, "batches").click();
  await link(page, `${name}, version 1`).click();
  await expect(title(page)).toHaveText(name);
  await expect(link(page, "batches, version 1")).toBeVisible();

  const dialog = await openDialog(page, "New version");
  await field(dialog, "Schema").fill(payment({ name: "payer", type: "string" }));
  await button(dialog, "Register").click();
  await expect(dialog.getByRole("listitem")).toContainText("payer");
  await audit(page, "the findings");
  await field(dialog, "Schema").fill(payment({ name: "payer", type: "string", default: "" }));
  await button(dialog, "Check").click();
  await expect(dialog).toContainText("The schema is valid and compatible.");
  await submit(dialog, "Register");
  await link(page, "Changes").click();
  await expect(page.getByRole("insertion")).toHaveText(['{"name": "payer", "type": "string", "default": ""}']);
  await audit(page, "the changes");
  await field(page, "From").selectOption("2");
  await field(page, "To").selectOption("1");
  await expect(page.getByRole("deletion")).toHaveCount(1);

  await auditDialog(page, "Set compatibility");
  const level = await openDialog(page, "Set compatibility");
  await field(level, "Level").selectOption("FULL");
  await submit(level, "Save");
  await expect(stat(page, "Compatibility")).toHaveText("Full");
  await link(page, "Version 2").click();
  await confirm(await openDialog(page, "Delete version 2"), name, "Delete");
  await expect(table(page, "Versions")).toContainText("Version 2 deleted");
});

test("a large schema is shown in parts, and its diff shows only the changes", async ({ page }) => {
  const fields = Array.from({ length: 18_000 }, (_, i) => ({ name: `field_${i}`, type: "int" }));
  await register("large", payment(...fields));
  await register("large", payment(...fields.filter((_, i) => i % 6000 !== 5)));
  await visit(page, "schemas/subject?name=large");
  await expect(page.getByText("300 of 18,004 lines")).toBeVisible();
  await link(page, "Changes").click();
  await expect(page.getByRole("deletion")).toContainText(['"field_5"', '"field_6005"', '"field_12005"']);
  await expect(page.getByText("0 lines added, 3 lines removed.")).toBeVisible();
});
