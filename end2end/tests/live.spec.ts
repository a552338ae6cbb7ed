// Journey: a leader's power is cut; the overview shows the new leader, who is silent since when, and who is back, without a reload.
import { expect, test, type Cluster } from "./fixtures";
import { labAsync } from "../lib/lab.mjs";
import { expectSameDocument, figure, live, logIn, markDocument, open, shotsWideAndNarrow, takeSnapshot } from "./steps";
import type { Page } from "@playwright/test";

const facts = (page: Page) => page.locator(".cluster-facts");
const health = (page: Page) => page.locator(".cluster-health");

/** The host of the member that leads, as the page shows it. */
async function leaderHost(page: Page, cluster: Cluster) {
  await expect(facts(page)).toHaveText(/^leader lab\d/);
  const name = (await facts(page).innerText()).match(/^leader (lab\d)/)![1];
  return cluster.hosts.find((host) => host.name === name)!;
}

test("a leader without power: new leader, silent member, member back", async ({ page, context, console: server, cluster }) => {
  await logIn(page, server.logins.viewer);
  await page.getByRole("table", { name: "Clusters" }).getByRole("link", { name: cluster.name }).click();
  await live(page);
  await markDocument(page);
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1");
  const timeline = page.getByRole("list", { name: "Events, newest first" });
  const map = page.getByRole("region", { name: "Cluster map" });
  const links = map.getByRole("list", { name: "Peer links" }).getByRole("listitem");
  await expect(links).toHaveText([/ Up/, / Up/, / Up/], { timeout: 20_000 });
  await expect(figure(page, "Database size")).toContainText(/% of the \d GiB quota/);
  const tabs = { "Database size": "maintenance", "Request rate": "metrics", "WAL fsync p99": "metrics", "Last backup": "backups", "Next certificate expiry": "security" };
  for (const [label, tab] of Object.entries(tabs)) await expect(figure(page, label)).toHaveAttribute("href", `/clusters/${cluster.id}/${tab}`);
  const snapshot = await takeSnapshot(server.api, cluster.id);
  await expect(timeline.locator(`a[href="/snapshots/${snapshot.id}"]`)).toHaveText("Snapshot taken");
  await expect(figure(page, "Last backup")).toContainText(/just now|\d+ s ago/);
  await server.api.call("DELETE", `/snapshots/${snapshot.id}`);
  await expect(timeline.locator(`a[href="/snapshots/${snapshot.id}"]`)).toHaveCount(0);
  const fleet = await context.newPage();
  await open(fleet, "/");
  await live(fleet);
  const lost = await leaderHost(page, cluster);
  const row = page.getByRole("row", { name: new RegExp(`^${lost.name}`) });
  await expect(map.getByRole("img")).toHaveAccessibleName(new RegExp(`${lost.name}: Leader`));
  try {
    await labAsync(["kill", lost.number]);
    await expect(facts(page)).toHaveText(new RegExp(`^leader lab(?!${lost.number})\\d`), { timeout: 20_000 });
    await expect(row).toContainText(/Unreachable since \d\d:\d\d:\d\d UTC/, { timeout: 20_000 });
    await expect(health(page)).toHaveText("At risk: 2 of 3 voters, one more failure stops writes");
    await expect(timeline).toContainText(`${lost.name} became unreachable`);
    await expect(timeline).toContainText(/lab\d was elected leader/);
    await expect(page.getByRole("region", { name: "Findings" })).toContainText(`Member down: ${lost.name}`);
    await page.bringToFront();
    await expect(map.getByRole("img")).toHaveAccessibleName(new RegExp(`${lost.name}: Unreachable`));
    await expect(links.filter({ hasText: lost.name })).toHaveText([/ Down/, / Down/]);
    await expect(links.filter({ hasNotText: lost.name })).toHaveText([/ Up/]);
    await expect(map.locator(".map-link.tone-bad")).toHaveCount(2);
    await shotsWideAndNarrow(page, "cluster-at-risk");

    const attention = fleet.getByRole("region", { name: "Needs attention" });
    await expect(attention).toContainText(cluster.name);
    await expect(attention).toContainText(`Member down: ${lost.name}`);
    await fleet.bringToFront();
    await shotsWideAndNarrow(fleet, "fleet-at-risk");
  } finally {
    await labAsync(["start", lost.number]);
  }
  await page.bringToFront();
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1", { timeout: 60_000 });
  await expect(row).toContainText("Healthy");
  await expect(figure(page, "Request rate")).toContainText(/\d\/s/, { timeout: 30_000 });
  await row.getByRole("button", { name: "Details" }).click();
  await expect(page.getByRole("dialog", { name: `Details of ${lost.name}` })).toContainText(/Term\s*\d+\s*Commit index\s*\d/);
  await shotsWideAndNarrow(page, "member-details");
  await page.keyboard.press("Escape");
  await expect(timeline).toContainText(`${lost.name} is reachable again`);
  await expect(fleet.getByRole("region", { name: "Needs attention" }).getByText(/^Member down/)).toHaveCount(0);
  await expectSameDocument(page);
});

test("a console that goes away is said on the page, and found again without a reload", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(/ERR_CONNECTION_REFUSED|ERR_INCOMPLETE_CHUNKED_ENCODING|ERR_CONNECTION_RESET|ERR_EMPTY_RESPONSE/);
  await logIn(page, server.logins.viewer);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  await markDocument(page);
  await server.stop();
  await expect(page.getByText("connection lost, reconnecting")).toBeAttached();
  await expect(health(page)).toContainText("Stale since", { timeout: 20_000 });
  await server.start();
  await live(page);
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1", { timeout: 20_000 });
  await expectSameDocument(page);
});
