// Takes the README's screenshot of a demo cluster.
//
//   tsx screenshot.ts BINARY OUTPUT SECONDS   SECONDS is how long the workload runs first, to fill the charts
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { chromium, expect } from "@playwright/test";
import { launchOptions } from "./tests/chromium";

const maxBytes = 200_000;
const portFlags = ["grpc", "http", "raft", "gossip", "kafka"];
/** Three nodes use at most this many consecutive ports for each flag. */
const portsPerFlag = 5;

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}

/** freePorts returns the first of n free ports. It stays below the ports that the system gives to connections. */
async function freePorts(n: number): Promise<number> {
  for (let first = 18_000; first < 32_000; first += n) {
    const free = await Promise.all(Array.from({ length: n }, (_, i) => isFree(first + i)));
    if (free.every(Boolean)) return first;
  }
  throw new Error(`there are no ${n} consecutive free ports`);
}

async function printedAddress(stderr: Readable): Promise<string> {
  for await (const line of createInterface(stderr)) {
    const url = /Open the console at (\S+)/.exec(line)?.[1];
    if (url) return url;
    console.error(line);
  }
  throw new Error("streamhouse dev exited without printing the console's address");
}

async function capture(url: string): Promise<Buffer> {
  // Subpixel text has colored fringes when the image is scaled, and compresses worse.
  const browser = await chromium.launch({ ...launchOptions, args: ["--disable-lcd-text"] });
  try {
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, colorScheme: "light" });
    const eventually = expect.configure({ timeout: 60_000 });
    await page.goto(url);
    await eventually(page.getByRole("heading", { name: "Healthy" })).toBeVisible();
    await eventually(page.getByRole("img", { name: "Chart of" }).first()).toBeVisible();
    await eventually(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
    return await page.screenshot({ fullPage: true, animations: "disabled" });
  } finally {
    await browser.close();
  }
}

const [binary, output, seconds] = process.argv.slice(2);
if (!binary || !output || !seconds) throw new Error("usage: screenshot.ts BINARY OUTPUT SECONDS");
const first = await freePorts(portFlags.length * portsPerFlag);
const ports = portFlags.map((flag, i) => `--${flag}-port=${first + i * portsPerFlag}`);
const dir = mkdtempSync(join(tmpdir(), "streamhouse-screenshot-"));
const dev = spawn(binary, ["dev", "--demo", `--data-dir=${dir}`, ...ports], { stdio: ["ignore", "inherit", "pipe"] });
const exited = once(dev, "exit");
try {
  const url = await printedAddress(dev.stderr);
  dev.stderr.pipe(process.stderr);
  console.log(`running the demo at ${url} for ${seconds} s`);
  await setTimeout(Number(seconds) * 1000);
  const image = await capture(url);
  if (image.length > maxBytes) throw new Error(`the screenshot has ${image.length} bytes; the limit is ${maxBytes}`);
  mkdirSync(dirname(output), { recursive: true });
  writeFileSync(output, image);
  console.log(`wrote ${output} (${image.length} bytes)`);
} finally {
  dev.kill("SIGINT");
  await exited;
  rmSync(dir, { recursive: true });
}
