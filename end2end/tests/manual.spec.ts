// The manual that the console serves, and the links to it.
import { expect, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

test("the manual opens from the sidebar, and its links lead to sections", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Manual" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Manual" })).toBeVisible();
  const pages = page.getByRole("main").getByRole("heading", { level: 2 });
  await expect(pages).toContainText(["Tutorial", "Installation", "adopting clusters", "Backups", "Troubleshooting", "Activity"]);
  await page.getByRole("heading", { name: "Troubleshooting", exact: true }).getByRole("link").click();
  await expect(page.getByRole("heading", { level: 1, name: "Troubleshooting" })).toBeVisible();
  await shotsWideAndNarrow(page, "manual");
  await page.getByRole("main").getByRole("link", { name: "Reclaim space", exact: true }).click();
  await expect(page).toHaveURL(/\/manual\/maintenance#reclaim-space$/);
  await expect(page.getByRole("heading", { level: 2, name: "Reclaim space" })).toBeInViewport();
});

test("a wizard opens its section in a new tab", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/clusters/adopt");
  const opened = page.context().waitForEvent("page");
  await page.getByRole("main").getByRole("link", { name: "Learn more" }).click();
  const manual = await opened;
  await expect(manual.getByRole("heading", { level: 2, name: "Adopt a cluster" })).toBeInViewport();
  await manual.close();
});
