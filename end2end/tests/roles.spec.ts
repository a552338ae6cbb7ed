// Journeys: what viewers, operators and admins see and may do; and how a user comes to be.
import { ASK_AN_ADMIN, expect, refusal, test, ROLES, type Role } from "./fixtures";
import { until } from "../lib/console.mjs";
import { onHost } from "../lib/lab.mjs";
import { fillLogin, hydrated, logIn, open, reauthenticateIfAsked, shots, shotsWideAndNarrow, takeSnapshot } from "./steps";

/** Which of the buttons and links that change something each role is offered. */
const OFFERED: Record<string, Role[]> = {
  "Install a cluster": ["admin"],
  "Add hosts": ["admin"],
  "Check now": ["operator", "admin"],
  "Edit": ["admin"],
  "Remove from console…": ["admin"],
  "Uninstall cluster…": ["admin"],
  "Connect": ["viewer", "operator", "admin"],
  "Actions > Download support bundle": ["operator", "admin"],
  "Audit log": ["operator", "admin"],
  "Users": ["admin"],
};

for (const role of ROLES) {
  test(`a ${role} is offered what a ${role} may do`, async ({ page, console: server, cluster }) => {
    await logIn(page, server.logins[role]);
    const offered = new Set<string>();
    for (const [path, heading] of [
      ["/", "Clusters"], ["/hosts", "Hosts"], [`/hosts/${cluster.hosts[0].id}`, cluster.hosts[0].name],
      [`/clusters/${cluster.id}`, cluster.name], [`/clusters/${cluster.id}/maintenance`, cluster.name], ["/settings", "Settings"],
    ]) {
      await open(page, path);
      await expect(page.getByRole("heading", { level: 1, name: heading, exact: true })).toBeVisible();
      for (const name of Object.keys(OFFERED)) {
        const there = page.getByRole("button", { name, exact: true }).or(page.getByRole("link", { name, exact: true }));
        if ((await there.count()) > 0) offered.add(name);
      }
      const actions = page.locator(".page-actions").getByRole("button", { name: "Actions", exact: true });
      if ((await actions.count()) > 0) {
        await actions.click();
        const menu = page.getByRole("menu", { name: "Actions" });
        await expect(menu).toBeVisible();
        for (const item of await menu.getByRole("menuitem").allInnerTexts()) {
          const name = `Actions > ${item}`;
          if (name in OFFERED) offered.add(name);
        }
      }
    }
    expect([...offered].sort()).toEqual(Object.keys(OFFERED).filter((name) => OFFERED[name].includes(role)).sort());
  });
}

test("an operator sees the next step, the role that it needs and whom to ask @soak", async ({ page, console: server, cluster }) => {
  const expectDenied = async (label: string | RegExp) => {
    const denied = page.locator(".denied", { hasText: label });
    await expect(denied.getByRole("button", { name: label })).toBeDisabled({ timeout: 90_000 });
    await expect(denied).toContainText(ASK_AN_ADMIN);
  };
  const snapshot = await takeSnapshot(server.api, cluster.id);
  await logIn(page, server.logins.operator);
  await open(page, `/clusters/${cluster.id}`);

  const failed = cluster.hosts[2].number;
  onHost(failed, "systemctl stop etcd && chown -R root: /var/lib/etcd/member");
  await expectDenied("Repair…");
  await shotsWideAndNarrow(page, "denied-repair");
  onHost(failed, "chown -R etcd: /var/lib/etcd/member && systemctl start etcd");
  await server.api.healthy(cluster.name);

  const operation = await server.api.begin("restore_in_place", { cluster: cluster.id, snapshot: snapshot.id });
  const reaches = (state: string) => until(state, 180, async () => (await server.api.get(`/operations/${operation}`)).summary.state === state);
  await reaches("waiting");
  await expectDenied("Open to clients");
  await page.locator(".banner").getByRole("link", { name: "View operation" }).click();
  await expectDenied("Roll back");
  await shotsWideAndNarrow(page, "denied-operation");
  await server.api.post(`/operations/${operation}/proceed`);
  await reaches("done");
});

