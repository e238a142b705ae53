// make browser runs these tests through integration/console, which starts the cluster.
import { defineConfig } from "@playwright/test";
import { launchOptions } from "./tests/chromium";

export default defineConfig({
  testDir: "tests",
  // All tests share one cluster, so they run one at a time, and the projects run in this order.
  workers: 1,
  projects: [
    { name: "functions", testMatch: "functions.spec.ts" },
    { name: "empty", testMatch: "empty.spec.ts" },
    { name: "open", testMatch: "open/*.spec.ts" },
    { name: "mirrors", testMatch: "mirrors.spec.ts" },
    { name: "feedback", testMatch: "feedback/*.spec.ts" },
    { name: "access", testMatch: "access.spec.ts" },
    { name: "outage", testMatch: "outage.spec.ts" },
    { name: "proxy", testMatch: "proxy.spec.ts" },
  ],
  retries: 0,
  forbidOnly: true,
  // The timeouts only end a test that has failed. They allow for a machine that is busy with other tests.
  timeout: 240_000,
  expect: { timeout: 30_000, toPass: { timeout: 60_000, intervals: [250, 500, 1000] } },
  reporter: "list",
  use: {
    launchOptions,
    actionTimeout: 30_000,
    viewport: { width: 1280, height: 800 },
    // A zone with a fractional offset exposes any confusion of local time and UTC.
    timezoneId: "Asia/Kolkata",
    contextOptions: { reducedMotion: "reduce" },
    screenshot: "only-on-failure",
  },
});
