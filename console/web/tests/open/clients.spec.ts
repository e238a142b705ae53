import type { Page } from "@playwright/test";
import type { ClientList } from "../../src/api/schema";
import { api, createTopic, produceAs } from "../cluster";
import {
  audit,
  cells,
  confirm,
  expect,
  field,
  link,
  openDialog,
  section,
  stat,
  table,
  test,
  title,
  visit,
} from "../page";

const clientsRoute = "**/api/v1/clients?*";

/** whileFailing runs steps while a client keeps writing to a partition that does not exist. */
async function whileFailing(client: string, topic: string, steps: () => Promise<void>): Promise<void> {
  // A node that does not respond fails the steps too.
  const timer = setInterval(() => void produceAs(client, topic, { partition: 99, value: "x" }).catch(() => 0), 100);
  try {
    await steps();
  } finally {
    clearInterval(timer);
  }
}

const names = async (page: Page, name: string): Promise<string[]> => (await cells(page, name, "Client")).flat();

test("an operator finds the client that causes the errors", async ({ page }) => {
  await createTopic("invoices");
  expect(await produceAs("invoicer-7", "invoices", { value: "paid" })).toBe(200);
  await whileFailing("export", "invoices", async () => {
    await visit(page, "");
    const event = page.getByRole("list", { name: "Events" }).getByRole("listitem").filter({ hasText: '"export"' });
    await expect(event).toContainText("has the finding failing", { timeout: 90_000 });
    await link(event, "client").click();
    await expect(section(page, "Findings")).toContainText(/export of user ANONYMOUS: failing since .*its last error/);
    await expect(link(page, "console")).toBeVisible();
    await link(page, "Errors/s").click();
    await expect
      .poll(async () => (await cells(page, "Clients", "Client", "Findings"))[0])
      .toEqual(["export", "failing"]);
  });

  await field(page, "Topic").fill("invoices");
  await expect(page).toHaveURL(/topic=invoices/);
  await page.reload();
  await expect.poll(() => names(page, "Clients")).toEqual(["export", "invoicer-*"]);

  await link(table(page, "Clients"), "export").click();
  await expect(title(page)).toHaveText("export");
  const error = section(page, "Last error");
  await expect(stat(error, "Reason")).toHaveText("PARTITION_NOT_FOUND");
  await expect(stat(error, "Remedy")).toContainText("partition");
  await audit(page, "a client");

  await link(error, "invoices").click();
  await expect.poll(() => names(page, "Writers")).toEqual(["invoicer-*"]);
  expect(await cells(page, "Last errors on this topic", "Client", "Reason")).toEqual([
    [expect.stringMatching(/^export/), "PARTITION_NOT_FOUND"],
  ]);
  await audit(page, "the clients of a topic");

  // The viewer's own reading of the records does not count as a use.
  await link(page, "Records").click();
  await expect(table(page, "Records")).toContainText("paid");
  const dialog = await openDialog(page, "Delete topic");
  await expect(dialog.getByRole("listitem")).toHaveText([
    /^invoicer-\* of user ANONYMOUS wrote at \d/,
    /^export of user ANONYMOUS named it in a request at \d/,
  ]);
  await confirm(dialog, "invoices", "Delete topic");
});

test("a topic can be deleted while its users are unknown", async ({ page }) => {
  await createTopic("leftovers");
  await visit(page, "topics/leftovers");
  await page.route(clientsRoute, (route) =>
    route.fulfill({ status: 403, json: { error: { reason: "PERMISSION_DENIED", message: "denied" } } }),
  );
  await expect(await openDialog(page, "Delete topic")).toContainText("recent users are unknown");
  await page.keyboard.press("Escape");

  await page.route(clientsRoute, () => undefined); // The request never gets a response.
  const dialog = await openDialog(page, "Delete topic");
  await expect(dialog).toContainText("Checking who has used the topic");
  await confirm(dialog, "leftovers", "Delete topic");
  await expect(api("GET", "/topics/leftovers")).rejects.toThrow("TOPIC_NOT_FOUND");
});

test("findings come first in any order, and an incomplete list says why", async ({ page }) => {
  const real = await api<ClientList>("GET", "/clients?limit=1");
  const finding = { kind: "throttled", since_ms: Date.now(), detail: "quotas delay it", remedy: "Raise the quota." };
  const clients = real.clients.map((c) => ({ ...c, name: "w".repeat(128), findings: [finding] }));
  const gaps = { missing_nodes: ["n2"], restarted_nodes: ["n1", "n3"], overflowed_nodes: ["n3"] };
  await page.route(clientsRoute, (route) => {
    const sorted = route.request().url().includes("sort=");
    return route.fulfill({ json: { ...gaps, total: 300, clients: sorted ? real.clients : clients } });
  });
  await visit(page, "clients?sort=write&since=1h");
  await expect(section(page, "Findings")).toContainText(/w{128}.*throttled since .*Quotas delay it\.Raise the quota\./);
  await expect(page.getByText(/Node n2 did not respond.*Nodes n1 and n3 started.*Node n3 had too many/)).toBeVisible();
  await expect(page.getByText("These are the first 1 of 300 clients.")).toBeVisible();
  await audit(page, "the clients");
});
