// Performs docs/tutorial.md on a new demo, and saves the manual's screenshots. Started by `make screenshots`.
import { expect, test, type Locator, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { expectOutcome, live, logIn, reauthenticateIfAsked } from "../tests/steps";

const TUTORIAL = readFileSync(`${TOP}docs/tutorial.md`, "utf8");
const HEALTHY = "Healthy: 3 of 3 voters, can lose 1";

/** Returns `text`, which the tutorial must have in bold, so that a label cannot change only in this script. */
function label(text: string): string {
  expect(TUTORIAL, "docs/tutorial.md").toContain(`**${text}**`);
  return text;
}

/** Runs the first code block of a section of the tutorial. */
function runCommands(section: string): void {
  const block = TUTORIAL.split(`\n## ${section}\n`)[1].split("```sh\n")[1].split("```")[0];
  // Unlike plain sudo, this works for root without sudo, and with another LAB_DIR.
  const script = block.replace(/^sudo /gm, () => 'as_root env LAB_DIR="$LAB_DIR" ');
  execFileSync("bash", ["-ec", `. end2end/setup/lib.sh\n${script}`], { cwd: TOP });
}

const link = (within: Page | Locator, text: string): Locator => within.getByRole("link", { name: label(text), exact: true }).first();
const button = (within: Page | Locator, text: string): Locator => within.getByRole("button", { name: label(text), exact: true });

/** Saves one element, or the top of the page. */
async function screenshot(page: Page, name: string, element?: Locator): Promise<void> {
  await page.mouse.move(0, 0);
  await page.evaluate(() => window.scrollTo(0, 0));
  await (element ?? page).screenshot({ path: `${TOP}docs/images/${name}.png`, animations: "disabled" });
}

test("the tutorial works as written", async ({ page }) => {
  const login: { name: string; password: string } = JSON.parse(readFileSync(`${TOP}target/demo/login.json`, "utf8"));
  const mainMenu = page.getByRole("navigation", { name: "Main", exact: true });
  const tabs = page.getByRole("navigation", { name: "Cluster", exact: true });
  const health = page.locator(".cluster-health");
  const start = async (text: string) => {
    await button(page, text).click();
    await reauthenticateIfAsked(page, page.locator(".run-status"), login.password);
  };
  const waitAndViewCluster = async () => {
    await expectOutcome(page.getByText(label("Done and verified")), 120_000);
    await link(page, "View cluster").click();
    await expect(health).toHaveText(label(HEALTHY));
  };

  await test.step("Start the demo", async () => {
    await logIn(page, login);
    await live(page);
    await link(mainMenu, "Hosts").click();
    await expect(page.getByRole("row", { name: "lab7" })).toBeVisible();
    await screenshot(page, "hosts");
  });

  await test.step("Install a cluster", async () => {
    await link(mainMenu, "Clusters").click();
    await link(page, "Install a cluster").click();
    await page.getByLabel(label("Cluster name")).fill("billing");
    for (const name of ["lab4", "lab5", "lab6"]) await page.getByRole("checkbox", { name }).check();
    await expect(page.getByRole("radio", { name: "3.5.37" })).toBeChecked();
    await button(page, "Review the plan").click();
    await expect(button(page, "Install")).toBeEnabled();
    await screenshot(page, "plan");
    await start("Install");
    await waitAndViewCluster();
  });

  await test.step("Break a member and follow the finding", async () => {
    runCommands("Break a member");
    const finding = page.getByRole("region", { name: "Findings" }).getByRole("listitem").filter({ hasText: label("Member down") });
    await expect(finding).toContainText("lab5 cannot start: /var/lib/etcd/member is owned by root");
    await expect(page.getByRole("region", { name: "Cluster map" })).toContainText("Down");
    await screenshot(page, "finding");
    await link(finding, "Repair…").click();
    await start("Repair");
    await waitAndViewCluster();
  });

  await test.step("Reboot the hosts", async () => {
    await link(tabs, "Maintenance").click();
    await link(page.getByRole("main"), "Reboot hosts").click();
    await start("Reboot");
    await waitAndViewCluster();
  });

  await test.step("Undo an accident", async () => {
    await link(mainMenu, "Clusters").click();
    await page.getByRole("link", { name: "demo", exact: true }).first().click();
    await expect(page.getByRole("heading", { level: 1, name: "demo" })).toBeVisible();
    await link(tabs, "Backups").click();
    const recording = page.getByRole("region", { name: label("Continuous backup"), exact: true });
    await expect(recording.getByText(`${label("Recording")} ·`)).toBeVisible();

    runCommands("Undo an accident");
    await recording.getByRole("slider").getByTitle(/, [1-9]\d* deletes$/).last().click();
    const changes = page.getByRole("region", { name: label("Recorded changes") });
    await button(changes.getByRole("row", { name: "/config/" }), "Show keys").click();
    await expect(changes.getByText("changed 6 keys under /config/: 0 puts, 6 deletes")).toBeVisible();
    await screenshot(page, "changes", changes);
    await link(changes, "Restore deleted keys").click();
    await expect(page.getByRole("region", { name: "Outcome", exact: true })).toContainText(label("6 to recreate"));
    await start("Undo changes");
    await expectOutcome(link(page, "View keys"), 120_000);
    await link(page, "View keys").click();

    const tree = page.getByRole("tree", { name: "Keys" });
    for (const key of ["/config/", "/config/billing/", "/config/billing/database"]) await tree.getByTitle(key, { exact: true }).click();
    await expect(page.getByRole("region", { name: "Selected key" }).getByLabel("Value", { exact: true })).toContainText("db1.example.net");
    await screenshot(page, "keys");
  });

  await test.step("Find a noisy client", async () => {
    runCommands("Find a noisy client");
    await link(tabs, "Metrics").click();
    await link(page, "Activity").click();
    const finding = page.locator(".banner-row").filter({ hasText: label("Expensive requests") });
    await expect(finding).toContainText("10.77.0.13", { timeout: 90_000 });
    await expect(page.getByRole("table", { name: label("Clients") }).getByRole("row").nth(1)).toContainText("10.77.0.13");
    await screenshot(page, "activity");
    runCommands("Stop the client");
    await expect(finding).toHaveCount(0, { timeout: 60_000 });
  });

  // Last, so that the charts have samples.
  await test.step("Save the overview for the README", async () => {
    await tabs.getByRole("link", { name: "Overview" }).click();
    await expect(page.getByRole("region", { name: "Members", exact: true })).toContainText("lab3");
    await expect(health).toHaveText(HEALTHY);
    await expect(page.getByText("Links read")).toBeVisible();
    await screenshot(page, "overview");
  });
});
