// A dialog acts on the object that it has described, even if another one has taken the name since.
import type { Locator, Page } from "@playwright/test";
import type { Cluster, Group, Queue, Topic, UserList } from "../../src/api/schema";
import { api, createTopic, produce } from "../cluster";
import { audit, button, cells, confirm, expect, field, openDialog, stat, test, visit } from "../page";

const describe = (name: string): Promise<Topic> => api("GET", `/topics/${name}`);
const commit = (group: string, topic: string, offset: number, query = ""): Promise<void> =>
  api("PUT", `/groups/${group}/offsets/${topic}${query}`, { offsets: [{ partition: 0, offset: String(offset) }] });

async function recreate(name: string): Promise<Topic> {
  await api("DELETE", `/topics/${name}`);
  await createTopic(name, [{ value: "successor" }]);
  return describe(name);
}

/** polled waits until the page has loaded a resource again, which an open dialog must not follow. */
async function polled(page: Page, path: string): Promise<void> {
  const request = await page.waitForRequest((r) => r.method() === "GET" && new URL(r.url()).pathname.endsWith(path));
  await (await request.response())?.finished();
}

async function expectRejected(dialog: Locator, label: string, name?: string): Promise<void> {
  if (name) await dialog.getByLabel("to confirm").fill(name);
  await button(dialog, label).click();
  await expect(dialog.getByRole("alert")).toContainText("Nothing was changed, because");
}

const topicDialogs: [tab: string, opener: string, submit: string, confirms: boolean][] = [
  ["records", "Delete topic", "Delete topic", true],
  ["records", "Protect", "Protect", false],
  ["records", "Write a record", "Write", false],
  ["partitions", "Add partitions", "Add partitions", true],
  ["partitions", "Pin partition 0", "Pin", false],
  ["partitions", "Move partition 0", "Move", false],
  ["configs", "Edit retention.ms", "Save", false],
];

test("every dialog of a topic spares its successor", async ({ page }) => {
  await createTopic("shifting");
  for (const [tab, opener, submit, confirms] of topicDialogs) {
    await visit(page, `topics/shifting/${tab}`);
    const dialog = await openDialog(page, opener);
    const { uuid } = await recreate("shifting");
    if (opener === "Delete topic" || opener === "Write a record") await polled(page, "/topics/shifting");
    await expectRejected(dialog, submit, confirms ? "shifting" : undefined);
    expect(await describe("shifting"), opener).toMatchObject({ uuid, partitions: 1, protected: false, records: 1 });
  }
  await audit(page, "a rejected change");
  await button(page, "Cancel").click();
  await expect(page.getByText("Another topic has taken this name")).toBeVisible();
  await api("DELETE", "/topics/shifting");
});

test("a restore replaces only the topic of its plan", async ({ page }) => {
  await createTopic("swapped");
  const { uuid } = await describe("swapped");
  await recreate("swapped");
  await visit(page, "deleted-topics");
  const dialog = await openDialog(page, `Restore swapped (${uuid.slice(0, 8)})`);
  await field(dialog, "Replace the topic that has this name now").check();
  await button(dialog, "Show the plan").click();
  await expect(dialog).toContainText("The current swapped");
  const third = await recreate("swapped");
  await expectRejected(dialog, "Restore", "swapped");
  expect((await describe("swapped")).uuid).toBe(third.uuid);
  await api("DELETE", "/topics/swapped");
});

test("the records and the live tail follow a replacement", async ({ page }) => {
  await createTopic("followed", [{ value: "predecessor" }]);
  await visit(page, "topics/followed");
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([["predecessor"]]);
  await recreate("followed");
  await expect.poll(() => cells(page, "Records", "Value")).toEqual([["successor"]]);
  await audit(page, "a replaced topic");

  const live = page.getByRole("status").getByText("Live", { exact: true });
  await visit(page, "topics/followed/records?live=1");
  await expect(live).toBeVisible();
  await recreate("followed");
  await expect(page.getByText("Another topic has taken this name")).toBeVisible();
  await expect(live).toBeVisible();
  await produce("followed", [{ value: "tailed" }]);
  await expect.poll(() => cells(page, "Records", "Value")).toContainEqual(["tailed"]);
  await expect(page.getByRole("main")).not.toContainText("does not exist");
  await api("DELETE", "/topics/followed");
});

