// One snapshot: its proof, what lies beside it, and its keys, opened like a cluster's, compared with what is there now, and brought back.
import type { Page } from "@playwright/test";
import { onHost } from "../lib/lab.mjs";
import { expect, test, type Cluster, type TestConsole } from "./fixtures";
import { expectAccessible, expectNoSidewaysScroll, expectOutcome, live, logIn, open, shotsWideAndNarrow, takeSnapshot } from "./steps";

const etcdctl = (cluster: Cluster, quoted: string) => onHost(cluster.hosts[0].number, `etcdctl ${quoted}`);
const tree = (page: Page) => page.getByRole("tree", { name: "Keys" });
const row = (page: Page, name: string | RegExp) => tree(page).getByRole("treeitem", { name });
const detail = (page: Page) => page.getByRole("region", { name: "Selected key" });

/** Waits until the snapshot on screen is open. A throw-away etcd is restored for it. */
const opened = (page: Page) => expect(page.getByText("You are viewing a snapshot, not the live cluster")).toBeVisible({ timeout: 120_000 });

/** Leaves nothing open: there are two at most. */
async function closeAll(server: TestConsole & { api: { list(path: string): Promise<{ id: string }[]>; call(method: string, path: string): Promise<unknown> } }) {
  for (const { id } of await server.api.list("/opened-snapshots")) await server.api.call("DELETE", `/opened-snapshots/${id}`);
}

test("a snapshot says how it is proven, and shows what lies beside it", async ({ page, console: server, cluster }) => {
  const snapshot = await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.admin);
  await open(page, `/snapshots/${snapshot.id}`);
  await live(page);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(snapshot.name);
  const proof = page.getByRole("region", { name: "Verification" });
  await expect(proof.getByText("valid", { exact: true })).toBeVisible();
  await expect(proof.getByRole("button", { name: "Copy" }).and(page.getByTitle(snapshot.sha256))).toBeVisible();
  await page.getByRole("button", { name: "Show files" }).click();
  const beside = page.getByRole("region", { name: "Manifest and configuration files" });
  await expect(beside.getByText(new RegExp(`SHA-256 ${snapshot.sha256}`))).toBeVisible();
  for (const file of ["/etc/etcd/etcd.conf", "/usr/lib/systemd/system/etcd.service"]) {
    await expect(beside.getByText(file, { exact: true }), "one of each member").toHaveCount(cluster.hosts.length);
  }
  await beside.getByText("/etc/etcd/etcd.conf", { exact: true }).first().click();
  await expect(beside.getByText(/initial-cluster-token/).first()).toBeVisible();
  const rows = await server.api.list("/audit");
  expect(rows.some((row: { action: string; object: string }) => row.action === "snapshot.bundle" && row.object === snapshot.name)).toBe(true);

  await page.getByRole("region", { name: "Actions" }).getByRole("button", { name: "Run restore drill" }).click();
  const drills = page.getByRole("region", { name: "Restore drills" });
  await expect(drills.getByText(/^Passed, \d/)).toBeVisible({ timeout: 120_000 });
  await expect(proof.getByText("not verified yet")).toHaveCount(0);
  await shotsWideAndNarrow(page, "snapshot");
});

test("a snapshot that is taken while the list is on its way is shown", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.admin);
  let id = "";
  await page.route("**/pkg/quorate.wasm", async (route) => {
    ({ id } = await takeSnapshot(server.api, cluster.id));
    await route.continue();
  }, { times: 1 });
  await page.goto("/backups", { waitUntil: "commit" });
  await expect.poll(() => page.locator(`a[href="/snapshots/${id}"]`).count(), { timeout: 150_000 }).toBeGreaterThan(0);
});

test("a viewer sees a snapshot and none of what is in it", async ({ page, console: server, cluster }) => {
  const snapshot = await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.viewer);
  await open(page, `/snapshots/${snapshot.id}`);
  await expect(page.getByRole("region", { name: "Verification" })).toBeVisible();
  await expect(page.getByRole("region", { name: "Manifest and configuration files" })).toHaveCount(0);
  await expect(page.getByRole("link", { name: "Open", exact: true })).toHaveCount(0);
});

