import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "@playwright/test";
import { api, nodes, workload } from "./cluster";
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
  settle,
  stat,
  submit,
  table,
  test,
  title,
  visit,
} from "./page";

// The last administrator cannot be deleted. Its token is needed until the end, so these tests share one process.
test.describe.configure({ mode: "serial" });

let adminToken = "";
const asAdmin = <T>(method: string, path: string, body?: unknown): Promise<T> => api(method, path, body, adminToken);

async function tokenFor(user: string): Promise<string> {
  return (await asAdmin<{ secret: string }>("POST", `/users/${user}/tokens`, {})).secret;
}

async function signIn(page: Page, token: string): Promise<void> {
  await field(page, "Token").fill(token);
  await button(page, "Sign in").click();
  await expect(button(page, "Sign out")).toBeVisible();
}

test.beforeAll(async () => {
  await workload();
  await api("POST", "/users", { name: "root" });
  adminToken = await tokenFor("root");
  await asAdmin("PATCH", "/users/root", { admin: true });
});

test.afterAll(() => asAdmin("PUT", "/security-mode", { mode: "off" }));

test("an administrator signs in and starts to enforce ACLs", async ({ page }) => {
  await visit(page, "access");
  await expect(button(page, "Change the mode")).toBeHidden();
  await expect(button(page, "Create user")).toBeHidden();
  await link(page.getByRole("banner"), "Sign in").click();
  await signIn(page, adminToken);
  await link(page, "Access").click();
  await auditDialog(page, "Change the mode");
  const dialog = await openDialog(page, "Change the mode");
  await field(dialog, "Mode").selectOption("enforce");
  await confirm(dialog, "enforce", "Change");
  await expect(page.getByText("The security mode is “enforce”.")).toBeVisible();
});

test("a login is required, keeps the secret from scripts and URLs, and ends with signing out", async ({
  page,
  context,
}) => {
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  await visit(page, "topics/orders");
  await expect(title(page)).toHaveText("Sign in");
  await field(page, "Token").fill(adminToken.slice(0, -1));
  await button(page, "Sign in").click();
  await expect(page.getByRole("alert").filter({ hasText: /token|credential/i })).toBeVisible();
  await audit(page, "the login");
  await signIn(page, adminToken);
  await expect(table(page, "Records")).toBeVisible();

  const cookies = await context.cookies();
  expect(cookies).toMatchObject([{ httpOnly: true, sameSite: "Strict" }]);
  expect(await page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length])).toEqual(["", 0, 0]);
  expect(JSON.stringify([urls, page.url(), cookies, await page.content()])).not.toContain(adminToken.slice(-32, -1));

  await button(page, "Sign out").click();
  await expect(title(page)).toHaveText("Sign in");
  await expect(page).toHaveTitle(/^Sign in · .+ · StreamHouse$/);
  await expect(table(page, "Records")).toBeHidden();
  await context.addCookies(cookies);
  expect((await context.request.get("/api/v1/topics")).status(), "the status with the old cookie").toBe(401);
});

test("a viewer who may only write can do so, and is not told that hidden groups do not exist", async ({ page }) => {
  await api("POST", "/users", { name: "sensor" }, adminToken);
  const acls = [{ user: "sensor", resource_type: "topic", name: "orders", operation: "write" }];
  await api("PATCH", "/acls", { add: acls }, adminToken);
  const { secret } = await api<{ secret: string }>("POST", "/users/sensor/tokens", {}, adminToken);
  await visit(page, "topics/orders/groups");
  await signIn(page, secret);
  await expect(page.getByText("No consumer group that you may see")).toBeVisible();
  await expect(button(page, "Write a record")).toBeVisible();
  await visit(page, "topics/orders/records?live=1");
  await expect(page.getByText("You do not have permission to see this")).toBeVisible();
  await api("PATCH", "/acls", { remove: acls }, adminToken);
  await api("DELETE", "/users/sensor", undefined, adminToken);
});

