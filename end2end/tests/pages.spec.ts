// Every page with a real cluster behind it, wide and narrow, light and dark: axe, no sideways scroll, pictures.
import { readFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { expect, refusal, test, type Cluster } from "./fixtures";
import { expectNoSidewaysScroll, logIn, open, shots, takeSnapshot } from "./steps";

/** Every route that needs nothing but a cluster with a snapshot: its path there, and its heading. */
const routes = (cluster: Cluster, member: string, snapshot: string) => {
  const [of, host, backup] = [`/clusters/${cluster.id}`, `/hosts/${cluster.hosts[0].id}`, `/snapshots/${snapshot}`];
  return {
    "/": ["/", "Clusters"],
    "/clusters": ["/clusters", "Clusters"],
    "/clusters/adopt": ["/clusters/adopt", "Adopt a cluster"],
    "/clusters/install": ["/clusters/install", "Install a cluster"],
    "/clusters/:id": [of, cluster.name],
    "/clusters/:id/add-member": [`${of}/add-member`, "Add members"],
    "/clusters/:id/replace/:member": [`${of}/replace/${member}`, "Replace a member"],
    "/clusters/:id/addresses/:member": [`${of}/addresses/${member}`, "Change member URLs"],
    "/clusters/:id/change/:kind/:member": [`${of}/change/rolling_restart/all`, "Restart members"],
    "/clusters/:id/cleanup": [`${of}/cleanup`, "Clean up"],
    "/clusters/:id/move": [`${of}/move`, "Move to other hosts"],
    "/clusters/:id/move-data": [`${of}/move-data`, "Move the data"],
    "/clusters/:id/shrink": [`${of}/shrink`, "Shrink the cluster"],
    "/clusters/:id/upgrade": [`${of}/upgrade`, "Upgrade etcd"],
    "/clusters/:id/downgrade": [`${of}/downgrade`, "Downgrade etcd"],
    "/clusters/:id/restore": [`${of}/restore?snapshot=${snapshot}`, "Restore in place"],
    "/clusters/:id/rescue": [`${of}/rescue`, "Recover cluster"],
    "/clusters/:id/settings": [`${of}/settings`, "Change settings"],
    "/clusters/:id/config": [`${of}/config`, cluster.name],
    "/clusters/:id/connect": [`${of}/connect`, cluster.name],
    "/clusters/:id/applications/new": [`${of}/applications/new`, cluster.name],
    "/clusters/:id/maintenance": [`${of}/maintenance`, cluster.name],
    "/clusters/:id/security": [`${of}/security`, cluster.name],
    "/clusters/:id/metrics": [`${of}/metrics`, cluster.name],
    "/clusters/:id/activity": [`${of}/activity`, cluster.name],
    "/clusters/:id/logs": [`${of}/logs`, cluster.name],
    "/clusters/:id/keys": [`${of}/keys`, cluster.name],
    "/clusters/:id/keys/space": [`${of}/keys/space`, cluster.name],
    "/clusters/:id/copy-keys": [`${of}/copy-keys?prefix=/`, "Copy keys"],
    "/clusters/:id/delete-keys": [`${of}/delete-keys?prefix=/`, "Delete keys by prefix"],
    "/clusters/:id/import-keys": [`${of}/import-keys?prefix=/`, "Import keys"],
    "/clusters/:id/compare-keys": [`${of}/compare-keys?prefix=/`, "Compare keys"],
    "/clusters/:id/leases": [`${of}/leases`, cluster.name],
    "/clusters/:id/backups": [`${of}/backups`, cluster.name],
    "/clusters/:id/operations": [`${of}/operations`, cluster.name],
    "/hosts": ["/hosts", "Hosts"],
    "/hosts/cleanup": ["/hosts/cleanup", "Clean up"],
    "/hosts/add": ["/hosts/add", "Add hosts"],
    "/hosts/:id": [host, cluster.hosts[0].name],
    "/operations": ["/operations", "Operations"],
    "/operations/:id": [`/operations/${cluster.operation}`, /^Install demo/],
    "/approvals": ["/approvals", "Approvals"],
    "/backups": ["/backups", "Backups"],
    "/snapshots/:id": [backup, /./],
    "/snapshots/:id/space": [`${backup}/space`, /^Space in /],
    "/snapshots/:id/restore-new": [`${backup}/restore-new`, "Restore to a new cluster"],
    "/alerts": ["/alerts", "Alerts"],
    "/audit": ["/audit", "Audit log"],
    "/report": ["/report", "Audit report"],
    "/settings": ["/settings", "Settings"],
    "/settings/users": ["/settings/users", "Settings"],
    "/settings/single-sign-on": ["/settings/single-sign-on", "Settings"],
    "/settings/notifications": ["/settings/notifications", "Settings"],
    "/settings/tokens": ["/settings/tokens", "Settings"],
    "/settings/backups": ["/settings/backups", "Settings"],
    "/settings/ssh-key": ["/settings/ssh-key", "Settings"],
    "/settings/ssh-key/rotate": ["/settings/ssh-key/rotate", /SSH key/],
  } satisfies Record<string, [string, string | RegExp]>;
};

/** Routes that need more than that: the journey that goes there, and the picture that it takes in both widths. */
const ELSEWHERE: Record<string, [string, string]> = {
  "/approvals/:id": ["approval.spec.ts", "approval-review"],
  "/hosts/:id/change/:kind/:member": ["main_job.spec.ts", "finish-removal"],
  "/snapshots/:id/keys": ["snapshots.spec.ts", "snapshot-keys"],
  "/snapshots/:id/compare": ["snapshots.spec.ts", "snapshot-compare"],
  "/login": ["login.spec.ts", "login"],
  "/login/code": ["login.spec.ts", "login-code"],
  "/login/enrol": ["login.spec.ts", "login-enrol"],
  "/login/again": ["oidc.spec.ts", "you-again"],
  "/setup": ["setup.spec.ts", "setup"],
  "/invite": ["login.spec.ts", "redeem-invite"],
};

test("no page of the console is left out here @smoke", async () => {
  const table = readFileSync(`${TOP}app/src/lib.rs`, "utf8");
  const all = [...table.matchAll(/path!\("([^"]+)"\)/g)].map(([, path]) => path);
  const none = { id: "", name: "", operation: "", hosts: [{ id: "", name: "", number: 0 }] };
  expect([...Object.keys(routes(none, "", "")), ...Object.keys(ELSEWHERE)].sort()).toEqual([...all].sort());
  for (const [file, picture] of Object.values(ELSEWHERE)) {
    const tests = readFileSync(`${TOP}end2end/tests/${file}`, "utf8").split("\ntest(");
    expect(tests.filter((text) => text.includes("@smoke")).join(), `the smoke tests of ${file}`).toMatch(new RegExp(`shotsWideAndNarrow\\(\\w+, "${picture}"`));
  }
});

// Every page at both widths is twice as long, so `make test` takes the wide one.
test("all pages, with a cluster @phone @soak-phone @smoke", async ({ page, console: server, cluster, expectedTrouble }) => {
  // Some forty pages, each in two schemes.
  test.setTimeout(900_000);
  // A cluster that has its quorum needs no rescue, and the page says so.
  expectedTrouble.push(...refusal(409, "/rpc/"), ...refusal(422, "/rpc/"));
  const { members } = await server.api.healthy(cluster.name);
  const snapshot = await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.admin);
  for (const [route, [path, heading]] of Object.entries(routes(cluster, members[0].id, snapshot.id))) {
    await test.step(route, async () => {
      await open(page, path);
      await expect(page.getByRole("heading", { level: 1, name: heading })).toBeVisible();
      await expect(page.getByRole("heading", { name: "Not found" })).toHaveCount(0);
      await expectNoSidewaysScroll(page);
      for (const table of await page.locator(".snapshot-list .table-scroll").all()) {
        expect(await table.evaluate((box) => box.scrollWidth - box.clientWidth), "hidden width of the snapshots").toBe(0);
      }
      await shots(page, `page${route.replaceAll(/[/:]+/g, "-")}`);
    });
  }
});

test("a path that is no page says so @smoke", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(/^(answer: 404|console: .*status of 404).*\/no\/such\/page/);
  await logIn(page, server.logins.viewer);
  await open(page, "/no/such/page");
  await expect(page.getByRole("heading", { level: 1, name: "Not found" })).toBeVisible();
  await page.getByRole("link", { name: "View clusters" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
});

test("a missing object has a page title", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(/^(answer: 404|console: .*status of 404)/);
  await logIn(page, server.logins.viewer);
  for (const path of ["/clusters/c-nope", "/operations/op-nope", "/hosts/h-nope", "/nope"]) {
    await open(page, path);
    await expect(page).toHaveTitle("Not found · Quorate");
  }
});

test("a viewer who opens the install wizard learns which role it needs", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(/^(answer: 403|console: .*status of 403).*\/clusters\/install/);
  await logIn(page, server.logins.viewer);
  await open(page, "/clusters/install");
  await expect(page.getByText("Requires the admin role.")).toBeVisible();
  await expect(page.getByRole("button", { name: "Review the plan" })).toHaveCount(0);
});
