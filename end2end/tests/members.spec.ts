// Members come, lead and go from the cluster's page: each change says what it leaves before it is chosen, and three clicks do it.
import type { Page } from "@playwright/test";
import { MIRROR, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expandSteps, expectShortReview, reviewPart } from "./review";
import { dropSession, expectOutcome, live, logIn, open, reauthenticate, shots, shotsWideAndNarrow, openTab } from "./steps";

const members = (page: Page) => page.getByRole("region", { name: "Members", exact: true });
const health = (page: Page) => page.locator(".cluster-health");

/** Opens what can be done with a member. */
async function change(page: Page, member: string) {
  await members(page).getByRole("row", { name: member }).getByRole("button", { name: "Actions…" }).click();
  const dialog = page.getByRole("dialog", { name: `Actions for ${member}` });
  await expect(dialog).toBeVisible();
  return dialog;
}

/** Starts the plan on screen and waits for its end; then back to the cluster. */
async function runAndReturn(page: Page, button: string, password?: string) {
  await expect(reviewPart(page, "Way back")).toBeVisible({ timeout: 60_000 });
  const name = page.getByLabel("Name", { exact: true });
  if (await name.isVisible()) await name.fill("demo");
  await page.getByRole("button", { name: button, exact: true }).click();
  if (password) await reauthenticate(page, password);
  await expect(page).toHaveURL(/\/operations\/op-/);
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  await page.getByRole("link", { name: "View cluster" }).click();
  await live(page);
}

test("a member is added, gets the lead, is removed, and its host replaces a dead one @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(300_000);
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts.slice(0, 2));
  const { id } = await server.api.healthy("demo", 2);
  const [, second, third] = wipedHosts;
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);

  // Add: the wizard says what the votes will be.
  await open(page, `/clusters/${id}`);
  await live(page);
  await page.getByRole("link", { name: "Add members" }).click();
  await page.getByRole("checkbox", { name: third.name }).check();
  await expect(page.getByText("3 voters after this change: 2 needed for a quorum, can lose 1.")).toBeVisible();
  await page.getByLabel("Download URL").fill(MIRROR);
  await shotsWideAndNarrow(page, "add-member");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("heading", { level: 2, name: `demo: add ${third.name}` })).toBeVisible({ timeout: 60_000 });
  await expectShortReview(page, 110);
  await shotsWideAndNarrow(page, "add-member-plan");
  await runAndReturn(page, "Add", server.logins.admin.password);
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1");
  await expect(members(page).getByRole("cell", { name: "voter" })).toHaveCount(3);

  // Each action says what it does.
  const dialog = await change(page, third.name);
  await expect(dialog.getByText("Makes this member the leader.")).toBeVisible();
  await shots(page, "change-member");
  await dialog.getByRole("link", { name: "Transfer leadership" }).click();
  await runAndReturn(page, "Transfer leadership");
  await expect(page.locator(".cluster-facts")).toHaveText(new RegExp(`^leader ${third.name} `));

  // Remove the leader.
  await (await change(page, third.name)).getByRole("link", { name: "Remove" }).click();
  await expect(page.getByText(/^New client endpoints: /)).toBeVisible({ timeout: 60_000 });
  await shots(page, "remove-member-plan");
  await runAndReturn(page, "Remove");
  await expect(health(page)).toHaveText("Healthy: 2 of 2 voters, can lose 0");
  await expect(members(page).getByRole("rowheader", { name: third.name })).toHaveCount(0);

  // Add it again, lose another's etcd, and replace that on its own host.
  await server.api.run("add_member", { cluster: id, members: [{ host: hosts[2].id }], download_url: MIRROR });
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1");
  onHost(second.number, "systemctl disable --now etcd && rm -rf /var/lib/etcd/member/wal");
  await expect(health(page)).toHaveText("At risk: 2 of 3 voters, one more failure stops writes");
  const lost = await change(page, second.name);
  await expect(lost.getByRole("link", { name: "Replace" })).toBeVisible();
  await lost.getByRole("link", { name: "Replace" }).click();
  await page.getByRole("checkbox", { name: second.name }).check();
  await page.getByLabel("Download URL").fill(MIRROR);
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("heading", { level: 2, name: `demo: replace ${second.name} on the same host` })).toBeVisible({ timeout: 60_000 });
  await shots(page, "replace-member-plan");
  await runAndReturn(page, "Replace");
  await expect(health(page)).toHaveText("Healthy: 3 of 3 voters, can lose 1");

  // Down to one: an odd number is proposed, one that is no less is refused at the field.
  await openTab(page, "Maintenance");
  await page.getByRole("link", { name: "Shrink…" }).click();
  const size = page.getByLabel("Voters to keep");
  await expect(size).toHaveValue("1");
  expectedTrouble.push(...refusal(422, "/rpc/plan"));
  await size.fill("3");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("demo has 3 voting members. Enter a smaller number, or add members")).toBeVisible({ timeout: 30_000 });
  await shotsWideAndNarrow(page, "shrink");
  await size.fill("1");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("heading", { level: 2, name: /^demo: shrink to 1 voting member by removing / })).toBeVisible({ timeout: 60_000 });
  await expect(page.getByText("A single member tolerates no failures: every restart stops the cluster. Use three members.")).toBeVisible();
  await shots(page, "shrink-plan");
  await runAndReturn(page, "Shrink");
  await expect(health(page)).toHaveText("Healthy: 1 of 1 voters, can lose 0");
});

