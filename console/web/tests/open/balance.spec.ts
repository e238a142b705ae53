import { api, cli, createTopic } from "../cluster";
import { audit, auditDialog, cells, expect, field, openDialog, stat, submit, test, title, visit } from "../page";

interface Described {
  partition_details: { shard: number; pinned?: boolean }[];
}

test("a partition is pinned and moved, and the page shows the move", async ({ page }) => {
  const describe = async (): Promise<Described["partition_details"]> =>
    (await cli<Described>("topic", "describe", "nomad")).partition_details;
  await createTopic("nomad", [{ value: "v" }]);
  const from = (await describe())[0]?.shard ?? NaN;
  const to = (from + 1) % 3;

  await visit(page, "topics/nomad/partitions");
  await submit(await openDialog(page, "Pin partition 0"), "Pin");
  await expect(page.getByText("pinned", { exact: true })).toBeVisible();
  const dialog = await openDialog(page, "Move partition 0");
  await field(dialog, "Destination").selectOption(String(to));
  await audit(page, "the dialog that moves a partition");
  await submit(dialog, "Move");

  await expect(title(page)).toHaveText("Balance");
  await expect
    .poll(() => cells(page, "Moves", "State", "What", "Shards", "Cause"))
    .toContainEqual(["finished", "partition 0 of nomad", `${from} → ${to}`, "operator"]);
  expect(await describe()).toMatchObject([{ shard: to, pinned: true }]);
  await api("DELETE", "/topics/nomad");
});

test("the mode of the balancer can be changed", async ({ page }) => {
  await visit(page, "balance");
  expect(await cells(page, "Load by node", "Node")).toEqual([["n1"], ["n2"], ["n3"]]);
  const dialog = await openDialog(page, "Change the mode");
  await field(dialog, "Balancer").selectOption("Off");
  await submit(dialog, "Change");
  await expect(stat(page, "Balancer")).toHaveText("Off");
  expect(await cli("cluster", "balance", "plan")).toMatchObject({ mode: "off" });
});

// A healthy test cluster has no plan, no shard in transition and no move that stays open.
test("a plan, shards in transition and unfinished moves are shown", async ({ page }) => {
  const traffic = { in_bytes_per_second: 3072, out_bytes_per_second: 1024 };
  const partitions = [{ topic: "orders", partitions: [0, 1, 2, 7] }];
  const shard = { traffic, partitions: 4, slots: 0, busiest: [] };
  const step = { from_shard: 0, to_shard: 9, from_node: "n1", to_node: "n2", traffic };
  const move = { cause: "drain", from_shard: 0, to_shard: 9, partitions, slots: [], started_ms: 1000, copied_bytes: 0 };
  const responses = {
    balance: {
      mode: "on",
      waiting_for: "the report of n2",
      imbalance: 2,
      planned_imbalance: 1,
      window_ms: 300_000,
      auto_shards: true,
      nodes: [
        { node: "n1", traffic, leaders: 1, replicas: 2 },
        { node: "n2", leaders: 0, replicas: 2 },
      ],
      shards: [
        { ...shard, shard: 0, state: "draining", leader: "n1" },
        { ...shard, shard: 9, state: "starting" },
      ],
      plan: [
        { ...step, kind: "leader", partitions: [] },
        { ...step, kind: "partitions", partitions },
      ],
    },
    moves: {
      moves: [
        { ...move, id: 8, state: "canceled", closed_ms: 9000, message: "shard 9 is <b>unreachable</b>" },
        { ...move, id: 7, state: "open", partitions: [], slots: [3, 4] },
      ],
    },
  };
  for (const [path, json] of Object.entries(responses)) {
    await page.route(`**/api/v1/cluster/${path}`, (route) => route.fulfill({ json }));
  }
  await visit(page, "balance");
  await expect(page.getByText("The balancer waits for the report of n2.")).toBeVisible();
  expect(await cells(page, "Load by node", "Traffic")).toEqual([["4.0 KiB/s"], ["No report"]]);
  expect(await cells(page, "Load by shard", "Shard")).toEqual([["0 draining"], ["9 starting"]]);
  expect(await cells(page, "Plan", "Action")).toEqual([
    ["Transfer the leadership of shard 0"],
    ["Move partitions 0 to 2 and 7 of orders from shard 0 to shard 9"],
  ]);
  expect(await cells(page, "Moves", "State", "What", "Duration")).toEqual([
    ["open", "2 group slots", "–"],
    ["canceled", expect.stringContaining("Shard 9 is <b>unreachable</b>."), "8 s"],
  ]);
  await audit(page, "/ui/balance");
  await auditDialog(page, "Cancel move 7");
});