test("what a page hides the server refuses: a viewer's own requests answer 403", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.viewer);
  const host = cluster.hosts[0].id;
  const requests: [string, object][] = [
    ["add_hosts", { hosts: [{ target: "ops@10.77.0.19:22", name: "x" }], sudo_password: null, lines: { known_hosts: "" } }],
    ["check_host", { id: host }], ["forget_host", { id: host }], ["trust_host", { id: host, fingerprints: [] }],
    ["forget_cluster", { id: cluster.id, accepted: [] }], ["audit", { filter: {}, before: null }], ["verify_audit", { anchor: "" }], ["users", {}],
    ["invite_user", { name: "eve", role: "admin" }], ["plan", { plan: { kind: "install_cluster", params: {} } }],
    ["apply_action", { id: cluster.operation, choice: "retry" }],
  ];
  for (const [name, data] of requests) {
    const answer = await page.request.post(`${server.url}/rpc/${name}`, { data, headers: { origin: server.url } });
    expect([name, answer.status()]).toEqual([name, 403]);
  }
  const direct: [string, string, object?][] = [
    ["POST", "/hosts", { hosts: [{ target: "ops@10.77.0.19:22", name: "x" }] }], ["DELETE", `/clusters/${cluster.id}`],
    ["DELETE", `/hosts/${host}`], ["GET", "/audit"], ["GET", "/users"], ["POST", "/plans", { kind: "install_cluster", params: {} }],
  ];
  for (const [method, path, body] of direct) {
    const status = await server.apis.viewer.call(method, path, body).then(() => 200, (error: { status: number }) => error.status);
    expect([method, path, status]).toEqual([method, path, 403]);
  }
  // A request of another site is refused, whoever is logged in.
  const foreign = await page.request.post(`${server.url}/rpc/logout`, { data: {}, headers: { origin: "https://evil.example", "sec-fetch-site": "cross-site" } });
  expect(foreign.status()).toBe(403);
  await open(page, `/clusters/${cluster.id}`);
  await expect(page.getByRole("heading", { level: 1, name: cluster.name })).toBeVisible();
});

test("a page that a role may not see says so", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/audit"), ...refusal(403, "/settings/users"));
  await logIn(page, server.logins.viewer);
  for (const path of ["/audit", "/settings/users"]) {
    await open(page, path);
    await expect(page.getByRole("heading", { name: "Permission denied" })).toBeVisible();
  }
});

test("an admin invites a user, who chooses a password with the one-time link", async ({ page, browser, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/"), ...refusal(403, "/rpc/"));
  const name = `invited-${Date.now() % 1e6}`;
  await logIn(page, server.logins.admin);
  await open(page, "/settings/users");
  const form = page.getByRole("region", { name: "Invite a user" });
  await form.getByLabel("Name").fill(name);
  await form.getByLabel("Role").selectOption("operator");
  await form.getByRole("button", { name: "Invite" }).click();
  const dialog = page.getByRole("dialog", { name: "One-time link" });
  await reauthenticateIfAsked(page, dialog, server.logins.admin.password);
  const link = await dialog.locator("code").innerText();
  await shots(page, "invite");
  await dialog.getByRole("button", { name: "Done" }).click();
  await expect(page.getByRole("row", { name: new RegExp(name) })).toContainText("invited");

  const theirs = await (await browser.newContext()).newPage();
  await theirs.goto(link);
  await hydrated(theirs);
  await theirs.getByLabel("Password", { exact: true }).fill("seven slow rivers bend");
  await theirs.getByRole("button", { name: "Set the password and log in" }).click();
  await expect(theirs.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  await hydrated(theirs);
  await expect(theirs.getByRole("button", { name: `${name} operator` })).toBeVisible();

  // Disabled: the open page ends, and the login with it.
  await page.getByRole("row", { name: new RegExp(name) }).getByRole("button", { name: "Edit" }).click();
  await page.getByRole("dialog", { name: `Edit ${name}` }).getByRole("button", { name: "Disable" }).click();
  const row = page.getByRole("row", { name: new RegExp(name) });
  await reauthenticateIfAsked(page, row.filter({ hasText: "disabled" }), server.logins.admin.password);
  await expect(row).toContainText("disabled");
  await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await theirs.goto(`${server.url}/login`);
  await hydrated(theirs);
  await fillLogin(theirs, name, "seven slow rivers bend");
  await expect(theirs.getByRole("alert").first()).not.toBeEmpty();
  await theirs.context().close();
});
