// The audit report on paper and as a file.
import { readFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { expect, test } from "./fixtures";
import { expectNoSidewaysScroll, logIn, open, takeSnapshot } from "./steps";

/** The width between the page margins, and the paper's width in points. */
const PAPERS = { A4: { pixels: 703, points: 595 }, Letter: { pixels: 725, points: 612 } };

test("the audit report prints on A4 and Letter from the dark theme, and downloads as JSON", async ({ page, console: server, cluster }) => {
  await server.api.healthy(cluster.name);
  await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.admin);
  await open(page, "/audit");
  await page.getByRole("link", { name: "Audit report" }).click();
  const section = (name: string) => page.getByRole("region", { name, exact: true });
  await expect(section("Readiness")).toContainText(cluster.name, { timeout: 30_000 });
  await expect(section("Users")).toContainText(server.logins.viewer.name);
  await expect(section("Audit log")).toContainText(/v1:\d+:[0-9a-f]{64}/);

  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download JSON" }).click()]);
  expect(download.suggestedFilename()).toMatch(/^quorate-report-\d{8}-\d{6}\.json$/);
  expect(JSON.parse(readFileSync(await download.path(), "utf8")).clusters.map(({ id }: { id: string }) => id)).toContain(cluster.id);

  await page.emulateMedia({ media: "print", colorScheme: "dark" });
  await expect(page.locator(".rail")).toBeHidden();
  await expect(page.getByRole("button")).toHaveCount(0);
  await expect(page.locator("body")).toHaveCSS("color", "rgb(20, 23, 31)");
  await expect(section("Readiness").locator("thead")).toHaveCSS("display", "table-header-group");
  for (const [format, { pixels, points }] of Object.entries(PAPERS)) {
    await page.setViewportSize({ width: pixels, height: 1000 });
    await expectNoSidewaysScroll(page);
    const pdf = await page.pdf({ format, path: `${TOP}target/playwright/shots/report-${format}.pdf` });
    const widths = [...pdf.toString("latin1").matchAll(/\/MediaBox \[0 0 ([\d.]+) /g)].map(([, width]) => Math.abs(Number(width) - points));
    expect(widths.length, "pages").toBeGreaterThan(0);
    expect(Math.max(...widths), "difference from the paper's width").toBeLessThan(2);
  }
});

test("a viewer's audit report names the sections that it lacks", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.viewer);
  await open(page, `/report?cluster=${cluster.id}`);
  await expect(page.getByText(`Cluster ${cluster.name}, as of`)).toBeVisible();
  const omitted = page.getByRole("region", { name: "Not included" });
  for (const name of ["Users", "API tokens", "etcd users", "Audit log"]) {
    await expect(omitted.getByRole("cell", { name, exact: true })).toBeVisible();
  }
  await expect(page.getByRole("region", { name: "Users", exact: true }).getByRole("table")).toHaveCount(0);
});
