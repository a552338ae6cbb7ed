// The readiness list of a cluster without registered hosts. production.spec.ts has the steps that change a cluster.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Api, TOP, addUser, createToken, newPassword } from "../lib/console.mjs";
import { BRIDGE, addressOf, serveFromHost } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import { fillLogin, live, open, shotsWideAndNarrow } from "./steps";

test("primary buttons set up backups, a drill and alerts, and the list folds away @soak", async ({ page, freshConsole: server, cluster }) => {
  test.setTimeout(240_000);
  const s3Process = serveFromHost(cluster.hosts[0].number, `${TOP}target/debug/s3-server`);
  const s3 = JSON.parse(String(await once(s3Process.stdout!, "data")));
  const webhook = createServer((_, response) => response.end()).listen(0, "127.0.0.1").unref();
  await once(webhook, "listening");

  const list = page.getByRole("region", { name: "Readiness" });
  const dialog = page.getByRole("dialog");
  const press = async (label: string) => {
    const primary = page.locator("dialog[open] .button-primary:enabled, dialog[open] a.button-primary, main:not(:has(dialog[open])) .button-primary:visible");
    await expect(primary).toHaveText([label], { timeout: 90_000 });
    await primary.click();
  };
  try {
    const password = newPassword();
    addUser(server.dataDir, "ada", "admin", password);
    const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
    await api.run("adopt_cluster", { name: "orders", endpoint: `http://${addressOf(cluster.hosts[0].number)}:2379` });
    const { id } = await api.healthy("orders");
    await open(page, `${server.url}/login`);
    await fillLogin(page, "ada", password);
    await live(page);
    await open(page, `${server.url}/clusters/${id}`);
    await expect(list.getByRole("link", { name: "Report" })).toHaveAttribute("href", `/report?cluster=${id}`);
    await shotsWideAndNarrow(page, "readiness-first");

    await press("Add backup storage");
    const fields = { "Bucket": s3.bucket, "Endpoint": `http://${addressOf(cluster.hosts[0].number)}:${s3.port}`, "Access key ID": s3.key, "Secret access key": s3.secret };
    for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
    for (const label of ["Test and save", "Download identity.txt", "Mark all as saved", "Run restore drill", "Add channel"]) await press(label);
    await dialog.getByLabel("Name", { exact: true }).fill("pager");
    await dialog.getByLabel("URL").fill(`http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`);
    await press("Save");

    await expect(list.locator("[aria-current]")).toContainText("Register the host");
    await list.getByRole("button", { name: "Show all steps" }).click();
    await shotsWideAndNarrow(page, "readiness-all");
    for (const step of ["backups", "restore_test", "alerts"]) await expect(list.locator(`[data-step=${step}]`)).toHaveAttribute("data-status", "done");
    await list.getByRole("button", { name: "Hide details" }).click();
    for (const step of ["patch_release", "compaction", "applications", "tls", "authentication"]) {
      await list.locator(`[data-step=${step}]`).getByRole("button", { name: "Not needed here" }).click();
    }
    await press("Enable…");
    await press("Enable");
    await expect(list.getByRole("heading")).toHaveText("Ready for production");
    await expect(list.getByRole("listitem")).toHaveCount(0);
    await shotsWideAndNarrow(page, "readiness-complete");

    // Advice that the list does not cover keeps its own panel.
    const advice = page.getByRole("region", { name: "Advice" });
    await advice.getByRole("button", { name: "Show advice" }).click();
    await expect(advice).not.toContainText("Known issues");
    await advice.getByRole("listitem").filter({ hasText: "Restore not available" }).getByRole("button", { name: "Dismiss" }).click();
    await advice.getByRole("button", { name: "Show dismissed (1)" }).click();
    await advice.getByRole("button", { name: "Show again" }).click();
    await expect(advice.getByRole("button", { name: "Dismiss", exact: true }).first()).toBeVisible();
  } finally {
    s3Process.stdin!.end();
    webhook.close();
  }
});

test("a bucket at the network address of the console's machine does not count as off that machine @soak", async ({ page, freshConsole: server, cluster }) => {
  const s3Process = spawn(`${TOP}target/debug/s3-server`, [BRIDGE]);
  const s3 = JSON.parse(String(await once(s3Process.stdout!, "data")));
  try {
    const admin = server.addAdmin();
    const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
    await api.run("adopt_cluster", { name: "orders", endpoint: `http://${addressOf(cluster.hosts[0].number)}:2379` });
    const { id } = await api.healthy("orders");
    const place = { kind: "s3", endpoint: `http://${BRIDGE}:${s3.port}`, bucket: s3.bucket, access_key_id: s3.key };
    const { id: vault } = await api.post("/vaults", { name: "beside", place, secret_access_key: s3.secret, encryption: "none" });
    await api.post(`/clusters/${id}/schedules`, { vault, cron: "30 2 * * *", time_zone: "UTC", retention: {}, enabled: true });

    await open(page, `${server.url}/login`);
    await fillLogin(page, admin.name, admin.password);
    await live(page);
    await open(page, `${server.url}/clusters/${id}`);
    const step = page.getByRole("region", { name: "Readiness" }).locator("[data-step=backups]");
    await expect(step).toHaveAttribute("data-status", "unknown");
    await expect(step).toContainText("cannot tell whether it is on another machine");
    await shotsWideAndNarrow(page, "readiness-own-machine");
  } finally {
    s3Process.stdin!.end();
  }
});
