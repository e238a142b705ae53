// A form stores what the viewer sees, starts afresh, and explains a rejection in plain words.
import { plainMessage } from "../../src/api/messages";
import type { RecordPage } from "../../src/api/schema";
import { api, createTopic } from "../cluster";
import { audit, button, cells, confirm, expect, field, openDialog, submit, table, test, visit } from "../page";

test("a key gets no character that the viewer cannot see", async ({ page }) => {
  await createTopic("keyed", [{ key: "old\n", value: "v" }]);
  await visit(page, "topics/keyed/records/0/0");
  const again = await openDialog(page, "Write again");
  await expect(field(again, "Key encoding")).toHaveValue("base64");
  await submit(again, "Write");

  await visit(page, "topics/keyed");
  const dialog = await openDialog(page, "Write a record");
  for (const [key, cause] of [
    ["pasted\n", "a line break"],
    ["pasted ", "a space at its start or end"],
    ["a\u200bb", "the invisible character \\u200b"],
  ] as const) {
    await field(dialog, "Key").fill(key);
    await button(dialog, "Write").click();
    await expect(dialog.getByRole("alert")).toContainText(`The key contains ${cause}`);
  }
  await audit(page, "a rejected key");
  await field(dialog, "Key").fill("new key");
  await field(dialog, "Key").press("Enter");
  await field(dialog, "Headers").fill("trace=a\u00a0b");
  await button(dialog, "Write").click();
  await expect(dialog.getByRole("alert")).toContainText("the invisible character \\u00a0");
  await field(dialog, "Headers").clear();
  await submit(dialog, "Write");
  const { records } = await api<RecordPage>("GET", "/topics/keyed/records");
  expect(records.map((r) => r.key)).toEqual(["old\n", "old\n", "new key"]);
  await api("DELETE", "/topics/keyed");
});

test("errors name the field and the rule in words", async ({ page }) => {
  await createTopic("worded");
  await api("POST", "/subjects/versions?subject=worded-value", { schema: '"int"' });
  const cases: [url: string, dialog: string, submit: string, label: string, text: string, error: RegExp][] = [
    ["topics", "Create topic", "Create", "Name", "a b", /^The name "a b" must have 1 to 249 ASCII letters, digits/],
    ["access/users", "Create user", "Create", "Name", "a b", /^The name must have 1 to 128 ASCII letters, digits/],
    ["access/tokens", "Create token", "Create", "User", " ", /^The field User has only spaces\.$/],
    ["access/users", "Create user", "Create", "Name", "a\u2060", /^The field Name contains the invisible character/],
  ];
  for (const [url, name, label, input, text, error] of cases) {
    await visit(page, url);
    const dialog = await openDialog(page, name);
    await field(dialog, input).fill(text);
    await button(dialog, label).click();
    await expect(dialog.getByRole("alert")).toHaveText(error);
  }
  await visit(page, "topics/worded");
  const dialog = await openDialog(page, "Write a record");
  await field(dialog, "Value encoding").selectOption("schema");
  await field(dialog, "Value").fill("{}");
  await button(dialog, "Write").click();
  await expect(dialog.getByRole("alert")).toHaveText(/^The value cannot be encoded for subject "worded-value"/);
  await api("DELETE", "/topics/worded");
});

test("only the location of a field is reworded", () => {
  for (const [field, message, plain] of [
    ["records[0].key_base64", "records[0].key_base64: illegal data", "key: illegal data"],
    ["records[1]", "records[1]: is too large", "the record is too large"],
    [
      "add[0].user",
      "add[0].user: must be set; add[0].resource_type: must be set",
      "the user must be set, and the resource type must be set",
    ],
    ["body", "body: invalid field /valid_for_ms: value out of range", "valid for: value out of range"],
    ["retention.ms", "retention.ms: got 0", "retention.ms: got 0"],
    [undefined, 'topic "a_b: c" does not exist', 'topic "a_b: c" does not exist'],
  ] as const) {
    expect(plainMessage(message, field)).toBe(plain);
  }
});

test("a reopened form has its defaults", async ({ page }) => {
  for (const [url, name, choices] of [
    ["access/acls", "Add ACL", { Operation: "all", "Resource type": "cluster" }],
    ["access/quotas", "Set quota", { Kind: "requests" }],
    ["access", "Change the mode", { Mode: "enforce" }],
    ["balance", "Change the mode", { Balancer: "plan" }],
  ] as const) {
    await visit(page, url);
    const dialog = await openDialog(page, name);
    await expect(button(dialog, "Cancel")).toBeVisible();
    const fresh = await dialog.ariaSnapshot();
    for (const [label, value] of Object.entries(choices)) await field(dialog, label).selectOption(value);
    for (const box of await dialog.getByRole("checkbox").all()) await box.check();
    expect(await dialog.ariaSnapshot(), url).not.toEqual(fresh);
    await submit(dialog, "Cancel");
    await button(page, name).click();
    await expect.poll(() => dialog.ariaSnapshot(), url).toEqual(fresh);
  }
});

test("a schema that the subject has is neither new nor incompatible", async ({ page }) => {
  for (const schema of ['"int"', '"long"']) await api("POST", "/subjects/versions?subject=widened", { schema });
  await visit(page, "schemas/subject?name=widened");
  const dialog = await openDialog(page, "New version");
  for (const label of ["Check", "Register"]) {
    await field(dialog, "Schema").fill('"int"');
    await expect(dialog.getByRole("status")).toBeEmpty();
    await button(dialog, label).click();
    await expect(dialog.getByRole("status")).toContainText(/^Nothing was registered\. .* as version 1,/);
  }
  await audit(page, "a schema that exists");
});

test("a partly typed host keeps the table of clients", async ({ page }) => {
  await visit(page, "clients");
  for (const host of ["127.0.", "127.0.1", "fe80:", "localhost"]) {
    await field(page, "Host").fill(host);
    await expect(page.getByText(`${host} is not a complete IP address`)).toBeVisible();
    await expect(table(page, "Clients")).toContainText("console");
  }
  await audit(page, "a partly typed host");
  await field(page, "Host").fill("::2");
  await expect(page.getByText("No matching client")).toBeVisible();
});

test("a user and a queue named .. can be deleted", async ({ page }) => {
  await api("POST", "/users", { name: ".." });
  await visit(page, "access/users");
  await confirm(await openDialog(page, "Delete .."), "..", "Delete");
  await expect(page.getByText("There are no users")).toBeVisible();

  await createTopic("dotted");
  await api("POST", "/queues", { name: "..", topics: ["dotted"] });
  await visit(page, "queues");
  expect(await cells(page, "Queues", "Queue")).toEqual([[".."]]);
  await table(page, "Queues").getByRole("link").first().click();
  await page.reload();
  await confirm(await openDialog(page, "Delete queue"), "..", "Delete queue");
  await expect(page.getByText("There are no queues yet")).toBeVisible();
  await api("DELETE", "/topics/dotted");
});
