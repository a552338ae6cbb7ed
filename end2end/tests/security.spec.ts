// The Security tab: certificates, a client certificate, etcd users and roles, and authentication.
import { spawnSync } from "node:child_process";
import { etcdBinaries } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticate, shotsWideAndNarrow } from "./steps";

test("a client works with the Connect panel's certificate and configuration once authentication is enabled", async ({ page, console: server, wipedHosts, expectedTrouble }, info) => {
  // The password is asked for again, and an invalid CA is refused.
  expectedTrouble.push(...refusal(403, "/rpc/put_etcd_role"), ...refusal(422, "/rpc/import_cluster_ca"));
  const hosts = await server.api.addLabHosts([wipedHosts[0].number]);
  await server.api.install("secure", hosts, { scheme: "https" });
  const { id } = await server.api.healthy("secure", 1);
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/clusters/${id}`);
  await page.getByRole("link", { name: "Security", exact: true }).click();
  const panel = (name: string) => page.getByRole("region", { name, exact: true });
  const dialog = (name: string) => page.getByRole("dialog", { name });
  await expect(panel("Certificates").getByRole("row", { name: "All members" })).toContainText("Valid", { timeout: 30_000 });

  await page.getByRole("button", { name: "Add role…" }).click();
  await dialog("Add a role").getByLabel("Name").fill("app");
  await dialog("Add a role").getByLabel("Prefix", { exact: true }).fill("/app/");
  await shotsWideAndNarrow(page, "security-role");
  await dialog("Add a role").getByRole("button", { name: "Save" }).click();
  await reauthenticate(page, server.logins.admin.password);
  await expect(panel("Roles")).toContainText("readwrite on prefix /app/");
  await page.getByRole("button", { name: "Add user…" }).click();
  await dialog("Add a user").getByLabel("Name").fill("orders");
  await dialog("Add a user").getByLabel("app", { exact: true }).check();
  await dialog("Add a user").getByRole("button", { name: "Save" }).click();
  await expect(panel("Users").getByRole("row", { name: "orders" })).toContainText("app");

  await page.getByRole("button", { name: "Import CA…" }).click();
  await dialog("Import a CA").getByLabel("CA certificate").fill("not a certificate");
  await dialog("Import a CA").getByRole("button", { name: "Import" }).click();
  await expect(dialog("Import a CA").getByLabel("CA certificate")).toHaveAttribute("aria-invalid", "true");
  await dialog("Import a CA").getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Disable automatic renewal" }).click();
  await expect(page.getByRole("button", { name: "Enable automatic renewal" })).toBeVisible();

  await page.getByRole("link", { name: "Enable authentication…" }).click();
  await expect(page.getByRole("heading", { level: 2, name: "secure: enable authentication" })).toBeVisible({ timeout: 30_000 });
  await page.locator("input[name=confirm]").fill("secure");
  await shotsWideAndNarrow(page, "security-plan");
  await page.getByRole("button", { name: "Apply", exact: true }).click();
  await expectOutcome(page.getByText("Done and verified"), 60_000);

  await open(page, `/clusters/${id}/security`);
  await expect(panel("Users").getByRole("row", { name: "quorate (console)" }).getByRole("button")).toHaveText(["Edit…"]);
  await page.getByRole("link", { name: "Connect", exact: true }).click();
  const directory = info.outputPath("it's here");
  await page.getByLabel("etcd user", { exact: true }).fill("orders");
  await page.getByLabel("Certificate name").fill("orders-1");
  await page.getByRole("button", { name: "Issue certificate" }).click();
  await expect(panel("Connect")).toContainText("It authenticates as orders");
  await shotsWideAndNarrow(page, "security");
  for (const file of ["ca.crt", "client.crt", "client.key"]) {
    const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: `Download ${file}` }).click()]);
    await download.saveAs(`${directory}/${file}`);
  }
  await page.getByLabel("Certificate directory").fill(directory);
  const configuration = panel("Connect").locator(".copy-box code");
  await expect(configuration).toContainText("here/client.key");
  const script = await configuration.textContent();
  const put = (key: string) => spawnSync("sh", ["-c", `${script}\n"$0" put ${key} x`, `${etcdBinaries()}/etcdctl`], { encoding: "utf8" });
  expect(put("/app/a")).toMatchObject({ stdout: "OK\n" });
  expect(put("/other").stderr).toContain("permission denied");
});
