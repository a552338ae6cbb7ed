// The navigation on narrow screens.
import { expect, test } from "./fixtures";
import { expectNoSidewaysScroll, logIn, open } from "./steps";

test("every navigation item and settings tab is on a phone's first screen", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/settings");
  await expect(page.getByRole("navigation", { name: "Main" }).getByRole("link")).toHaveCount(8);

  for (const width of [360, 390]) {
    await page.setViewportSize({ width, height: 640 });
    for (const link of await page.getByRole("navigation").getByRole("link").all()) await expect(link).toBeInViewport({ ratio: 1 });
    await expect(page.getByRole("button", { name: "Go to", exact: true })).toBeInViewport();
    await expectNoSidewaysScroll(page);
  }
});
