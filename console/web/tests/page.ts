// The fixtures and helpers of all tests that use a browser.
import AxeBuilder from "@axe-core/playwright";
import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { nodes, workload, type Ledger } from "./cluster";

export { expect };

export const test = base.extend<{ ledger: Ledger }>({
  baseURL: `${nodes.n1.url}/ui/`,
  // eslint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  ledger: async ({}, use) => use(await workload()),

  // Every test fails on an uncaught error, a violation of the Content-Security-Policy or a request to another origin.
  page: async ({ page }, use) => {
    const problems: string[] = [];
    page.on("pageerror", (error) => problems.push(`uncaught: ${error.stack ?? error.message}`));
    page.on("dialog", (dialog) => {
      problems.push(`a script opened a dialog: ${dialog.message()}`);
      void dialog.dismiss();
    });
    page.on("console", (message) => {
      if (message.text().startsWith("CSP violation")) problems.push(message.text());
    });
    await page.addInitScript(() => {
      addEventListener("securitypolicyviolation", (e) => {
        console.error(`CSP violation: ${e.violatedDirective} ${e.blockedURI} ${e.sample}`);
      });
    });
    let origin = "";
    page.on("request", (request) => {
      const target = new URL(request.url()).origin;
      if (request.isNavigationRequest() && (origin === "" || Object.values(nodes).some((n) => n.url === target)))
        origin = target;
      if (target !== origin && target !== new URL(page.url()).origin) problems.push(`request to ${request.url()}`);
    });
    await use(page);
    expect(problems).toEqual([]);
  },
});

type Scope = Page | Locator;

export const button = (scope: Scope, name: string): Locator => scope.getByRole("button", { name, exact: true });
export const link = (scope: Scope, name: string): Locator => scope.getByRole("link", { name, exact: true });
export const field = (scope: Scope, label: string): Locator => scope.getByLabel(label, { exact: true });
export const table = (scope: Scope, name: string): Locator => scope.getByRole("table", { name, exact: true });
export const title = (page: Page): Locator => page.getByRole("heading", { level: 1 });
export const verdict = (page: Page): Locator => page.getByRole("region", { name: "Cluster status" });
export const searchBox = (page: Page): Locator => page.getByRole("searchbox", { name: "Search" });

/** stat locates the definition of a term in a description list. */
export function stat(scope: Scope, term: string): Locator {
  return scope.locator(`xpath=.//dt[normalize-space()="${term}"]/following-sibling::dd[1]`);
}

/** section locates the innermost section with the given heading. */
export function section(page: Page, heading: string): Locator {
  return page.getByRole("heading", { name: heading, exact: true }).locator("xpath=ancestor::section[1]");
}

/** cells returns, for each row of a table, the text in the columns with the given titles. */
export function cells(page: Page, name: string, ...titles: string[]): Promise<string[][]> {
  return table(page, name).evaluate((element: HTMLTableElement, titles) => {
    const [head = [], ...rows] = Array.from(element.rows, (row) => Array.from(row.cells, (c) => c.textContent.trim()));
    return rows.map((row) => titles.map((t) => row[head.indexOf(t)] ?? `no column ${t}`));
  }, titles);
}

/** settle waits until the page has its data. */
export async function settle(page: Page): Promise<void> {
  await title(page).waitFor();
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
}

export async function visit(page: Page, url: string): Promise<void> {
  await page.goto(url);
  await settle(page);
}

export async function openDialog(page: Page, name: string): Promise<Locator> {
  await button(page, name).click();
  return page.getByRole("dialog", { name });
}

/** submit submits a dialog, and waits until it has closed. */
export async function submit(dialog: Locator, label: string): Promise<void> {
  await button(dialog, label).click();
  await expect(dialog).toBeHidden();
}

/** confirm checks that a destructive action needs the whole name, and then runs it. */
export async function confirm(dialog: Locator, name: string, label: string): Promise<void> {
  await expect(button(dialog, label)).toBeDisabled();
  await dialog.getByLabel("to confirm").fill(name.slice(0, -1));
  await expect(button(dialog, label)).toBeDisabled();
  await dialog.getByLabel("to confirm").fill(name);
  await submit(dialog, label);
}

/** expectFits checks that neither the page nor an open dialog scrolls horizontally, on a phone or on a desktop. */
export async function expectFits(page: Page, what: string): Promise<void> {
  for (const width of [375, 1280]) {
    await page.setViewportSize({ width, height: 800 });
    // Charts follow the new width in the next frame.
    const overflow = (): Promise<number> =>
      page.evaluate(() => {
        const boxes = [document.documentElement, ...document.querySelectorAll("dialog")];
        return Math.max(...boxes.map((box) => box.scrollWidth - box.clientWidth));
      });
    await expect
      .configure({ soft: true })
      .poll(overflow, { message: `overflow of ${what} at ${width} px` })
      .toBeLessThanOrEqual(0);
  }
}

/** audit checks what the page shows now with axe, in both themes, and with expectFits. */
export async function audit(page: Page, what: string): Promise<void> {
  for (const theme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme: theme });
    await expect(page.locator("html")).toHaveAttribute("data-theme", theme);
    // The legacy mode saves opening a second page for each run. It differs only for frames, and the console has none.
    const axe = new AxeBuilder({ page }).setLegacyMode().options({ resultTypes: ["violations"], preload: false });
    if ((await page.getByRole("dialog").count()) > 0) axe.include("dialog");
    // The themes differ only in their colors, so the other rules run once.
    if (theme === "dark") axe.withRules(["color-contrast", "link-in-text-block"]);
    const { violations } = await axe.analyze();
    const found = violations.flatMap((v) =>
      v.nodes.slice(0, 3).map((n) => `${v.id}: ${n.html} ${n.failureSummary ?? ""}`),
    );
    expect.soft(found, `accessibility of ${what} in the ${theme} theme`).toEqual([]);
  }
  await expectFits(page, what);
}

/** auditDialog opens a dialog, audits it, and checks that Escape returns the focus to its button. */
export async function auditDialog(page: Page, name: string): Promise<void> {
  const dialog = await openDialog(page, name);
  await audit(page, `the dialog "${name}"`);
  await page.keyboard.press("Escape");
  await expect(dialog).toBeHidden();
  await expect(button(page, name)).toBeFocused();
}

const unitSeconds: Record<string, number> = { s: 1, min: 60, h: 3600, d: 86_400 };

/** seconds parses a duration such as "4 min 10 s". */
export function seconds(text = ""): number {
  const parts = [...text.matchAll(/([\d.]+) (s|min|h|d)\b/g)];
  return parts.length === 0
    ? NaN
    : parts.reduce((sum, [, n, unit = ""]) => sum + Number(n) * (unitSeconds[unit] ?? NaN), 0);
}
