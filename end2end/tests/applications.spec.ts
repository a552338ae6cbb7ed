// Add application: the presets, the download, and its replacement on the Security tab.
import { execFileSync } from "node:child_process";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

const base64 = (text: string) => Buffer.from(text).toString("base64");

test("the primary buttons add an application for Patroni and for each folder", async ({ page, console: server, expectedTrouble }, info) => {
  // A name that is taken is refused, and so is a folder without a type of client.
  expectedTrouble.push(...refusal(422, "/rpc/add_application"));
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let cluster: string | undefined;
  const panel = (name: string) => page.getByRole("region", { name, exact: true });
  const download = async (region: string, name: string, file: string) => {
    const primary = panel(region).locator(".button-primary");
    await expect(primary).toHaveText(`Download ${name}.tar.gz`);
    const [saved] = await Promise.all([page.waitForEvent("download"), primary.click()]);
    const path = info.outputPath(saved.suggestedFilename());
    await saved.saveAs(path);
    return execFileSync("tar", ["-xzOf", path, `${name}/${file}`], { encoding: "utf8" });
  };
  try {
    for (const key of ["/billing/rate", "/service/pg/config", "/service/pg/initialize"]) {
      const response = await fetch(`${etcd.client}/v3/kv/put`, { method: "POST", body: JSON.stringify({ key: base64(key), value: base64("{}") }) });
      expect(response.ok, key).toBe(true);
    }
    await server.api.run("adopt_cluster", { name: "shared", endpoint: etcd.client });
    ({ id: cluster } = await server.api.healthy("shared", 1));
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster}/security`);
    await panel("Applications").getByRole("link", { name: "Add application" }).click();

    const form = panel("Add application");
    await expect(form.getByLabel("Name")).toHaveValue("patroni-pg");
    await expect(form.getByLabel("Key prefixes")).toHaveValue("/service/pg/");
    await shotsWideAndNarrow(page, "application-form");
    await form.locator(".button-primary").click();
    await expect(panel("Application added")).toContainText("waits at Close plain HTTP");
    await shotsWideAndNarrow(page, "application-added");
    expect(await download("Application added", "patroni-pg", "patroni.yml")).toContain("protocol: https");

    await expect(panel("Application added").locator(".button-primary")).toHaveText("Add next application");
    await panel("Application added").locator(".button-primary").click();
    await expect(form.getByLabel("Name")).toHaveValue("billing");
    await form.getByLabel("Name").fill("patroni-pg");
    await form.locator(".button-primary").click();
    await expect(form).toContainText("The etcd user patroni-pg already exists");
    await form.getByLabel("Name").fill("billing");
    await form.getByLabel("Key prefixes").fill(" /billing/ \n\n");
    await form.getByLabel("Use TLS").uncheck();
    await form.locator(".button-primary").click();
    await expect(form).toContainText("Choose the type of client");
    await form.getByLabel("Client", { exact: true }).selectOption("etcdctl or gRPC library");
    await form.locator(".button-primary").click();
    const first = await download("Application added", "billing", "etcdctl.env");
    expect(first).toContain(`ETCDCTL_ENDPOINTS=${etcd.client}`);
    await expect(panel("Application added").locator(".button-primary")).toHaveText("Back to overview");

    await open(page, `/clusters/${cluster}/security`);
    await expect(panel("Roles").getByRole("cell", { name: "readwrite on prefix /billing/", exact: true })).toBeVisible();
    await panel("Applications").getByRole("row", { name: "patroni-pg" }).getByRole("button", { name: "New certificate…" }).click();
    await page.getByRole("button", { name: "Issue certificate" }).click();
    await expect(panel("Applications")).toContainText("It has no Common Name");
    await expect(panel("Applications").getByRole("link", { name: "Download client.key" })).toBeVisible();
    await panel("Applications").getByRole("row", { name: "billing" }).getByRole("button", { name: "New download…" }).click();
    await page.getByRole("button", { name: "Create download" }).click();
    const second = await download("New download", "billing", "etcdctl.env");
    expect(second).toContain(`ETCDCTL_ENDPOINTS=${etcd.client}`);
    expect(second).not.toBe(first);
    await shotsWideAndNarrow(page, "applications");
    await expect(panel("Applications")).toContainText("Old credentials still work: billing");
    await panel("Applications").getByRole("button", { name: "End old credentials…" }).click();
    await page.getByRole("button", { name: "End credentials" }).click();
    await expect(panel("Applications")).not.toContainText("Old credentials still work");
  } finally {
    // The page must not ask for a cluster that is gone.
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}?accept=ca_key,root_login`);
    await etcd.stop();
  }
});

test("removing a cluster without a snapshot needs the accepted loss of its CA key", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let cluster: string | undefined;
  try {
    await server.api.run("adopt_cluster", { name: "unsaved", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("unsaved", 1));
    // The first application creates the CA.
    await server.api.post(`/clusters/${cluster}/applications`, { name: "app", prefixes: ["/app/"], client: "grpc" });
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster}/maintenance`);
    await page.getByRole("button", { name: "Remove from console…" }).click();

    const dialog = page.locator("dialog[open]");
    const remove = dialog.getByRole("button", { name: "Remove from console", exact: true });
    await expect(dialog).toContainText("The CA key is deleted");
    await dialog.getByLabel("Name", { exact: true }).fill("unsaved");
    await expect(remove).toBeDisabled();
    await dialog.getByRole("checkbox", { name: "Accept the loss of the CA key" }).check();
    await shotsWideAndNarrow(page, "remove-cluster-ca-key");
    await remove.click();
    await expect(page.getByText("Cluster removed from the console")).toBeVisible();
    cluster = undefined;
  } finally {
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}?accept=ca_key`);
    await etcd.stop();
  }
});
