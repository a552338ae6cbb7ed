// The Alerts page and its badge, with a real alarm of a local etcd.
import { Api, addUser, createToken, newPassword } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { fillLogin, live, open, shotsWideAndNarrow } from "./steps";

test("an alert is counted, filtered and silenced, and links to its fix", async ({ page, freshConsole: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/create_silence"));
  const password = newPassword();
  addUser(server.dataDir, "ada", "admin", password);
  const api = new Api(server.url, createToken(server.dataDir, "ada", "admin"));
  const etcd = await startEtcd({ flags: ["--quota-backend-bytes", "500000"] });

  try {
    await api.run("adopt_cluster", { name: "orders", endpoint: etcd.client, daily_backup: false });
    const overQuota = JSON.stringify({ key: btoa("a"), value: btoa("x".repeat(600_000)) });
    await fetch(`${etcd.client}/v3/kv/put`, { method: "POST", body: overQuota });
    await open(page, `${server.url}/login`);
    await fillLogin(page, "ada", password);
    await live(page);

    const link = page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: /^Alerts/ });
    const badge = link.locator(".rail-count");
    const firing = page.getByRole("region", { name: "Firing" }).getByRole("listitem");
    const alert = firing.filter({ hasText: "NOSPACE alarm" });
    // The console can have alerts of its own, for example about its disk.
    const expectBadge = () => expect(async () => {
      const count = await firing.filter({ hasNotText: "Silenced" }).count();
      expect(await badge.allTextContents()).toEqual(count ? [String(count)] : []);
    }).toPass({ timeout: 30_000 });
    await link.click();
    await expect(alert).toContainText("Critical");
    await expectBadge();

    const filter = page.getByRole("searchbox", { name: "Filter alerts" });
    await filter.fill("orders warning");
    await expect(alert).toHaveCount(0);
    await filter.fill("Orders critical");
    await expect(alert).toBeVisible();
    await filter.clear();

    await alert.getByRole("button", { name: "Silence…" }).click();
    const dialog = page.getByRole("dialog", { name: "Silence alert" });
    await dialog.getByRole("button", { name: "Silence" }).click();
    await expect(dialog.getByText("Enter a reason")).toBeVisible();
    await dialog.getByLabel("Reason").fill("Cleanup is planned");
    await dialog.getByRole("button", { name: "Silence" }).click();
    await expect(dialog).toBeHidden();
    await expect(alert).toContainText("Silenced");
    await expectBadge();
    await shotsWideAndNarrow(page, "alerts-silenced");

    await page.getByRole("row", { name: "Cleanup is planned" }).getByRole("button", { name: "End silence" }).click();
    await expect(alert).toContainText("Critical");
    await expectBadge();

    await alert.getByRole("link", { name: "Reclaim space" }).click();
    await expect(page.getByRole("region", { name: "Plan", exact: true })).toBeVisible();
  } finally {
    await etcd.stop();
  }
});
