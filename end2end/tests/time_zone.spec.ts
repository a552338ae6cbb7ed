// Times follow the browser's zone or UTC, and charts zoom to finer data.
import { expect, test } from "./fixtures";
import { expectSameDocument, logIn, markDocument, open } from "./steps";

test.use({ timezoneId: "Asia/Kolkata" });

test("times are in the browser's zone until UTC is selected", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await open(page, "/settings");
  const time = page.getByRole("region", { name: "Your sessions" }).locator("time").first();
  await expect(time).toHaveAttribute("title", / UTC\+05:30$/);
  const [title, exact] = await time.evaluate((element: HTMLTimeElement) => [element.title, element.dateTime]);
  expect(Date.parse(title.replace(" UTC", "").replace(" ", "T"))).toBe(Date.parse(exact));

  await page.getByLabel("Time zone").selectOption("UTC");
  await expect(time).toHaveAttribute("title", / UTC$/);
  await open(page, "/settings");
  await expect(page.getByLabel("Time zone")).toHaveValue("utc");
  await expect(time).toHaveAttribute("title", / UTC$/);

  await open(page, "/clusters");
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
});

test("charts zoom with the mouse and the keyboard @soak", async ({ page, console: server, cluster }) => {
  const sampled = async () => (await server.api.get(`/clusters/${cluster.id}/metrics?range=15m`)).series.length;
  await expect.poll(sampled).toBeGreaterThan(0);
  await logIn(page, server.logins.viewer);
  await open(page, `/clusters/${cluster.id}/metrics?range=24h`);
  await markDocument(page);
  const step = async () => JSON.parse((await page.locator("metric-charts").getAttribute("data-history"))!).step_seconds;
  const chart = page.getByRole("region", { name: "Database size in use", exact: true });
  await chart.getByRole("group").press("ArrowLeft");
  await expect(chart.locator(".u-legend")).toContainText("UTC+05:30");

  const box = (await chart.locator(".u-over").boundingBox())!;
  await page.mouse.move(box.x + box.width / 2, box.y + 50);
  await page.mouse.down();
  await page.mouse.move(box.x + box.width - 20, box.y + 50, { steps: 4 });
  await page.mouse.up();
  await expect.poll(step).toBe(60);
  await page.getByRole("link", { name: "Reset zoom" }).press("Enter");
  await expect.poll(step).toBe(300);
  await page.getByRole("link", { name: "Zoom in" }).press("Enter");
  await expect.poll(step).toBe(60);
  await expectSameDocument(page);
});
