import type { LaunchOptions } from "@playwright/test";

/**
 * The tests use the headless shell of Debian's Chromium, unless CHROMIUM names another browser. Unlike the whole
 * browser, the shell does not render a window's own controls for each test.
 */
export const launchOptions: LaunchOptions = {
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium-headless-shell",
  // CI runs as root, where Chromium's sandbox does not start.
  chromiumSandbox: false,
  args: ["--disable-gpu"],
};
