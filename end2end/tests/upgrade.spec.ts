// The upgrade wizard and the settings editor.
import { MIRROR, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticate, shotsWideAndNarrow, openTab } from "./steps";

test("an upgrade to 3.7 is planned through the intermediate releases", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}`);
  await openTab(page, "Maintenance");
  await page.getByRole("link", { name: "Upgrade etcd…" }).click();
  await expect(page.getByText("demo runs etcd 3.5.16.")).toBeVisible();
  const target = page.getByLabel("Target version");
  await expect(target).toHaveValue("3.5.37");
  await target.selectOption("other");
  await page.getByLabel("Other version").fill("3.7");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("Invalid version “3.7”")).toBeVisible();

  await target.selectOption("3.7.5");
  await page.getByLabel("Download URL").fill(MIRROR);
  await shotsWideAndNarrow(page, "upgrade-form");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("button", { name: "Upgrade", exact: true })).toBeVisible({ timeout: 30_000 });
  for (const version of ["3.5.37", "3.6.18", "3.7.5"]) await expect(page.getByRole("main")).toContainText(version);
  await shotsWideAndNarrow(page, "upgrade-plan");
});

test("a setting is changed, and survives an upgrade and a downgrade @soak", async ({ page, console: server, cluster, expectedTrouble }) => {
  test.setTimeout(400_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(422, "/rpc/plan"));
  // The next test needs a new cluster.
  server.standing = undefined;
  const review = () => page.getByRole("button", { name: "Review the plan" }).click();
  const start = (name: string) => page.getByRole("button", { name, exact: true }).click();
  const done = () => expectOutcome(page.getByText("Done and verified"), 120_000);
  const file = () => onHost(cluster.hosts[0].number, "cat /etc/etcd/etcd.conf");
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);

  await open(page, `/clusters/${cluster.id}/settings`);
  await page.getByLabel("Other settings").fill("feature-gates=InitialCorruptCheck=true");
  await review();
  await expect(page.getByText("feature-gates requires etcd 3.6.0 or later")).toBeVisible();
  await page.getByText("Settings of etcd 3.5.16").click();
  await shotsWideAndNarrow(page, "settings-other");
  await page.getByLabel("Other settings").fill("experimental-initial-corrupt-check=true");
  await review();
  await start("Change");
  await reauthenticate(page, server.logins.admin.password);
  await done();

  for (const [path, button, version, setting] of [
    ["upgrade", "Upgrade", "3.6.18", "InitialCorruptCheck=true"],
    ["downgrade", "Downgrade", "3.5.37", "experimental-initial-corrupt-check: true"],
  ]) {
    await open(page, `/clusters/${cluster.id}/${path}`);
    await page.getByLabel("Target version").selectOption(version);
    await page.getByLabel("Download URL").fill(MIRROR);
    await review();
    await start(button);
    await done();
    expect(onHost(cluster.hosts[0].number, "etcd --version")).toContain(version);
    expect(file()).toContain(setting);
  }
});
