// A restored console asks whether the old one is gone, and which tokens are still valid.
import { addUser, cli, createToken, newPassword } from "../lib/console.mjs";
import { expect, test } from "./fixtures";
import { fillLogin, live, open, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

test("an admin confirms that the old console is gone, and a suspended token @soak", async ({ page, freshConsole: server }) => {
  const password: string = newPassword();
  const backup = test.info().outputPath("backup.db");
  await server.stop();
  addUser(server.dataDir, "anna", "admin", password);
  const headers = { authorization: `Bearer ${createToken(server.dataDir, "deploy", "viewer")}` };
  cli(["backup", "--data-dir", server.dataDir, "--to", backup]);
  cli(["restore", "--data-dir", server.dataDir, "--from", backup, "--replace"]);
  await server.start();

  await open(page, `${server.url}/login`);
  await fillLogin(page, "anna", password);
  await live(page);
  await open(page, `${server.url}/settings/backups`);
  const warning = page.getByText("The old console may still be running");
  await expect(warning).toBeVisible();
  await shotsWideAndNarrow(page, "console-restored");

  await page.getByRole("button", { name: "Confirm that it is gone" }).click();
  await expect(warning).toHaveCount(0);

  const status = async () => (await fetch(`${server.url}/api/v1/clusters`, { headers })).status;
  expect(await status()).toBe(401);
  await open(page, `${server.url}/settings/tokens`);
  const row = page.getByRole("row", { name: "deploy" });
  await expect(row).toContainText("suspended");
  await row.getByRole("button", { name: "Confirm…" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Confirm", exact: true }).click();
  await reauthenticateIfAsked(page, page.getByText("Token confirmed"), password);
  await expect(row).not.toContainText("suspended");
  expect(await status()).toBe(200);
});