test("keys of a snapshot are browsed, and one that was deleted comes back by an import @smoke", async ({ page, console: server, cluster }) => {
  etcdctl(cluster, "put /back/kept 'as it was'");
  etcdctl(cluster, "put /back/other '1'");
  const snapshot = await takeSnapshot(server.api, cluster.id);
  etcdctl(cluster, "del /back/kept");
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/snapshots/${snapshot.id}`);
    await page.getByRole("link", { name: "Open", exact: true }).click();
    await opened(page);
    await expectNoSidewaysScroll(page);
    await row(page, /^\/back\//).click();
    await tree(page).getByTitle("/back/kept", { exact: true }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("as it was");
    for (const gone of ["Edit", "Delete", "Watch", "All members"]) {
      await expect(detail(page).getByRole("button", { name: gone, exact: true })).toHaveCount(0);
    }
    await expect(page.getByRole("button", { name: "New key" })).toHaveCount(0);
    await shotsWideAndNarrow(page, "snapshot-keys");

    await detail(page).getByRole("button", { name: "Restore this key…" }).click();
    const dialog = page.getByRole("dialog", { name: "Restore to a cluster" });
    await expect(dialog.getByLabel("Cluster")).toHaveValue(cluster.id);
    await dialog.getByRole("button", { name: "Continue to import" }).click();
    await expect(page.getByRole("heading", { level: 1, name: "Import keys" })).toBeVisible();
    await page.getByRole("button", { name: "Review the plan" }).click();
    await page.getByRole("button", { name: "Import", exact: true }).click({ timeout: 60_000 });
    await expectOutcome(page.locator(".note-title", { hasText: /^Done/ }), 60_000);
    expect(etcdctl(cluster, "get --print-value-only /back/kept")).toContain("as it was");
  } finally {
    await closeAll(server);
    etcdctl(cluster, "del --prefix /back/");
  }
});

test("a snapshot is compared with the live cluster and with another snapshot @smoke", async ({ page, console: server, cluster }) => {
  etcdctl(cluster, "put /compared/same '1'");
  etcdctl(cluster, "put /compared/changed 'before'");
  const first = await takeSnapshot(server.api, cluster.id);
  etcdctl(cluster, "put /compared/changed 'after'");
  const second = await takeSnapshot(server.api, cluster.id);
  etcdctl(cluster, "put /compared/new '1'");
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/snapshots/${first.id}`);
    await page.getByRole("link", { name: "Compare…" }).click();
    await page.getByLabel("Prefix (empty for all keys)").fill("/compared/", { timeout: 120_000 });
    await page.getByRole("button", { name: "Compare", exact: true }).click();
    const differences = page.getByRole("region", { name: "Differences" });
    await expect(differences.getByText("0 only in source · 1 only in target · 1 different · 1 identical")).toBeVisible({ timeout: 30_000 });
    await shotsWideAndNarrow(page, "snapshot-compare");
    await page.getByLabel("Compare with").selectOption({ label: second.name });
    await page.getByRole("button", { name: "Compare", exact: true }).click();
    await expect(differences.getByText("0 only in source · 0 only in target · 1 different · 1 identical")).toBeVisible({ timeout: 120_000 });
    await expectAccessible(page);
  } finally {
    // The page polls its opened snapshot, and would get a 404.
    await page.goto("about:blank");
    await closeAll(server);
    etcdctl(cluster, "del --prefix /compared/");
  }
});

test("the last snapshot with a folder shows its hold, which an admin can release", async ({ page, console: server, cluster }) => {
  for (const name of ["a", "b", "c"]) etcdctl(cluster, `put /held/billing/${name} 1`);
  const before = await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}/backups`);
  await live(page);

  etcdctl(cluster, "del --prefix /held/");
  await takeSnapshot(server.api, cluster.id);
  const held = page.getByRole("region", { name: "Snapshots", exact: true }).getByRole("row", { name: before.name });
  await expect(held).toContainText(/held until \d{4}-\d\d-\d\d: last copy of 3 keys in \/held\/billing\//);
  await shotsWideAndNarrow(page, "snapshot-hold");

  await held.getByRole("button", { name: "Actions…" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Release hold" }).click();
  await expect(held).not.toContainText("held until");
});
