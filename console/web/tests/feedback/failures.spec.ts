// A request that fails or hangs never looks like good news.
import type { Page } from "@playwright/test";
import type { Cluster } from "../../src/api/schema";
import { api, createTopic, nodes } from "../cluster";
import { audit, button, expect, field, stat, test, verdict, visit } from "../page";

const unavailable = { status: 503, json: { error: { reason: "NO_LEADER", message: "shard 0 has no leader" } } };

async function signIn(page: Page, node: string, token: string): Promise<void> {
  await visit(page, `${node}/ui/login`);
  await field(page, "Token").fill(token);
  await button(page, "Sign in").click();
  await expect(button(page, "Sign out")).toBeVisible();
}

test("signing out says whether it worked, and for which node", async ({ page }) => {
  await api("POST", "/users", { name: "leaver" });
  const { secret } = await api<{ secret: string }>("POST", "/users/leaver/tokens", {});
  await signIn(page, nodes.n1.url, secret);
  await page.route("**/api/v1/session", (route) =>
    route.request().method() === "DELETE" ? route.abort() : route.fallback(),
  );
  await button(page, "Sign out").click();
  const failure = page.getByText("Signing out failed, so you are still signed in.");
  await expect(failure).toBeVisible();
  await audit(page, "a failed sign-out");

  await page.unrouteAll();
  await button(page, "Sign out").click();
  const notice = page.getByText(/You have signed out of node n1\. .* other nodes, sign out there too\./);
  await expect(button(page, "Sign out")).toBeHidden();
  await expect(notice).toBeVisible();
  await expect(failure).toBeHidden();
  await audit(page, "a sign-out");
  await api("DELETE", "/users/leaver");
});

test("a frozen node is not called healthy", async ({ page }) => {
  await visit(page, "");
  await expect(stat(page, "Nodes up")).toHaveText("3 of 3");
  await page.route("**/api/v1/**", () => undefined);
  await expect(page.getByText("which serves this page, is not responding")).toBeVisible();
  // These do not wait, because the request for the status fails by itself half a minute later.
  expect(await verdict(page).getByRole("heading").textContent()).toBe("Unknown");
  expect(await stat(page, "Nodes up").textContent()).toBe("–");
  expect(await page.getByRole("region", { name: "Node n1" }).textContent()).not.toMatch(/Up|Fit|without an outage/);
  await audit(page, "a frozen node");
});

test("a cordoned node says what it still leads", async ({ page }) => {
  const cordon = (verb: string): Promise<unknown> =>
    Promise.all(Object.keys(nodes).map((id) => api("POST", `/cluster/nodes/${id}/${verb}`)));
  await cordon("cordon");
  try {
    await expect(async () => {
      await visit(page, "");
      const { metadata } = await api<Cluster>("GET", "/cluster");
      const sentence = `${metadata.leader ?? ""} is cordoned, but still leads [^.]*the metadata, because all nodes are`;
      expect(await verdict(page).textContent()).toMatch(new RegExp(sentence));
    }).toPass();
    await audit(page, "a cordoned cluster");
  } finally {
    await cordon("uncordon");
  }
});

test("a warning whose request fails is not silently absent", async ({ page }) => {
  await createTopic("checked");
  await api("POST", "/queues", { name: "checked", topics: ["checked"] });
  for (const [url, path, what] of [
    ["", "mirrors", "the mirrors"],
    ["topics/checked", "subjects?*", "the topic's schemas"],
    ["topics/checked", "topics/checked/configs", "the topic's schema validation"],
    ["queues/checked", "transactions?*", "whether transactions block reads"],
    ["clients", "clients?limit=6", "the findings"],
  ] as const) {
    await page.route(`**/api/v1/${path}`, (route) => route.fulfill(unavailable));
    await visit(page, url);
    await expect(page.getByText(`The console failed to check ${what}. Shard 0 has no leader.`)).toBeVisible();
    await page.unrouteAll();
  }
  await api("DELETE", "/queues/checked");
  await api("DELETE", "/topics/checked");
});
