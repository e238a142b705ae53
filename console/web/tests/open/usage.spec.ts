import type { Locator, Page } from "@playwright/test";
import type { ClientList, Group } from "../../src/api/schema";
import { api, cli, createTopic, nodes, produce, produceAs, prometheus, shell } from "../cluster";
import { audit, cells, expect, link, openDialog, stat, test, visit } from "../page";

const kcat = `kcat -b ${nodes.n1.kafka}`;
const records = (n: number): object[] => Array.from({ length: n }, () => ({ value: "x" }));

/** consuming runs steps while kcat is a member of a group, and has reached the end of the topic. */
async function consuming(args: string, group: string, topic: string, steps: () => Promise<void>): Promise<void> {
  const stop = new AbortController();
  const done = shell(`exec ${kcat} -X client.id=${group} ${args} -G ${group} ${topic}`, stop.signal).catch(() => 0);
  try {
    await expect(async () => {
      const { clients } = await api<ClientList>("GET", `/clients?name=${group}&topic=${topic}`);
      expect(clients[0]?.topics[0]?.last_read_ms).toBeGreaterThan(0);
      expect((await api<Group>("GET", `/groups/${group}`)).members).toHaveLength(1);
    }).toPass();
    await steps();
  } finally {
    stop.abort();
    await done;
  }
}

const partitions = (page: Page): Promise<string[][]> => cells(page, "Lag by partition", "Lag in records", "Trend");
const series = async (metric: string, group: string): Promise<number[]> =>
  (await prometheus(`streamhouse_consumer_${metric}{consumer_group="${group}"}`)).map((s) => s.value);

test("a consumer that has nothing to commit has an unknown lag, and a stuck one is stalled", async ({ page }) => {
  await createTopic("quiet", records(500));
  await createTopic("poison", records(500));
  await consuming("", "tailer", "quiet", () =>
    consuming("-X enable.auto.offset.store=false", "stuck", "poison", async () => {
      await produce("poison", records(3));
      await visit(page, "groups/stuck");
      await expect.poll(() => partitions(page), { timeout: 150_000 }).toEqual([["at least 3", "Stalled"]]);
      await expect(
        page.getByText(/at least 1 min.* behind.*has never committed here, although 3 records/),
      ).toBeVisible();
      await expect.poll(() => series("first_commit_wait_seconds", "stuck")).toHaveLength(1);
      await audit(page, "a group that is stuck before its first commit");

      // The tailer is older than the consumer that has just been found stalled.
      await visit(page, "groups/tailer");
      expect(await partitions(page)).toEqual([["unknown", "No commit yet"]]);
      await expect(stat(page, "Lag in records")).toHaveText("unknown");
      await expect(page.getByText(/never committed an offset there.*up to 500 records/)).toBeVisible();
      expect(await cli("group", "describe", "tailer")).toMatchObject({ lag: null, lag_seconds: null, max_lag: 500 });
      expect(await series("partitions_without_commit", "tailer")).toEqual([1]);
      for (const metric of ["lag", "lag_seconds", "first_commit_wait_seconds"]) {
        expect(await series(metric, "tailer"), metric).toEqual([]);
      }
      await audit(page, "a group without a commit");

      await visit(page, "groups");
      expect(await cells(page, "Groups", "Group", "Lag in records")).toEqual(
        expect.arrayContaining([
          ["stuck", "at least 3"],
          ["tailer", "unknown"],
        ]),
      );
      await audit(page, "groups without a commit");

      await produce("quiet", records(1));
      await visit(page, "groups/tailer");
      await expect.poll(() => partitions(page)).toEqual([["0", "Caught up"]]);
    }),
  );
});

test("a request that only names a topic counts for it", async ({ page }) => {
  await createTopic("shelves");
  await shell(`${kcat} -X client.id=lookup -L -t shelves && ${kcat} -X client.id=survey -L`);
  await visit(page, "topics/shelves/clients");
  expect(await cells(page, "Other clients", "Client", "Use")).toEqual([["lookup", "named it in a request"]]);
  await audit(page, "the other clients of a topic");
  await link(page, "lookup").click();
  await expect(link(page, "shelves")).toBeVisible();
});

test("a rejected producer is marked until it succeeds, and the list has its error", async ({ page }) => {
  await createTopic("cartons");
  expect(await produceAs("packer", "cartons", { partition: 9, value: "x" })).toBe(404);
  await visit(page, "clients?since=1h");
  const row = async (): Promise<unknown> =>
    (await cells(page, "Clients", "Client", "Findings", "New conns/s", "Last error")).find(
      ([name]) => name === "packer",
    );
  const error = expect.stringMatching(/^PARTITION_NOT_FOUNDcartons, /);
  await expect.poll(row).toEqual(["packer", "rejected", "0", error]);
  await audit(page, "a rejected client");
  await link(page, "New conns/s").click();
  expect(await produceAs("packer", "cartons", { value: "x" })).toBe(200);
  await expect.poll(row).toEqual(["packer", "", "0", error]);
});

async function deleteDialog(page: Page, topic: string): Promise<Locator> {
  await visit(page, `topics/${topic}`);
  return openDialog(page, "Delete topic");
}

test("the users of a topic follow it through the trash, and pass to its successor", async ({ page }) => {
  await createTopic("tickets");
  expect(await produceAs("booth", "tickets", { value: "x" })).toBe(200);
  await api("DELETE", "/topics/tickets");
  await createTopic("tickets");
  await cli("topic", "undelete", "tickets", "--as", "stubs");
  await expect(await deleteDialog(page, "stubs")).toContainText(/booth of user ANONYMOUS wrote at \d/);
  await expect(await deleteDialog(page, "tickets")).toContainText("booth of user ANONYMOUS used an earlier topic");
  await audit(page, "the users of an earlier topic");
});

test("a topic is not called unused while the nodes cannot know", async ({ page }) => {
  await createTopic("spare");
  const dialog = await deleteDialog(page, "spare");
  await expect(dialog).toContainText(/It is unknown whether clients have used the topic.*started within this period/);
});
