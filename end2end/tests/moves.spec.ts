// A member moves to another host, and its data to another disk, from the Maintenance tab.
import type { Page } from "@playwright/test";
import { MIRROR, addressOf, onHost } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import { reviewPart } from "./review";
import { expectOutcome, live, logIn, open, shotsWideAndNarrow } from "./steps";

async function reviewAndStart(page: Page, name: string, acceptance?: string) {
  await shotsWideAndNarrow(page, name);
  await page.getByRole("button", { name: "Review the plan" }).click();
  if (acceptance) await page.getByRole("button", { name: acceptance }).click({ timeout: 60_000 });
  await expect(reviewPart(page, "Way back")).toBeVisible({ timeout: 60_000 });
  await shotsWideAndNarrow(page, `${name}-plan`);
  await page.getByLabel("Name", { exact: true }).fill("demo");
  await page.getByRole("button", { name: "Move", exact: true }).click();
}

test("a member moves to another host, and then its data to another disk @soak", async ({ page, console: server, wipedHosts }) => {
  test.setTimeout(600_000);
  const [old, next] = wipedHosts;
  const hosts = await server.api.addLabHosts([old.number, next.number]);
  await server.api.install("demo", hosts.slice(0, 1));
  const { id } = await server.api.healthy("demo", 1);
  await logIn(page, server.logins.admin);

  await open(page, `/clusters/${id}/maintenance`);
  await page.getByRole("link", { name: "Move to other hosts…" }).click();
  await page.getByRole("region", { name: "Hosts" }).getByRole("checkbox", { name: next.name }).check();
  await page.getByLabel("Download URL").fill(MIRROR);
  await reviewAndStart(page, "move");

  const endpoints = page.getByRole("region", { name: "Endpoints" });
  await expectOutcome(endpoints.getByText(`http://${addressOf(next.number)}:2379 Works`), 180_000);
  await expect(endpoints).toContainText("No client is connected");
  await shotsWideAndNarrow(page, "move-waiting");
  await page.getByRole("button", { name: "Finish the move" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Finish the move" }).click();
  await expectOutcome(page.getByText("Done and verified"), 120_000);

  onHost(next.number, "mkdir -p /srv/disk /mnt/etcd && mount --bind /srv/disk /mnt/etcd");
  await open(page, `/clusters/${id}/maintenance`);
  await page.getByRole("link", { name: "Move the data…" }).click();
  await page.getByLabel("New data directory").fill(" /mnt/etcd/data/");
  const member = page.getByRole("region", { name: "Members" }).getByRole("checkbox");
  await member.uncheck();
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("Select at least one member")).toBeVisible();
  await member.check();
  await reviewAndStart(page, "move-data", "Accept a disk without a mount entry");
  await expectOutcome(page.getByText("Done and verified"), 120_000);

  await page.getByRole("link", { name: "View cluster" }).click();
  await live(page);
  await expect(page.locator(".cluster-health")).toHaveText("Healthy: 1 of 1 voters, can lose 0");
  expect(onHost(next.number, "ls /srv/disk/data/member").split(/\s+/)).toEqual(["snap", "wal", ""]);
});

test("a renewal's plan follows the names in its form @soak", async ({ page, console: server, wipedHosts }) => {
  const hosts = await server.api.addLabHosts([wipedHosts[0].number]);
  await server.api.install("demo", hosts, { scheme: "https" });
  const { id } = await server.api.healthy("demo", 1);
  await logIn(page, server.logins.admin);

  await open(page, `/clusters/${id}/change/renew_certificates/all`);
  await expect(reviewPart(page, "Way back")).toBeVisible({ timeout: 60_000 });
  await page.getByLabel("Names to add").fill("late.example");
  await page.getByLabel("Names to add").blur();
  await expect(page.getByRole("main")).toContainText("late.example", { timeout: 60_000 });
  await shotsWideAndNarrow(page, "renew-names");
});