test("the dialogs of a group spare other offsets and another topic", async ({ page }) => {
  await createTopic("counted", [{ value: "a" }, { value: "b" }]);
  await commit("counter", "counted", 1);
  await visit(page, "groups/counter");
  let dialog = await openDialog(page, "Delete group");
  await api("DELETE", "/groups/counter");
  await commit("counter", "counted", 2);
  await expectRejected(dialog, "Delete group", "counter");
  await button(dialog, "Cancel").click();

  dialog = await openDialog(page, "Reset offsets");
  await button(dialog, "Show the plan").click();
  await expect(dialog).toContainText("Nothing has changed yet");
  await recreate("counted");
  await expectRejected(dialog, "Apply the plan", "counter");
  expect((await api<Group>("GET", "/groups/counter")).partitions).toEqual([]);
  await api("DELETE", "/groups/counter");
  await api("DELETE", "/topics/counted");
});

test("a stale undo shows its new plan", async ({ page }) => {
  await createTopic("undone", [{ value: "a" }, { value: "b" }, { value: "c" }]);
  await commit("undoer", "undone", 3);
  await commit("undoer", "undone", 1, "?reset=true");
  await visit(page, "groups/undoer");
  const dialog = await openDialog(page, "Undo");
  await expect.poll(() => cells(page, "Plan", "From", "To")).toEqual([["1", "3"]]);
  await commit("undoer", "undone", 0, "?reset=true");
  await polled(page, "/groups/undoer");
  await dialog.getByLabel("to confirm").fill("undoer");
  await button(dialog, "Restore the offsets").click();
  await expect(dialog.getByRole("alert")).toContainText("This is the new plan");
  expect(await cells(page, "Plan", "From", "To")).toEqual([["0", "3"]]);
  await audit(page, "a stale undo");
  await confirm(dialog, "undoer", "Restore the offsets");
  await expect.poll(() => cells(page, "Lag by partition", "Committed")).toEqual([["3"]]);
  await api("DELETE", "/groups/undoer");
  await api("DELETE", "/topics/undone");
});

test("the dialogs of a queue spare its successor", async ({ page }) => {
  await createTopic("errands", [{ value: "job" }]);
  const create = (): Promise<void> => api("POST", "/queues", { name: "runner", topics: ["errands"] });
  await create();
  for (const [opener, submit, name] of [
    ["Delete queue", "Delete queue", "runner"],
    ["Reset", "Show the plan"],
    ["Edit share.delivery.count.limit", "Save"],
  ] as const) {
    await visit(page, "queues/runner/configs");
    await expect(stat(page, "Ready")).toHaveText("1");
    const dialog = await openDialog(page, opener);
    if (name) await expect(dialog).toContainText("It discards 1 unsettled job");
    await api("DELETE", "/queues/runner");
    await create();
    const { revision } = await api<Queue>("GET", "/queues/runner");
    await expectRejected(dialog, submit, name);
    expect(await api<Queue>("GET", "/queues/runner"), opener).toMatchObject({ revision });
  }
  await api("DELETE", "/queues/runner");
  await api("DELETE", "/topics/errands");
});

test("the deletion of a subject spares a version that it has not shown", async ({ page }) => {
  const register = (schema: string): Promise<void> => api("POST", "/subjects/versions?subject=growing", { schema });
  await register('"int"');
  await visit(page, "schemas/subject?name=growing");
  const dialog = await openDialog(page, "Delete subject");
  await register('"long"');
  await expectRejected(dialog, "Delete subject", "growing");
  await button(dialog, "Cancel").click();
  await confirm(await openDialog(page, "Delete subject"), "growing", "Delete subject");
});

test("the deletion of a user spares its successor", async ({ page }) => {
  await api("POST", "/users", { name: "temp" });
  await visit(page, "access/users");
  const dialog = await openDialog(page, "Delete temp");
  await api("DELETE", "/users/temp");
  await api("POST", "/users", { name: "temp" });
  await polled(page, "/users");
  await expectRejected(dialog, "Delete", "temp");
  expect((await api<UserList>("GET", "/users")).users).toContainEqual(expect.objectContaining({ name: "temp" }));
  await api("DELETE", "/users/temp");
});

test("saving a user keeps a change that the dialog has not shown", async ({ page }) => {
  await api("POST", "/users", { name: "banned" });
  await visit(page, "access/users");
  const dialog = await openDialog(page, "Edit banned");
  await api("PATCH", "/users/banned", { disabled: true });
  await confirm(dialog, "banned", "Save");
  await expect(page.getByRole("row", { name: /^banned/ })).toContainText("disabled");
  await api("DELETE", "/users/banned");
});

test("the dialog of a node spares another node of its name", async ({ page }) => {
  // The page sees the membership of a node that has been removed, and whose name has joined again.
  const cluster = await api<Cluster>("GET", "/cluster");
  const json = { ...cluster, nodes: cluster.nodes.map((n) => ({ ...n, membership_id: "999" })) };
  await page.route("**/api/v1/cluster", (route) => route.fulfill({ json }));
  await visit(page, "");
  await expectRejected(await openDialog(page, "Cordon n2"), "Cordon");
});
