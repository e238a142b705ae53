// The console and the API behind nginx, with the configuration from docs/operating/reverse-proxy.md.
import type { Page } from "@playwright/test";
import { launchOptions } from "./chromium";
import { proxy } from "./cluster";
import { button, cells, expect, field, link, test, title, visit } from "./page";

test.use({
  ignoreHTTPSErrors: true,
  // Browsers treat loopback addresses as secure even without TLS, so one test needs a name for nginx.
  launchOptions: {
    ...launchOptions,
    args: [...(launchOptions.args ?? []), "--no-proxy-server", "--host-resolver-rules=MAP logs.test 127.0.0.1"],
  },
});

async function signIn(page: Page, url: string, token: string): Promise<void> {
  await visit(page, url);
  await field(page, "Token").fill(token);
  await button(page.getByRole("main"), "Sign in").click();
}

test("sign in, page, tail and write below a path prefix", async ({ page, request }) => {
  const { secure, token } = await proxy();
  const send = async (method: string, path: string, data: object): Promise<void> => {
    await expect(
      await request.fetch(`${secure}/api/v1${path}`, { method, data, headers: { Authorization: `Bearer ${token}` } }),
    ).toBeOK();
  };
  await send("POST", "/topics", { name: "ui", partitions: 2000 });
  const records = Array.from({ length: 51 }, (_, i) => ({ partition: 9, key: `k${i}`, value: "x".repeat(40_000) }));
  await send("POST", "/topics/ui/records", { records }); // above nginx's default limit
  await send("PUT", "/groups/a%2Fb/offsets/ui", { offsets: [{ partition: 9, offset: "1" }] });
  expect((await request.get(`${secure}/api/v1/topics`)).status()).toBe(401);
  expect((await request.get(`${secure}/metrics`)).status()).toBe(404);
  expect(await (await request.get(`${secure}/api/v1/openapi.json`)).json()).toMatchObject({
    servers: [{ url: "/streamhouse/api/v1" }],
  });

  let longest = 0;
  page.on("request", (r) => (longest = Math.max(longest, r.url().length)));
  await signIn(page, secure, token);
  await link(page.getByRole("navigation", { name: "Main" }), "Topics").click();
  await link(page, "ui").click();
  await link(page, "Older records").click();
  await page.reload();
  await expect.poll(() => cells(page, "Records", "Key")).toEqual([["k0"]]);
  expect(longest, "no request has the cursor in its URL").toBeLessThan(500);
  await expect(page.getByText("every visitor acts as")).toBeHidden();

  await button(page, "Live tail").click();
  await expect(page.getByRole("status").getByText("Live", { exact: true })).toBeVisible();
  await send("POST", "/topics/ui/records", { records: [{ key: "unbuffered" }] });
  await expect.poll(() => cells(page, "Records", "Key")).toEqual([["unbuffered"]]);

  await visit(page, `${secure}/ui/groups/a%2Fb`);
  expect(await cells(page, "Lag by partition", "Lag in records")).toHaveLength(1);
  await button(page, "Sign out").click();
  await expect(title(page)).toHaveText("Sign in");
});

test("a proxy without TLS is named as the cause of a failed login", async ({ page }) => {
  const { plain, token } = await proxy();
  await signIn(page, plain.replace("127.0.0.1", "logs.test"), token);
  await expect(page.getByText("This page was loaded over plain HTTP")).toBeVisible();
  await expect(button(page, "Use a password")).toBeHidden();
});

test("the visitors of a proxy that has a client certificate must sign in", async ({ page }) => {
  await visit(page, (await proxy()).privileged);
  await expect(title(page)).toHaveText("Sign in");
});
