import type { Cluster } from "../../src/api/schema";
import { audit, button, expect, openDialog, stat, test, verdict, visit } from "../page";

test("the overview names a sick node, and lifts a cordon", async ({ page }) => {
  const real = (await (await page.request.get("/api/v1/cluster")).json()) as Cluster;
  const changes = [
    { fitness: { state: "unfit", causes: ["disk_stalled"], description: "its disk is stalled", relapses: 0 } },
    { fitness: { state: "waiting", causes: ["network"], relapses: 2 } },
    { fitness: { state: "unknown", causes: [], relapses: 0 }, cordoned: true },
  ];
  const json = {
    ...real,
    nodes: real.nodes.map((n, i) => ({ ...n, alive: true, ...changes[i] })),
    shards: real.shards.map((s) => ({ ...s, leader: "n1", stalled: s.shard === 0 })),
    unreported_shards: [1],
  };
  await page.route("**/api/v1/cluster", (route) => route.fulfill({ json }));
  await visit(page, "");
  const sick = page.getByRole("region", { name: "Node n1" });
  await expect(sick).toContainText(/Unfit to lead.*Its disk is stalled/);
  await expect(sick.getByRole("img", { name: "stalled: shard 0" })).toBeVisible();
  await expect(page.getByRole("region", { name: "Node n3" })).toContainText("Fitness unknown");
  await expect(verdict(page)).toContainText(/n2 is recovering \(network; 2 relapses\).*n3 is cordoned/);
  await expect(stat(page, "Upload backlog")).toHaveText("–");
  await audit(page, "a sick node");

  const response = page.waitForResponse("**/api/v1/cluster/nodes/n3/uncordon?*");
  await button(await openDialog(page, "Uncordon n3"), "Uncordon").click();
  expect((await response).ok()).toBe(true);
});
