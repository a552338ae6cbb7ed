// A new admin follows the primary buttons from the setup link to a backed-up cluster, and invites a colleague.
import { existsSync, readFileSync } from "node:fs";
import { Api, createToken, until } from "../lib/console.mjs";
import { authorize } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { PASSWORD } from "./people";
import { consoleKey, expectOutcome, hydrated, open, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

test("the first run needs only primary buttons @soak", async ({ page, freshConsole: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(600_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const primary = page.locator(".button-primary:visible");
  const press = async (label: string) => {
    await expect(primary).toHaveText([label], { timeout: 60_000 });
    await shotsWideAndNarrow(page, `first-run-${label.toLowerCase().replaceAll(" ", "-")}`);
    await primary.click();
  };

  const file = `${server.dataDir}/setup-code`;
  await open(page, await until("the setup link", 10, () => existsSync(file) && readFileSync(file, "utf8").trim()));
  await page.getByLabel("Name").fill("anna");
  await page.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await press("Create the first admin");

  await expect(page).toHaveURL(/\/hosts\/add/);
  await hydrated(page);
  authorize(wipedHosts.map((host) => host.number), await consoleKey(page));
  await page.getByLabel("Hosts", { exact: true }).fill(wipedHosts.map((host) => `${host.target} ${host.name}`).join("\n"));
  await press("Add 3 hosts");

  await expect(primary).toHaveText(wipedHosts.map((host) => `Trust ${host.name}`));
  await primary.first().click();
  await expect(primary).toHaveCount(2);
  await primary.first().dispatchEvent("click", { detail: 2 });
  for (const host of wipedHosts.slice(1).reverse()) await primary.filter({ hasText: host.name }).click();
  await expect(page.getByText("3 hosts without a cluster")).toBeVisible({ timeout: 60_000 });
  await press("Install a cluster");

  await page.getByLabel("Cluster name").fill("first");
  for (const host of wipedHosts) await page.getByRole("checkbox", { name: host.name }).check();
  await press("Review the plan");
  await press("Install");
  await reauthenticateIfAsked(page, page.locator(".run-status"), PASSWORD);
  await expectOutcome(page.getByText("Done and verified"), 180_000);
  await press("View cluster");

  await expect(primary).toHaveText(["Add backup storage"]);
  await page.getByRole("link", { name: "Invite a colleague" }).click();
  const form = page.getByRole("region", { name: "Invite a user" });
  await form.getByLabel("Name").fill("bruno");
  await form.getByLabel("Role").selectOption("operator");
  await press("Invite");
  await expect(page.getByText("Send this link to bruno (operator).")).toBeVisible();
  const link = await page.getByRole("dialog").locator("code").innerText();

  const api = new Api(server.url, createToken(server.dataDir, "anna", "admin"));
  await until("the first daily and base snapshots", 60, async () => (await api.list("/snapshots?state=good")).length === 2);
  await open(page, server.url);
  await expect(page.getByRole("region", { name: "Setup checklist" }).getByText("Done", { exact: true })).toHaveCount(4);
  await shotsWideAndNarrow(page, "first-run-checklist");

  await open(page, link);
  await expect(page.getByText("You will log in as bruno, with the operator role.")).toBeVisible();
});
