// The Space page of a cluster and of a snapshot, and the way to it from the alert of a full Kubernetes cluster.
import type { Page } from "@playwright/test";
import { until } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { startApiServer } from "../lib/kubernetes.mjs";
import { expect, test } from "./fixtures";
import { expectOutcome, logIn, open, shotsWideAndNarrow, takeSnapshot } from "./steps";

const KIB = 1024;

function spacePage(page: Page) {
  const table = page.getByRole("region", { name: "Parts, table" });
  return {
    table,
    file: page.getByRole("region", { name: "Database file" }),
    levels: page.getByRole("navigation", { name: "Levels" }),
    firstRow: table.locator("tbody tr").first(),
    part: (name: string) => table.getByRole("link", { name, exact: true }),
  };
}

test("an analysis leads from the largest folder to a key, and snapshots show the growth", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync", "--quota-backend-bytes", String(8 * KIB * KIB)] });
  const put = async (key: string, kib: number) => {
    const body = JSON.stringify({ key: btoa(key), value: btoa("x".repeat(kib * KIB)) });
    expect((await fetch(`${etcd.client}/v3/kv/put`, { method: "POST", body })).ok, key).toBe(true);
  };
  const { table, file, levels, firstRow, part } = spacePage(page);
  let cluster: string | undefined;

  try {
    for (let n = 0; n < 8; n += 1) await put(`/reports/2026/${n}`, 100 + n);
    for (let n = 0; n < 6; n += 1) await put("/state/leader", 100);
    await put("/app/config", 20);
    await server.api.run("adopt_cluster", { name: "spacious", endpoint: etcd.client, daily_backup: false });
    const { id } = await server.api.healthy("spacious", 1);
    cluster = id;
    await logIn(page, server.logins.operator);
    await open(page, `/clusters/${id}/keys`);
    await page.getByRole("link", { name: "Space", exact: true }).click();
    await expect(page.getByText("Not analyzed yet")).toBeVisible();
    await shotsWideAndNarrow(page, "space-empty");

    await page.getByRole("button", { name: "Analyze now" }).click();
    await expect(file).toContainText(/iB of the 8 MiB quota.*Analysis of the cluster.*Growth is unknown/);
    await expect(file.getByRole("link", { name: "Reclaim space" })).toBeVisible();
    await expect(firstRow).toContainText(/\/reports\/.*Mostly in 2026\//);
    await expect(page.getByRole("link", { name: "By resource" })).toHaveCount(0);
    await shotsWideAndNarrow(page, "space-folders");

    // The order is in the URL, so it survives a reload.
    const history = table.getByRole("button", { name: "History" });
    for (const sort of [/sort=3/, /sort=-3/]) {
      await history.click();
      await expect(page).toHaveURL(sort);
    }
    await open(page, page.url());
    await expect(firstRow).toContainText("/state/");
    await page.getByRole("link", { name: "Most history" }).click();
    await expect(firstRow).toContainText("/state/leader");

    await page.getByRole("link", { name: "By folder" }).click();
    await part("/reports/").press("Enter");
    await expect(levels).toBeFocused();
    await part("2026/").click();
    await expect(levels.getByRole("listitem")).toHaveText(["All", "/reports/", "2026/"]);
    await page.goBack();
    await part("2026/").click();
    await part("7").click();
    await expect(page.getByRole("region", { name: "Selected key" })).toContainText("/reports/2026/7");

    const older = await takeSnapshot(server.api, id);
    for (let n = 0; n < 10; n += 1) await put(`/app/sessions/${n}`, 100);
    const newer = await takeSnapshot(server.api, id);
    await open(page, `/snapshots/${newer.id}`);
    await page.getByRole("link", { name: "View space usage" }).click();
    await expect(file).toContainText(/current data \+100\d KiB/);
    await expect(firstRow).toContainText(/\/app\/.*\+100\d KiB/);
    await expect(page.getByRole("button", { name: "Analyze now" })).toHaveCount(0);
    await page.getByLabel("Compare with").selectOption(older.id);
    await expect(page).toHaveURL(new RegExp(`since=${older.id}`));
    await shotsWideAndNarrow(page, "space-snapshot");

    await open(page, `/clusters/${id}/keys/space`);
    await expect(firstRow).toContainText("/app/");
    await shotsWideAndNarrow(page, "space-growth");
    await page.getByLabel("Result", { exact: true }).selectOption(older.id);
    await expect(firstRow).toContainText("/reports/");
    await expect(file.getByRole("link", { name: "Reclaim space" })).toHaveCount(0);
  } finally {
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});

type ApiServer = Awaited<ReturnType<typeof startApiServer>>;

/** Floods a custom resource in `scanner`, keeps large Secrets in `charts`, and rewrites a ConfigMap in `ops` until etcd refuses. */
async function fillUntilNoSpace({ call }: ApiServer) {
  const create = async (path: string, name: string, fields = {}) => {
    const { status, body } = await call("POST", path, { metadata: { name }, ...fields });
    expect(status, body.slice(0, 500)).toBe(201);
  };
  for (const name of ["scanner", "charts", "ops"]) await create("/api/v1/namespaces", name);

  const [group, names] = ["wgpolicyk8s.io", { kind: "PolicyReport", plural: "policyreports" }];
  const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
  const spec = { group, names, scope: "Namespaced", versions: [{ name: "v1", served: true, storage: true, schema }] };
  await create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `${names.plural}.${group}`, { spec });
  const reports = `/apis/${group}/v1/namespaces/scanner/${names.plural}`;
  await until("the custom resource", 30, async () => (await call("GET", reports)).status === 200);
  const report = { apiVersion: `${group}/v1`, kind: names.kind, results: "x".repeat(63 * KIB) };
  for (let n = 0; n < 384; n += 1) await create(reports, `report-${n}`, report);

  const release = { stringData: { release: "x".repeat(256 * KIB) } };
  for (let n = 0; n < 16; n += 1) await create("/api/v1/namespaces/charts/secrets", `release-${n}`, release);

  const maps = "/api/v1/namespaces/ops/configmaps";
  await create(maps, "state");
  let round = 0;
  const refusal = await until("NOSPACE", 120, async () => {
    const data = { state: "x".repeat(200 * KIB), round: String((round += 1)) };
    const { status, body } = await call("PUT", `${maps}/state`, { metadata: { name: "state" }, data });
    return status !== 200 && body;
  }, 20);
  expect(refusal).toContain("database space exceeded");
}