test("manage users, tokens, ACLs and quotas", async ({ page }) => {
  await visit(page, "access");
  await signIn(page, adminToken);
  await auditDialog(page, "Create user");
  let dialog = await openDialog(page, "Create user");
  await field(dialog, "Name").fill("app");
  await submit(dialog, "Create");
  await auditDialog(page, "Edit app");
  await audit(page, "the users");
  dialog = await openDialog(page, "New password for app");
  await button(dialog, "Generate").click();
  const password = await dialog.getByRole("code").innerText();
  await submit(dialog, "Done");
  expect(await api("POST", "/session", { user: "app", password })).toMatchObject({ user: "app" });

  await link(page, "Tokens").click();
  dialog = await openDialog(page, "Create token");
  await audit(page, "the dialog for a token");
  await field(dialog, "User").fill("app");
  await field(dialog, "Label").fill("<b>laptop</b>");
  await button(dialog, "Create").click();
  const token = await dialog.getByRole("code").innerText();
  await audit(page, "a new secret");
  await submit(dialog, "Done");
  await expect.poll(() => cells(page, "Tokens", "User", "Label")).toContainEqual(["app", "<b>laptop</b>"]);
  await audit(page, "the tokens");
  const read = (): Promise<unknown> => api("GET", "/topics/orders/records?limit=1", undefined, token);
  await expect(read()).rejects.toThrow("PERMISSION_DENIED");

  await link(page, "ACLs").click();
  dialog = await openDialog(page, "Add ACL");
  await audit(page, "the dialog for an ACL");
  await field(dialog, "User").fill("app");
  await field(dialog, "Resource name").fill("ord");
  await field(dialog, "The name is a prefix").check();
  await submit(dialog, "Add");
  await expect(table(page, "ACLs")).toContainText("every topic that starts with ord");
  await audit(page, "the ACLs");
  await read();
  await confirm(
    await openDialog(page, "Remove the ACL for app to read every topic that starts with ord"),
    "app",
    "Remove",
  );
  await expect(read()).rejects.toThrow("PERMISSION_DENIED");

  await link(page, "Quotas").click();
  dialog = await openDialog(page, "Set quota");
  await audit(page, "the dialog for a quota");
  await field(dialog, "User").fill("app");
  await field(dialog, "MiB per second").fill("2");
  await submit(dialog, "Save");
  await expect(table(page, "Quotas")).toContainText("2.0 MiB/s");
  await audit(page, "the quotas");
  expect(await asAdmin("GET", "/quotas")).toMatchObject({
    quotas: [{ user: "app", kind: "produce-bytes", per_second: 2 << 20 }],
  });
  await confirm(await openDialog(page, "Remove the produce-bytes quota of app"), "app", "Remove");
  await expect(page.getByText("There are no quotas")).toBeVisible();

  await link(page, "Tokens").click();
  await page.getByRole("row", { name: "laptop" }).getByRole("button", { name: "Delete token" }).click();
  await confirm(page.getByRole("dialog"), "app", "Delete");
  await expect(read()).rejects.toThrow("UNAUTHENTICATED");
  await link(page, "Users").click();
  await confirm(await openDialog(page, "Delete app"), "app", "Delete");
  await expect.poll(() => cells(page, "Users", "User")).toEqual([["root administrator"]]);
});

