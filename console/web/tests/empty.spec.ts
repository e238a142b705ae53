import { nodes, shell } from "./cluster";
import { audit, cells, expect, link, stat, test, verdict, visit } from "./page";

test("the commands that an empty cluster shows fill it", async ({ page }) => {
  await page.goto(nodes.n1.url);
  await expect(page).toHaveURL("/ui/");
  await expect(page.getByRole("heading", { name: "There are no topics yet" })).toBeVisible();
  await expect(stat(verdict(page), "Topics")).toHaveText("0");
  await audit(page, "the empty overview");
  const commands = page.getByRole("code").filter({ hasText: /curl|kcat/ });
  await expect(commands).toHaveCount(3);
  for (const command of await commands.allTextContents()) await shell(command);

  await visit(page, "topics");
  await link(page, "greetings").click();
  await expect
    .poll(async () => (await cells(page, "Records", "Key", "Value")).sort())
    .toEqual([
      ["first", "hello"],
      ["null", "hello"],
    ]);

  await visit(page, "schemas");
  await audit(page, "the empty list of subjects");
  await shell((await commands.textContent()) ?? "");
  await expect(link(page, "greetings-value")).toBeVisible();

  await visit(page, "groups");
  await expect(page.getByText("There are no consumer groups yet")).toBeVisible();
  const consume = (await page.getByRole("code").textContent()) ?? "";
  const stop = new AbortController();
  const consumer = shell(consume.replace("TOPIC", "greetings"), stop.signal).catch((error: unknown) => error);
  try {
    await expect(link(page, "readers")).toBeVisible();
  } finally {
    stop.abort();
    expect(await consumer).toHaveProperty("name", "AbortError");
  }
});