test("two clicks lead from the alert of a full Kubernetes cluster to the namespace @soak", async ({ page, console: server }) => {
  test.setTimeout(600_000);
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync", "--quota-backend-bytes", String(48 * KIB * KIB)] });
  const { table, file, levels, firstRow, part } = spacePage(page);
  let cluster: string | undefined;
  let kubernetes: ApiServer | undefined;

  try {
    kubernetes = await startApiServer(etcd.client);
    await server.api.run("adopt_cluster", { name: "kubernetes", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("kubernetes", 1));
    await fillUntilNoSpace(kubernetes);
    await logIn(page, server.logins.admin);
    await open(page, "/alerts");
    const alert = page.getByRole("region", { name: "Firing" }).getByRole("listitem").filter({ hasText: "NOSPACE alarm" });
    await expect(alert).toContainText(/policyreports\/scanner\/.*would free about/, { timeout: 180_000 });
    await shotsWideAndNarrow(page, "space-alert");

    await alert.getByRole("link", { name: "View space usage" }).click();
    await expect(firstRow).toContainText("scanner");
    await part("scanner").click();
    await expect(levels.getByRole("listitem")).toHaveText(["All", "policyreports.wgpolicyk8s.io", "scanner"]);
    await shotsWideAndNarrow(page, "space-namespace");

    await levels.getByRole("link", { name: "All" }).click();
    await expect(table.getByRole("rowheader")).toContainText([/^policyreports.*Mostly in scanner/, /^configmaps.*in ops/, /^secrets.*in charts/]);
    await shotsWideAndNarrow(page, "space-kubernetes");
    await page.getByRole("link", { name: "Most history" }).click();
    await expect(firstRow).toContainText("/registry/configmaps/ops/state");

    await file.getByRole("link", { name: "Reclaim space" }).click();
    await page.getByRole("button", { name: "Reclaim space", exact: true }).click();
    await expectOutcome(page.getByText("Done and verified"), 120_000);
    const written = await kubernetes.call("POST", "/api/v1/namespaces/ops/configmaps", { metadata: { name: "after" } });
    expect(written.status, written.body).toBe(201);

    await open(page, `/clusters/${cluster}/keys/space`);
    await expect(file).toContainText("A reclaim would leave");
    await expect(file.getByRole("link", { name: "Reclaim space" })).toHaveCount(0);
  } finally {
    await page.goto("about:blank");
    await kubernetes?.stop();
    await etcd.stop();
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
  }
});
