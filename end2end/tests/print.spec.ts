// Journey: a plan is taken to a meeting on paper: all of it, and nothing to press.
import { expect, test } from "./fixtures";
import { reviewPart } from "./review";
import { logIn, open } from "./steps";

test("the review of a plan prints whole, light, with its cluster, digest, who and when", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.admin);
  await page.emulateMedia({ colorScheme: "dark" });
  await open(page, `/clusters/${cluster.id}/change/rolling_restart/all`);
  const plan = page.getByRole("region", { name: "Plan" });
  await expect(reviewPart(page, "Way back")).toContainText("This cannot be rolled back.", { timeout: 60_000 });
  const head = plan.locator(".print-head");
  await expect(head).toBeHidden();
  const folded = await page.locator("main details:not([open])").count();
  expect(folded).toBeGreaterThan(0);

  // As the browser does it around a print.
  const tell = (name: string) => page.evaluate((name) => window.dispatchEvent(new Event(name)), name);
  await tell("beforeprint");
  await page.emulateMedia({ media: "print", colorScheme: "dark" });
  await expect(page.locator("main details:not([open])")).toHaveCount(0);
  for (const words of [cluster.name, server.logins.admin.name, " UTC"]) await expect(head).toContainText(words);
  await expect(head).toContainText(/[0-9a-f]{32}/);
  await expect(page.locator(".rail")).toBeHidden();
  await expect(page.getByRole("button")).toHaveCount(0);
  await expect(plan.locator(".effect pre").first()).toBeVisible();
  expect(await page.evaluate(() => getComputedStyle(document.body).color), "dark on white").toBe("rgb(20, 23, 31)");
  expect(await plan.locator(".step").evaluateAll((steps) => steps.every((step) => getComputedStyle(step).breakInside === "avoid"))).toBe(true);

  await page.emulateMedia({ media: "screen", colorScheme: null });
  await tell("afterprint");
  await expect(page.locator("main details:not([open])"), "as it was before").toHaveCount(folded);
});
