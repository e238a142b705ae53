import { createTopic } from "../cluster";
import { button, expect, field, openDialog, test, visit } from "../page";

for (const signedIn of [false, true]) {
  test(`the header has one row on a desktop ${signedIn ? "with" : "without"} a user`, async ({ page }) => {
    await page.route(/\/api\/v1\/session$/, async (route) => {
      const session = (await (await route.fetch()).json()) as object;
      await route.fulfill({ json: { ...session, ...(signedIn && { user: "operations", signed_in: true }) } });
    });
    await visit(page, "topics");
    await expect(button(page, "Sign out")).toBeVisible({ visible: signedIn });
    for (const width of [1280, 1400, 1920]) {
      await page.setViewportSize({ width, height: 800 });
      expect.soft((await page.getByRole("banner").boundingBox())?.height, `at ${width} px`).toBeLessThan(60);
    }
  });
}

test("a checkbox lines up with its label and its form on a phone", async ({ page }) => {
  await createTopic("aligned");
  await page.setViewportSize({ width: 375, height: 800 });
  await visit(page, "topics/aligned");
  const dialog = await openDialog(page, "Delete topic");
  const box = await field(dialog, "Delete it permanently").boundingBox();
  const label = await dialog.getByText("Delete it permanently").boundingBox();
  expect(box).toEqual({ ...label, width: 16 });
});
