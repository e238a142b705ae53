// The mirror that these tests create remains, and access.spec.ts checks its permissions.
import type { Locator, Page } from "@playwright/test";
import type { MirrorStatus } from "../src/api/schema";
import { api, nodes, produce, shell, source, sourceApi, trimSource } from "./cluster";
import {
  audit,
  button,
  cells,
  confirm,
  expect,
  expectFits,
  field,
  link,
  openDialog,
  stat,
  table,
  test,
  visit,
} from "./page";

test.describe.configure({ mode: "serial" });

const group = "<b>accounting</b>";
const consumers = new AbortController();
test.afterAll(() => consumers.abort());

function startConsumer(addr: string): void {
  const command = `exec streamhouse consume invoices --group '${group}' --follow --addr ${addr}`;
  shell(command, consumers.signal).catch((error: unknown) => expect(error).toHaveProperty("name", "AbortError"));
}

const produceAtSource = (topic: string, length: number): Promise<void> =>
  sourceApi("POST", `/topics/${topic}/records`, { records: Array.from({ length }, () => ({ value: "old" })) });

const status = (topic = ""): Promise<MirrorStatus> => api("GET", `/mirrors/old?search=${topic}`);

/** awaitStatus polls the API, which is faster than waiting for the page to refresh. */
const awaitStatus = (topic: string, expected: Record<string, unknown>): Promise<void> =>
  expect.poll(() => status(topic), { intervals: [100] }).toMatchObject(expected);

async function dryRun(page: Page, action: string, topics: string): Promise<Locator> {
  const dialog = await openDialog(page, `${action} old`);
  await field(dialog, "Topics").fill(topics);
  await button(dialog, "Show the dry run").click();
  return dialog;
}

test("the command of the empty page creates a mirror, whose topics are read-only", async ({ page }) => {
  const [{ kafka, grpc }] = await Promise.all([source(), visit(page, "mirrors")]);
  await produceAtSource("invoices", 3);
  await produceAtSource("visits", 3);
  startConsumer(grpc);
  await expectFits(page, "the empty list of mirrors");
  await expect.poll(() => sourceApi("GET", "/groups")).toMatchObject({ groups: [{ state: "stable" }] });
  const command = await page.getByRole("code").filter({ hasText: "mirror create" }).innerText();
  await shell(
    command.replace("HOST:9092", kafka).replace("--dry-run", `--groups '${group}' --keep --acls --interval 200ms`),
  );
  startConsumer(nodes.n1.grpc);
  await awaitStatus("", { mirror: { topics: 52, progress: { lag_records: 0 } } });
  const compared = await api("POST", "/mirrors/old/verify", { topic: "invoices", partition: 0, offset: "1" });
  expect(compared).toMatchObject({ done: true, equal_records: 2, next_offset: "3" });
  await visit(page, "mirrors");
  await expect
    .poll(() => cells(page, "Mirrors", "Mirror", "Source", "State", "Topics", "Remaining"))
    .toEqual([["old", kafka, "Mirroring", "52", "Caught up"]]);
  await expectFits(page, "the list of mirrors");

  await visit(page, "topics?search=invoices");
  expect(await cells(page, "Topics", "Topic")).toEqual([[expect.stringMatching(/^invoices +mirrored$/)]]);
  await link(page, "invoices").click();
  for (const [tab, action] of Object.entries({
    Records: "Write a record",
    Partitions: "Add partitions",
    Configs: "Edit retention.ms",
  })) {
    await link(page, tab).click();
    await expect(button(page, action)).toBeDisabled();
    await expect(button(page, action)).toHaveAccessibleDescription(/the mirror old copies it/);
  }
  await link(page, "old").click();
  await expect(table(page, "Topics").getByRole("row")).toHaveText([/Topic/, /invoices/]);
});

