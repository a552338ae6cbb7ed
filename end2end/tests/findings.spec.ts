// Journeys on a cluster's overview: waiving a readiness step, changing a threshold, and following findings to a repair.
import { ASK_AN_ADMIN, expect, refusal, test } from "./fixtures";
import { onHost } from "../lib/lab.mjs";
import { expectOutcome, live, logIn, open, reauthenticateIfAsked, shotsWideAndNarrow, openTab } from "./steps";

test("a step is marked as not needed and as needed again, and a threshold is changed", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_thresholds"));
  const settings = `/clusters/${cluster.id}/finding-settings`;
  await logIn(page, server.logins.operator);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  const panel = page.getByRole("region", { name: "Readiness" });
  const version = panel.locator("[data-step=patch_release]");
  try {
    await page.setViewportSize({ width: 1440, height: 800 });
    for (const name of ["Members", "Cluster map"]) await expect(page.getByRole("region", { name, exact: true })).toBeInViewport({ ratio: 1 });
    await panel.getByRole("button", { name: "Show all steps" }).click();
    await expect(version.getByRole("button", { name: /^Upgrade to/ })).toBeDisabled();
    await expect(version.locator(".denied")).toContainText(ASK_AN_ADMIN);
    await shotsWideAndNarrow(page, "readiness-operator");
    await version.getByRole("button", { name: "Not needed here" }).click();
    await expect(version).toHaveAttribute("data-status", "not_needed");
    await version.getByRole("button", { name: "Needed again" }).click();
    await expect(version).toHaveAttribute("data-status", "open");

    await openTab(page, "Config");
    await page.getByRole("button", { name: "Thresholds…" }).click();
    const dialog = page.getByRole("dialog", { name: "Thresholds" });
    const fsync = dialog.getByLabel("WAL fsync p99 (ms)");
    await expect(fsync).toHaveValue("500");
    await fsync.fill("fast");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog.getByText("Enter a whole number from 1 to 60000")).toBeVisible();
    await shotsWideAndNarrow(page, "findings-thresholds");
    await fsync.fill("800");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog).toBeHidden();
    expect(await server.api.get(settings)).toMatchObject({ thresholds: { fsync_millis: 800 }, dismissed: [] });

    // A change by someone else reaches the open page.
    await openTab(page, "Overview");
    await expect(version).toHaveAttribute("data-status", "open");
    await server.api.call("PUT", settings, { dismissed: ["version_issues"] });
    await expect(version).toHaveAttribute("data-status", "not_needed");
  } finally {
    await server.api.call("PUT", settings, { thresholds: null, dismissed: null, not_needed: null });
  }
});

test("findings name the causes of two faults, and their buttons repair them", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const [, failed, unsafe] = cluster.hosts;
  const health = page.locator(".cluster-health");
  const panel = page.getByRole("region", { name: "Findings" });
  const repair = async (title: string, link: string, button: string) => {
    await panel.getByRole("listitem").filter({ hasText: title }).getByRole("link", { name: link }).click();
    const start = page.getByRole("button", { name: button, exact: true });
    await expect(start).toBeVisible();
    await shotsWideAndNarrow(page, "findings-repair-plan");
    await start.click();
    await reauthenticateIfAsked(page, page.locator(".run-status"), server.logins.admin.password);
    await expectOutcome(page.getByText("Done and verified"), 120_000);
    await page.getByRole("link", { name: "View cluster" }).click();
  };
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);

  await server.api.post(`/clusters/${cluster.id}/diagnosis`);
  onHost(unsafe.number, "echo 'force-new-cluster: true' >>/etc/etcd/etcd.conf");
  await page.getByRole("button", { name: "Actions", exact: true }).click();
  await page.getByRole("menuitem", { name: "Inspect hosts" }).click();
  await expect(health).toHaveText(`At risk: 3 of 3 voters. Restart not safe: ${unsafe.name}`);
  onHost(failed.number, "systemctl stop etcd && chown -R root: /var/lib/etcd/member");
  await expect(panel).toContainText(`${failed.name} cannot start: /var/lib/etcd/member is owned by root`);
  await shotsWideAndNarrow(page, "findings-causes");

  const alerts = (name: string) => page.getByRole("region", { name, exact: true }).first();
  await page.getByRole("link", { name: /^Alerts/ }).click();
  const alert = alerts("Firing").getByRole("listitem").filter({ hasText: `Member down: ${failed.name}` });
  await expect(alert).toBeVisible({ timeout: 90_000 });
  await shotsWideAndNarrow(page, "alerts-firing");
  await alert.getByRole("link", { name: cluster.name }).click();

  await repair("Restart not safe", "Revert the change…", "Revert");
  await repair("Member down", "Repair…", "Repair");
  await expect(health).toHaveText("Healthy: 3 of 3 voters, can lose 1");

  await open(page, "/alerts");
  await expect(alerts("History").getByRole("row", { name: `Member down: ${failed.name}` })).toContainText("Resolved", { timeout: 120_000 });
  await shotsWideAndNarrow(page, "alerts-resolved");
});
