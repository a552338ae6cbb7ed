// The main job, on one cluster with TLS: install it, edit a key, replace a failed member, and take and restore a snapshot.
import type { Page } from "@playwright/test";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { MIRROR, labAsync, onHost } from "../lib/lab.mjs";
import { expect, refusal, test, type LabHost } from "./fixtures";
import { reviewPart } from "./review";
import { expectEditorText, expectOutcome, live, logIn, open, openTab, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

const TLS = "--cacert /etc/etcd/tls/ca.crt --cert /etc/etcd/tls/member.crt --key /etc/etcd/tls/member.key";
const HEALTHY = "Healthy: 3 of 3 voters, can lose 1";

const etcdctl = (host: LabHost, command: string) => onHost(host.number, `etcdctl --endpoints https://${host.address}:2379 ${TLS} ${command}`).trim();
const storedValue = (host: LabHost) => etcdctl(host, "get --print-value-only /app/mode");
const health = (page: Page) => page.locator(".cluster-health");
const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

/** Starts the plan that is on screen. */
async function start(page: Page, action: string, password: string) {
  await expect(reviewPart(page, "Way back")).toBeVisible({ timeout: 60_000 });
  const plan = page.getByRole("region", { name: "Plan", exact: true });
  if (action !== "Install") await expect(page.locator(".cluster-context")).toHaveText(/^demo.*voters/);
  const name = plan.getByLabel("Name", { exact: true });
  if (await name.isVisible()) await name.fill("demo");

  await plan.getByRole("button", { name: action, exact: true }).click();
  await reauthenticateIfAsked(page, page.locator(".run-status"), password);
}

async function finish(page: Page) {
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  await page.getByRole("link", { name: "View cluster" }).click();
  await live(page);
}

test("a cluster is installed, edited, repaired, backed up and restored @smoke", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(600_000);
  // The console asks for the password again once the login is a few minutes old.
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  const { password } = server.logins.admin;
  await logIn(page, server.logins.admin);

  await test.step("install with TLS", async () => {
    await page.getByRole("link", { name: "Install a cluster" }).first().click();
    await page.getByLabel("Cluster name").fill("demo");
    for (const host of wipedHosts) await page.getByRole("checkbox", { name: host.name }).check();
    await page.getByRole("radio", { name: "3.5.16" }).check();
    await page.getByLabel("Download URL").fill(MIRROR);
    await expect(page.getByRole("checkbox", { name: "Use mutual TLS" })).toBeChecked();
    await button(page, "Review the plan").click();

    await start(page, "Install", password);
    await finish(page);
    await expect(health(page)).toHaveText(HEALTHY);
  });

  const overview = page.url();
  const [survivor, , failed] = wipedHosts;

  await test.step("edit a key", async () => {
    etcdctl(survivor, "put /app/mode draft");
    await open(page, `${overview}/keys?key=/app/mode`);
    const detail = page.getByRole("region", { name: "Selected key" });
    const editor = detail.locator("form").getByRole("textbox", { name: "Value", exact: true });

    await button(page, "Edit").click();
    await expectEditorText(editor, "draft");
    await editor.fill("final");
    await button(page, "Save").click();

    await expect(button(page, "Edit")).toBeVisible();
    expect(storedValue(survivor)).toBe("final");
  });

  await test.step("watch a member fail, and remove it", async () => {
    await openTab(page, "Overview");
    await expect(health(page)).toHaveText(HEALTHY);
    const pending = page.getByText(`Cleanup pending: when ${failed.name} is reachable`);

    await labAsync(["kill", failed.number]);
    try {
      await expect(health(page)).toHaveText("At risk: 2 of 3 voters, one more failure stops writes");
      await page.getByRole("row", { name: failed.name }).getByRole("button", { name: "Remove" }).click();
      await start(page, "Remove", password);
      await finish(page);
      await expect(health(page)).toContainText("2 of 2 voters");

      await open(page, `/hosts/${hosts[2].id}`);
      await page.getByRole("link", { name: "Retry now" }).click();
      await expect(page.getByRole("heading", { level: 1, name: /Finish/ })).toBeVisible();
      await expect(page.locator("[aria-busy=true]")).toHaveCount(0, { timeout: 60_000 });
      await shotsWideAndNarrow(page, "finish-removal");

      await open(page, overview);
      await expect(pending).toBeVisible();
    } finally {
      await labAsync(["start", failed.number]);
    }

    await expect(pending).toHaveCount(0, { timeout: 120_000 });
  });

  await test.step("add a member on the repaired host", async () => {
    await open(page, overview);
    await page.getByRole("group", { name: "Available hosts" }).getByRole("link", { name: `Add ${failed.name}` }).click();
    await start(page, "Add", password);
    await finish(page);

    await expect(health(page)).toHaveText(HEALTHY);
    expect(storedValue(failed)).toBe("final");
  });

  const snapshotRow = page.getByRole("region", { name: "Snapshots", exact: true }).getByRole("row", { name: /Verified.*manual/ });

  await test.step("take and download a snapshot", async () => {
    await openTab(page, "Backups");
    await button(page, "Take snapshot").click();
    await expect(snapshotRow).toBeVisible({ timeout: 60_000 });

    const download = page.waitForEvent("download");
    await snapshotRow.getByRole("button", { name: "Download" }).click();
    const file = readFileSync(await (await download).path());

    const all = await server.api.list(`/snapshots?cluster=${overview.split("/").at(-1)}&state=good`);
    const snapshot = all.find(({ origin }: { origin: { from: string } }) => origin.from === "asked");
    expect(createHash("sha256").update(file).digest("hex")).toBe(snapshot.sha256);
  });

  await test.step("restore the snapshot", async () => {
    etcdctl(survivor, "del /app/mode");
    await snapshotRow.getByRole("button", { name: "Restore…" }).click();
    await button(page, "Review the plan").click();
    await start(page, "Restore", password);

    await expectOutcome(page.getByText("Clients are shut out"), 180_000);
    await button(page, "Open to clients").click();
    await page.getByRole("dialog").getByRole("button", { name: "Open to clients" }).click();
    await finish(page);

    await expect(health(page)).toHaveText(HEALTHY);
    expect(wipedHosts.map(storedValue)).toEqual(["final", "final", "final"]);
  });
});