test("pause a topic, find its gap from the overview, resume it, and promote another", async ({ page }) => {
  await visit(page, "mirrors/old");
  let dialog = await dryRun(page, "Pause", "vists");
  await expect(dialog.getByRole("alert")).toContainText("vists");
  await field(dialog, "Topics").fill("vis*");
  await button(dialog, "Show the dry run").click();
  expect(await cells(page, "Affected topics", "Topic")).toEqual([["visits"]]);
  expect(await status("visits")).toMatchObject({ topics: [{ state: "mirroring" }] });
  await confirm(dialog, "old", "Pause");
  await expect(table(page, "Topics").getByRole("row").nth(1)).toHaveText(/visitsPaused/);
  await produceAtSource("visits", 7);
  await trimSource();
  await api("POST", "/mirrors/old/resume", {});

  // The promotion takes five seconds, during which the test continues.
  dialog = await openDialog(page, "Promote old");
  await field(dialog, "Topics").fill("invoices");
  await dialog.getByLabel("Promote even if the copy is incomplete").check();
  const sent = page.waitForRequest(/\/promote\?if_id=./);
  await button(dialog, "Show the dry run").click();
  expect((await sent).postDataJSON()).toMatchObject({ accept_incomplete: true });
  await expect(dialog).toContainText("This would promote 1 topic.");
  await audit(page, "the dry run of a promotion");
  await confirm(dialog, "old", "Promote");

  await awaitStatus("visits", { topics: [{ state: "gap" }], groups: [{ state: "waiting" }] });
  await visit(page, "");
  await link(page.getByText("has stopped copying 1 topic"), "old").click();
  await expect(table(page, "Topics").getByRole("row").nth(1)).toHaveText(/^visits.+Gap/);
  await expect(stat(page, "Topics")).toHaveText("52");
  expect(await cells(page, "Consumer groups", "Group", "State", "Members at the source")).toEqual([
    [expect.stringContaining(group), "Waiting", "1"],
  ]);
  await expect(table(page, "Notices")).toContainText("the source has no authorizer");
  await expect(stat(page, "Excluded topics")).toHaveText("None");
  await link(page, "Next page").click();
  await expect(table(page, "Topics").getByRole("row")).toHaveCount(3);
  await field(page, "Filter topics").fill("s");
  await expect(table(page, "Topics").getByRole("row")).toHaveText([/Topic/, /visits/, /invoices/]);
  await expect(field(page, "Filter topics")).toBeFocused();
  await audit(page, "a mirror with a stopped topic");

  dialog = await openDialog(page, "Resume old");
  await dialog.getByLabel("Skip the records").check();
  await button(dialog, "Show the dry run").click();
  await expect(table(dialog, "Warnings")).toContainText("visits");
  await confirm(dialog, "old", "Resume");
  await awaitStatus("visits", { topics: [{ state: "mirroring", progress: { lag_records: 0 } }] });

  await expect(table(page, "Topics").getByRole("row", { name: "invoices" })).toContainText("Promoted");
  await produce("invoices", [{ value: "new" }]);
  await link(page, "invoices").click();
  await expect(button(page, "Write a record")).toBeEnabled();
  await expect(stat(page, "Offsets")).toHaveText("4");
});

test("an incomplete copy names what is missing", async ({ page }) => {
  const response = await status();
  response.mirror.spec.exclude_topics = ["tmp-.*"];
  response.groups = [{ name: "billing", state: "pending", source_members: 1 }];
  response.notices = [
    { kind: "user", name: "alice", message: "the password is not copied" },
    { kind: "topic", name: "orders", message: "the topic is missing here", incomplete: true },
  ];
  await page.route(/\/api\/v1\/mirrors\/old(\?|$)/, (route) => route.fulfill({ json: response }));
  await visit(page, "mirrors/old");
  await expect(page.getByRole("main")).toContainText("The copy is incomplete. 1 notice names");
  await expect(table(page, "Notices").getByRole("row").nth(1)).toHaveText(/Incomplete.*orders/);
  expect(await cells(page, "Consumer groups", "Group", "State")).toEqual([["billing", "Pending"]]);
  await expect(stat(page, "Excluded topics")).toHaveText("tmp-.*");
});