test("a restricted viewer gets only the data and the buttons that it may use", async ({ page }) => {
  await asAdmin("POST", "/users", { name: "viewer" });
  const add = [
    { user: "viewer", resource_type: "topic", name: "orders", operation: "read" },
    { user: "viewer", resource_type: "group", name: "reports", operation: "describe" },
  ];
  await asAdmin("PATCH", "/acls", { add });
  const { password } = await asAdmin<{ password: string }>("PUT", "/users/viewer/password", {});
  await visit(page, "");
  await button(page, "Use a password").click();
  await field(page, "User").fill("viewer");
  await field(page, "Password").fill(password);
  await button(page, "Sign in").click();
  await expect(page.getByText("You do not have permission to describe the cluster")).toBeVisible();
  await expect(page.getByRole("navigation", { name: "Main" }).getByRole("link")).toHaveText([
    "Overview",
    "Topics",
    "Schemas",
    "Groups",
    "Queues",
    "Transactions",
  ]);

  // Every action that changes something opens a dialog.
  const actions = page.locator("[aria-haspopup=dialog]");
  for (const [url, name, column, first] of [
    ["topics", "Topics", "Topic", "orders"],
    ["topics/orders", "Records", "Key", "order-599"],
    ["topics/orders/partitions", "Partitions", "Partition", "0"],
    ["groups", "Groups", "Group", "reports"],
    ["groups/reports", "Lag by partition", "Partition", "orders / 2"],
  ] as const) {
    await visit(page, url);
    const rows = await cells(page, name, column);
    expect(url.includes("/") ? rows.slice(0, 1) : rows, url).toEqual([[first]]);
    await expect(actions, url).toHaveCount(0);
  }
  for (const url of [
    "groups/billing",
    "access",
    "mirrors/old",
    "clients",
    "clients/describe?name=console",
    "topics/orders/clients",
  ]) {
    await visit(page, url);
    await expect(page.getByRole("main"), url).toContainText("permission");
    await expect(actions, url).toHaveCount(0);
  }

  await asAdmin("PATCH", "/acls", { add: [{ user: "viewer", resource_type: "cluster", operation: "describe" }] });
  await visit(page, "mirrors/old");
  await expect(page.getByText("The mirror has no topics that you may see")).toBeVisible();
  await expect(actions).toHaveCount(0);

  await asAdmin("PATCH", "/users/viewer", { disabled: true });
  await link(page, "Topics").click();
  await expect(title(page)).toHaveText("Sign in");
});

test("the figures of topics that the viewer may not see are unknown", async ({ page }) => {
  await asAdmin("POST", "/users", { name: "outsider" });
  await asAdmin("POST", "/queues", { name: "packers", topics: ["orders"] });
  const add = ["packers", "billing"].map((name) => ({
    user: "outsider",
    resource_type: "group",
    name,
    operation: "describe",
  }));
  await asAdmin("PATCH", "/acls", { add });
  await visit(page, "queues");
  await signIn(page, await tokenFor("outsider"));
  await expect.poll(() => cells(page, "Queues", "Queue", "Ready", "Dead")).toEqual([["packers Incomplete", "–", "–"]]);
  await audit(page, "queues with hidden topics");
  await link(page, "packers").click();
  await expect(stat(page, "Ready")).toHaveText("–");
  await expect(page.getByText("These figures omit the topics that you do not have permission to see.")).toBeVisible();
  await audit(page, "a queue with hidden topics");
  await link(page, "Groups").click();
  await expect
    .poll(() => cells(page, "Groups", "Group", "Lag in records", "Lag in time"))
    .toEqual([["billing", "–", "–"]]);
  await link(page, "billing").click();
  await expect(stat(page, "Lag in records")).toHaveText("–");
  await expect(page.getByRole("main")).not.toContainText("Caught up");
  await asAdmin("DELETE", "/queues/packers");
});

test("a page from another origin cannot use the API, even with the administrator's cookie", async ({
  page,
  context,
}) => {
  await visit(page, "topics");
  await signIn(page, adminToken);
  await settle(page);
  // Cookies are not specific to a port, so the browser adds the session to the requests of this server's page.
  const server = createServer((_, response) => response.end("another application")).listen(0, "127.0.0.1");
  await once(server, "listening");
  try {
    const other = await context.newPage();
    await other.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
    const url = `${nodes.n1.url}/api/v1/topics`;
    const read = other.evaluate((url) => fetch(url, { credentials: "include" }).then((r) => r.text()), url);
    await expect(read).rejects.toThrow("Failed to fetch");

    // A form needs no permission from the node, and its body can be valid JSON.
    await other.setContent(`<form method="post" enctype="text/plain" action="${url}/orders/records">
      <input name='{"records":[{"value":"' value='"}]}'><button>Send</button></form>`);
    const response = other.waitForResponse(`${url}/orders/records`);
    await button(other, "Send").click();
    expect((await response).status()).toBe(403);
    expect(await asAdmin("GET", "/topics/orders")).toMatchObject({ records: 600 });
  } finally {
    server.close();
    server.closeAllConnections();
  }
});
