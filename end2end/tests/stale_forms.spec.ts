// A form that was opened before somebody else's change saves nothing, and keeps what was typed.
import type { Page } from "@playwright/test";
import { Api, createToken } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test, type TestConsole } from "./fixtures";
import { fillLogin, live, open } from "./steps";

/** Logs the page in as an admin, and returns the API through which the other changes are made. */
async function logInAsAdmin(page: Page, server: TestConsole) {
  const { name, password } = server.addAdmin();
  await open(page, `${server.url}/login`);
  await fillLogin(page, name, password);
  await live(page);
  return new Api(server.url, createToken(server.dataDir, name, "admin"));
}

test("a stale Security page overwrites no etcd role or user", async ({ page, freshConsole: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(409, "/rpc/put_etcd_role"), ...refusal(409, "/rpc/put_etcd_user"));
  const api = await logInAsAdmin(page, server);
  const etcd = await startEtcd();
  await api.run("adopt_cluster", { name: "stale", endpoint: etcd.client });
  const cluster = `/clusters/${(await api.healthy("stale", 1)).id}`;
  const grant = (...keys: string[]) =>
    api.call("PUT", `${cluster}/etcd-roles/app`, { permissions: keys.map((key) => ({ key, access: "read" })) });
  const granted = async () => (await api.get(`${cluster}/etcd-roles/app`)).permissions.map(({ key }: { key: string }) => key);
  const dialog = page.getByRole("dialog");
  const editRole = async () => {
    await page.getByRole("region", { name: "Roles", exact: true }).getByRole("button", { name: "Edit…" }).click();
    await dialog.getByLabel("Prefix", { exact: true }).first().fill("/billing/");
    await dialog.getByRole("button", { name: "Save" }).click();
  };

  try {
    await grant("/app/");
    await open(page, `${server.url}${cluster}/security`);
    await expect(page.getByText("read on prefix /app/")).toBeVisible();
    await grant("/app/", "/orders/");
    await api.call("PUT", `${cluster}/etcd-users/svc`, { roles: ["app"] });

    await editRole();
    await expect(dialog.getByText("This role was changed after you opened the form")).toBeVisible();
    await expect(dialog.getByLabel("Prefix", { exact: true })).toHaveValue("/billing/");
    expect(await granted()).toEqual(["/app/", "/orders/"]);
    await dialog.getByRole("button", { name: "Cancel" }).click();

    await page.getByRole("button", { name: "Add user…" }).click();
    await dialog.getByLabel("Name").fill("svc");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog.getByText("This user exists")).toBeVisible();
    expect(await api.get(`${cluster}/etcd-users/svc`)).toEqual({ roles: ["app"] });

    await open(page, `${server.url}${cluster}/security`);
    await editRole();
    await expect(dialog).toHaveCount(0);
    expect(await granted()).toEqual(["/billing/", "/orders/"]);
  } finally {
    await etcd.stop();
  }
});

test("a live update does not replace the input of a form", async ({ page, freshConsole: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(409, "/rpc/set_console_schedule"));
  const api = await logInAsAdmin(page, server);
  const path = "/console/backups/schedule";
  const [vault] = await api.get("/vaults");
  await api.call("PUT", path, { vault: vault.id, cron: "0 2 * * *", time_zone: "UTC", keep: 5, enabled: false });
  await open(page, `${server.url}/settings/backups`);
  await live(page);
  const form = page.getByRole("region", { name: "Schedule", exact: true });

  await api.call("PUT", path, { keep: 6 });
  await expect(form.getByLabel("Backups to keep")).toHaveValue("6");
  await form.getByLabel("Backups to keep").fill("7");
  await form.getByRole("button", { name: "Save" }).click();
  await expect(page.getByText("The schedule was saved")).toBeVisible();

  await form.getByLabel("Backups to keep").fill("8");
  await api.call("PUT", path, { enabled: true });
  await expect(page.getByText(/^Last console backup /)).toBeVisible();
  await form.getByRole("button", { name: "Save" }).click();
  await expect(form.getByText("This schedule was changed after you opened the form")).toBeVisible();
  await expect(form.getByLabel("Backups to keep")).toHaveValue("8");
  expect(await api.get(path)).toMatchObject({ keep: 7, enabled: true });
});
