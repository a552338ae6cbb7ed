// The form of backup storage changes only what was edited, and nothing that its user has not seen.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { Api, createToken } from "../lib/console.mjs";
import { expect, refusal, test } from "./fixtures";
import { fillLogin, live, open } from "./steps";

test("a stale storage form does not turn encryption off, and a current one keeps the other settings", async ({ page, freshConsole: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(409, "/rpc/edit_vault"));
  const { name, password } = server.addAdmin();
  const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
  const directory = mkdtempSync(`${tmpdir()}/quorate-vault-`);
  const { id } = await api.post("/vaults", { name: "nfs", place: { kind: "local", directory }, budget: "5000000001", encryption: "none" });
  await open(page, `${server.url}/login`);
  await fillLogin(page, name, password);
  await live(page);

  const dialog = page.getByRole("dialog", { name: "Edit nfs" });
  const openForm = async () => {
    await open(page, `${server.url}/backups`);
    await page.getByRole("row", { name: /^nfs / }).getByRole("button", { name: "Edit…" }).click();
    await dialog.getByLabel("Name", { exact: true }).fill("renamed");
  };
  const save = () => dialog.getByRole("button", { name: "Test and save" }).click();

  await openForm();
  const { recipient } = await api.call("PUT", `/vaults/${id}`, { encryption: "generate" });
  await save();
  await expect(dialog.getByText("This backup storage was changed after you opened the form")).toBeVisible();
  await expect(dialog.getByLabel("Name", { exact: true })).toHaveValue("renamed");

  await openForm();
  await api.call("PUT", "/console/default-vault", { vault: id });
  await save();
  await page.getByRole("button", { name: "Save later" }).click();
  expect(await api.get(`/vaults/${id}`)).toMatchObject({ name: "renamed", recipient, has_identity: true, budget: "5000000001", is_default: true });
  rmSync(directory, { recursive: true, force: true });
});