test("who of Patroni uses the cluster is in sight, and what a gap means to it in the plan @soak", async ({ page, console: server, cluster }) => {
  const first = cluster.hosts[0].number;
  const put = (key: string, value: string) => onHost(first, `etcdctl put /service/${key} '${value}'`);
  put("pg-main/config", JSON.stringify({ ttl: 20, loop_wait: 1, retry_timeout: 2, failsafe_mode: false }));
  put("pg-main/leader", "db1");
  put("pg-main/status", JSON.stringify({ optime: 4096 }));
  put("pg-main/members/db2", JSON.stringify({ state: "running", replication_state: "streaming", version: "4.1.5", xlog_location: 3584 }));
  put("pg-main/initialize", "7301");
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster.id}`);
    const patroni = page.getByRole("region", { name: "Patroni" });
    await expect(patroni.getByRole("row", { name: /pg-main db1 20 s 2 s off.*Replica available/ })).toBeVisible({ timeout: 30_000 });
    await expect(patroni.getByRole("row", { name: /db2 pg-main Replica .*streaming 512 B .*4\.1\.5/ })).toBeVisible();
    await shotsWideAndNarrow(page, "patroni");
    await openTab(page, "Maintenance");
    await page.getByRole("link", { name: "Rolling restart" }).click();
    await expect(page.getByText(/^Patroni cluster pg-main waits 2 s for etcd, but writes may stop for 2 s: its primary can be demoted/)).toBeVisible({ timeout: 60_000 });

    await open(page, `/clusters/${cluster.id}/change/uninstall_cluster/all`);
    await expect(reviewPart(page, "Failed checks")).toContainText("cannot manage its primary db1", { timeout: 60_000 });
    await page.getByRole("button", { name: "Accept the outage of Patroni" }).click();
    await expect(reviewPart(page, "Risks")).toContainText("You accepted this", { timeout: 60_000 });
    await expect(reviewPart(page, "Failed checks")).toHaveCount(0);
  } finally {
    onHost(first, "etcdctl del --prefix /service/");
  }
});

test("a member's addresses begin with what it has, and what is wrong is said at its field", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/plan"));
  const member = cluster.hosts[1];
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  await (await change(page, member.name)).getByRole("link", { name: "Change member URLs" }).click();
  const peer = page.getByLabel("Peer URL");
  await expect(peer).toHaveValue(/^http:\/\/[0-9.]+:2380$/);
  await expect(page.getByLabel("Client URL")).toHaveValue(/^http:\/\/[0-9.]+:2379$/);
  const before = await peer.inputValue();
  await peer.fill("ftp://nowhere");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("This cluster uses http: the URL must start with http://")).toBeVisible({ timeout: 30_000 });
  await shotsWideAndNarrow(page, "addresses");
  await peer.fill(before.replace(":2380", ":2390"));
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("heading", { level: 2, name: `demo: change the URLs of ${member.name}` })).toBeVisible({ timeout: 60_000 });
  await expectShortReview(page, 150);
  await expandSteps(page);
  await expect(page.getByText(`Update the peer URL of ${member.name} to ${before.replace(":2380", ":2390")}`).first()).toBeVisible();
  await shots(page, "addresses-plan");
});

test("a needed member is not offered to go, and a viewer is offered nothing", async ({ page, console: server, cluster }) => {
  const stopped = cluster.hosts[2];
  onHost(stopped.number, "systemctl stop etcd");
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster.id}`);
    await live(page);
    await expect(health(page)).toHaveText("At risk: 2 of 3 voters, one more failure stops writes");
    const dialog = await change(page, cluster.hosts[0].name);
    await expect(dialog.getByText(/would leave 1 of 2 voters healthy, but quorum requires 2: writes would stop/)).toBeVisible();
    await expect(dialog.getByRole("link", { name: "Remove" })).toHaveCount(0);
    await shots(page, "change-member-refused");

    // Without quorum, the actions are disabled and the reason is shown.
    await page.keyboard.press("Escape");
    onHost(cluster.hosts[1].number, "systemctl stop etcd");
    await expect(members(page).getByText(/^Adding, removing and restarting members requires /)).toBeVisible({ timeout: 60_000 });
    await expect(members(page).getByRole("button", { name: "Add members" })).toBeDisabled();
    await expect(members(page).getByRole("button", { name: "Remove" })).toHaveCount(0);
    await openTab(page, "Maintenance");
    for (const name of ["Rolling restart", "Shrink…"]) await expect(page.getByRole("button", { name })).toBeDisabled();
  } finally {
    onHost(cluster.hosts[1].number, "systemctl start --no-block etcd");
    onHost(stopped.number, "systemctl start etcd");
  }
  await server.api.healthy("demo", 3, 60);
  await dropSession(page);
  await logIn(page, server.logins.viewer);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  await expect(page.getByRole("button", { name: "Actions" })).toHaveCount(0);
  await expect(page.getByRole("button", { name: "Remove" })).toHaveCount(0);
  await expect(page.getByRole("link", { name: "Add members" })).toHaveCount(0);
});

test("a rollback that leaves a member down says so @soak", async ({ page, console: server, cluster }) => {
  server.standing = undefined;
  const directory = "/run/systemd/system/etcd.service.d";
  for (const { number } of cluster.hosts) {
    onHost(number, `mkdir -p ${directory} && printf '[Service]\\nExecStartPre=/bin/false\\nRestart=no\\n' >${directory}/refuse.conf && systemctl daemon-reload`);
  }
  const operation = await server.api.begin("rolling_restart", { cluster: cluster.id });
  const summary = async () => (await server.api.get(`/operations/${operation}`)).summary;
  await expect.poll(summary, { timeout: 120_000 }).toMatchObject({ state: "stuck" });
  await logIn(page, server.logins.admin);
  await open(page, `/operations/${operation}`);

  await server.api.post(`/operations/${operation}/undo`);
  await expect(page.locator(".run-status")).toContainText("Rolled back with problems", { timeout: 60_000 });
  await expect(page.getByRole("alert").filter({ hasText: "still has a problem" })).toContainText("does not respond");
  await shotsWideAndNarrow(page, "operation-with-problem");
});
