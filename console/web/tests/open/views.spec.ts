// Every view loads from its URL, passes axe in both themes, and fits a phone. access.spec.ts covers the remaining
// views.
import { workload } from "../cluster";
import {
  audit,
  auditDialog,
  button,
  cells,
  expect,
  field,
  link,
  section,
  settle,
  test,
  title,
  verdict,
  visit,
} from "../page";

test.beforeAll(workload);

/** Each view has its URL, a text that only this view shows, and its dialogs. */
const views: Record<string, [url: string, text: string, ...dialogs: string[]][]> = {
  cluster: [
    ["", "Nodes and their shards", "Drain n2"],
    ["charts/overview?range=5m", "Partition leaders per node"],
    ["charts/producer", "Latency percentiles"],
    ["charts/consumer?group=billing", "Only group billing"],
    ["charts/storage", "PUT latency"],
    ["charts/cache", "Hits and misses"],
    ["no/such/page", "There is no page at this address"],
  ],
  topics: [
    ["topics?sort=size", "Cost per month", "Create topic"],
    ["topics/orders/records?q=order-59", "11 matches", "Write a record", "Delete topic"],
    ["topics/orders/records?live=1", "Waiting for new records"],
    ["topics/orders/records/1/14", "order-43"],
    ["topics/orders/usage", "Where the bytes are"],
    ["topics/orders/partitions", "Uploaded to", "Add partitions"],
    ["topics/orders/groups", "shipping"],
    ["topics/orders/configs", "cleanup.policy", "Edit retention.ms"],
  ],
  groups: [
    ["groups?sort=lag", "reports"],
    ["groups/billing", "is the slowest", "Reset offsets", "Delete group"],
  ],
};

for (const [area, list] of Object.entries(views)) {
  test(`the views of the ${area} are accessible`, async ({ page }) => {
    for (const [url, text, ...dialogs] of list) {
      await visit(page, url);
      await expect(page.getByRole("main")).toContainText(text);
      await audit(page, `/ui/${url}`);
      for (const name of dialogs) await auditDialog(page, name);
    }
  });
}

test("filters, ranges and the theme survive a reload", async ({ page }) => {
  await visit(page, "groups");
  await field(page, "Filter groups").fill("ping");
  await expect(page).toHaveURL(/search=ping/);
  await button(page, "Switch to the dark theme").click();
  await page.reload();
  await expect(field(page, "Filter groups")).toHaveValue("ping");
  expect(await cells(page, "Groups", "Group")).toEqual([["shipping"]]);
  await expect(button(page, "Switch to the light theme")).toBeVisible();

  await link(page, "Charts").click();
  await link(page, "Storage").click();
  await link(page, "5 min").click();
  await page.reload();
  await expect(link(page, "5 min")).toHaveAttribute("aria-current", "true");
  await expect(section(page, "PUT latency")).toBeVisible();
  await page.goBack();
  await expect(link(page, "5 min")).not.toHaveAttribute("aria-current");
});

test("what does not exist is reported as not found", async ({ page }) => {
  for (const url of ["topics/missing", "groups/missing", "topics/orders/records/0/100"]) {
    await visit(page, url);
    await expect(page.getByRole("alert").filter({ hasText: "Not found" })).toBeVisible();
  }
  await audit(page, "an error");
});

test("a failed request can be retried, and a failed refresh keeps the old data", async ({ page }) => {
  await page.clock.install();
  const fail = (): Promise<unknown> =>
    page.route("**/api/v1/cluster", (route) =>
      route.fulfill({ status: 503, json: { error: { reason: "NO_LEADER", message: "the election is in progress" } } }),
    );
  await fail();
  await page.goto("");
  await expect(title(page)).toHaveText("Overview");
  await expect(page.getByText("The election is in progress.")).toBeVisible();
  await page.unrouteAll();
  await button(page, "Retry").click();
  await expect(verdict(page)).toBeVisible();
  await settle(page);

  await fail();
  await page.clock.fastForward(5000);
  await expect(page.getByText(/Not updated since \d\d:\d\d:\d\d\. The election is in progress/)).toBeVisible();
  await expect(verdict(page)).toBeVisible();
});
