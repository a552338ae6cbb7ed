// Restores from the browser: in place, with a way back until clients are let in; and into a new cluster on other hosts.
import { MIRROR, lab, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectShortReview, reviewPart } from "./review";
import { expectOutcome, live, logIn, open, reauthenticate, shotsWideAndNarrow, takeSnapshot } from "./steps";

test("deleted keys come back by a restore in place, which waits for a person before clients are let in @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(420_000);
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(403, "/rpc/apply_action"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts);
  const { id } = await server.api.healthy("demo");
  const etcdctl = (quoted: string) => onHost(wipedHosts[0].number, `etcdctl ${quoted}`);
  etcdctl("put /precious/a 'there'");
  const snapshot = await takeSnapshot(server.api, id);
  etcdctl("del --prefix /precious/");
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/snapshots/${snapshot.id}`);
  await live(page);
  await page.getByRole("link", { name: "Restore…" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Restore in place" })).toBeVisible();
  await expect(page.getByRole("radio", { name: snapshot.name })).toBeChecked();
  await expect(page.getByText(/^Everything written after .* is lost\.$/)).toBeVisible();
  await expect(page.getByText("This restore causes an outage")).toBeVisible();
  await shotsWideAndNarrow(page, "restore-in-place");

  // A number of one's own is judged at its field.
  await page.locator("summary", { hasText: "Revision bump" }).click();
  await page.getByRole("radio", { name: "Enter an amount" }).check();
  await page.getByLabel("Revisions to add").fill("0");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("Enter a number of revisions, or select no revision bump")).toBeVisible();
  await page.getByRole("radio", { name: "Calculate automatically" }).check();

  // Once with the way back, once to the end.
  const begin = async (password?: string) => {
    await page.getByRole("button", { name: "Review the plan" }).click();
    await expect(page.getByRole("heading", { level: 2, name: `Restore demo from ${snapshot.name}` })).toBeVisible({ timeout: 60_000 });
    await expect(reviewPart(page, "Way back")).toContainText("You can roll back until you select “Open to clients”.");
    await expect(reviewPart(page, "Risks")).not.toContainText(/Kubernetes|Patroni/);
    await expectShortReview(page, 200);
    await expect(page.getByRole("button", { name: "Restore", exact: true })).toBeDisabled();
    if (password) await shotsWideAndNarrow(page, "restore-in-place-plan");
    await page.getByLabel("Name", { exact: true }).fill("demo");
    await page.getByRole("button", { name: "Restore", exact: true }).click();
    if (password) await reauthenticate(page, password);
    await expectOutcome(page.getByText("Clients are shut out"), 180_000);
    await expect(page.locator("main .button-primary:visible")).toHaveText(["Open to clients"]);
    await expect(page.locator("main :is(.tone-busy, progress):visible")).toHaveCount(0);
  };
  await begin(server.logins.admin.password);
  await shotsWideAndNarrow(page, "restore-waits");
  const operation = page.url();
  // The overview cannot search a closed cluster for Patroni.
  expectedTrouble.push(...refusal(422, "/rpc/patroni"));
  await open(page, `/clusters/${id}`);
  await expect(page.locator(".cluster-health")).toContainText("Closed for restore");
  await expect(page.getByRole("cell", { name: "Closed for restore" })).toHaveCount(3);
  await expect(page.locator(".map-drawing").getByText("Closed", { exact: true })).toHaveCount(3);
  await shotsWideAndNarrow(page, "restore-closed");
  await open(page, operation);
  await page.getByRole("button", { name: "Roll back", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Roll back", exact: true }).click();
  await expectOutcome(page.getByRole("main").getByRole("status").getByText("Rolled back", { exact: true }), 120_000);
  await server.api.healthy("demo", 3, 60);
  expect(etcdctl("get --prefix --keys-only /precious/").trim()).toBe("");

  await open(page, `/clusters/${id}/restore?snapshot=${snapshot.id}`);
  await begin();
  await page.getByRole("button", { name: "Open to clients" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Open to clients" }).click();
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  await server.api.healthy("demo", 3, 60);
  expect(etcdctl("get --print-value-only /precious/a")).toContain("there");

  // Both restores stopped the members on purpose.
  const events: { kind: string; operation?: string }[] = await server.api.get(`/clusters/${id}/events?limit=200`);
  const stops = events.filter((event) => event.kind === "member_lost" && event.operation);
  expect(new Set(stops.map((event) => event.operation)).size).toBe(2);

  // What was set aside could still come back; its review says how much that would lose.
  etcdctl("put /precious/b 'since'");
  await page.getByRole("link", { name: "Revert restore…" }).click();
  await expect(page.getByText(/^All writes since the restore will be lost \([1-9]\d* revisions?\)\.$/)).toBeVisible({ timeout: 60_000 });
});

test("keys are checked before the outage, and a restore either shows how long clients wait or opens by itself @soak", async ({ page, console: server, wipedHosts }) => {
  test.setTimeout(300_000);
  const { number } = wipedHosts[0];
  await server.api.install("demo", await server.api.addLabHosts([number]));
  const { id } = await server.api.healthy("demo", 1);
  onHost(number, "etcdctl put precious there");
  const snapshot = await takeSnapshot(server.api, id);
  onHost(number, "etcdctl del precious");
  await logIn(page, server.logins.admin);

  const waiting = await server.api.begin("restore_in_place", { cluster: id, snapshot: snapshot.id });
  // The duration follows the console's clock.
  await page.clock.setSystemTime(Date.now() + 5 * 3_600_000);
  await open(page, `/operations/${waiting}`);
  await expectOutcome(page.getByText("Clients are shut out"), 180_000);
  const closed = page.getByRole("alert").getByText(/^Closed to clients for [\d.]+ (s|min)/);
  await expect(closed).not.toHaveText(await closed.innerText());
  await shotsWideAndNarrow(page, "restore-closed-duration");
  await page.getByRole("button", { name: "Roll back", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Roll back", exact: true }).click();
  await expectOutcome(page.getByRole("main").getByRole("status").getByText("Rolled back", { exact: true }), 120_000);
  await server.api.healthy("demo", 1, 60);

  await open(page, `/clusters/${id}/restore?snapshot=${snapshot.id}`);
  const choice = page.getByRole("checkbox", { name: "Open to clients as soon as the data is verified" });
  await expect(choice).not.toBeChecked();
  await choice.check();
  await shotsWideAndNarrow(page, "restore-open-when-verified");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(reviewPart(page, "Risks")).toContainText("opens to clients without a confirmation", { timeout: 60_000 });
  await expect(reviewPart(page, "Way back")).toContainText("You can roll back only before step");
  await shotsWideAndNarrow(page, "restore-open-when-verified-plan");

  const [keys] = await Promise.all([page.context().waitForEvent("page"), page.getByRole("link", { name: "Check keys" }).click()]);
  await expect(keys.getByRole("treeitem", { name: "precious" })).toBeVisible({ timeout: 60_000 });
  await keys.close();
  expect(onHost(number, "etcdctl get precious").trim(), "the cluster still serves its own data").toBe("");

  await page.getByLabel("Name", { exact: true }).fill("demo");
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await expectOutcome(page.getByText("Done and verified"), 180_000);
  expect(onHost(number, "etcdctl get --print-value-only precious")).toContain("there");
});

test("a snapshot becomes a new cluster beside the one it is of @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(422, "/rpc/plan"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts.slice(0, 1));
  const { id } = await server.api.healthy("demo", 1);
  onHost(wipedHosts[0].number, "etcdctl put /moved/a 'there'");
  const snapshot = await takeSnapshot(server.api, id);
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/snapshots/${snapshot.id}`);
  await page.getByRole("link", { name: "Restore to new cluster…" }).click();
  await expect(page.getByLabel("Cluster name")).toHaveValue("demo-restored");
  await expect(page.locator("summary", { hasText: "Revision bump" })).toContainText("automatic");
  await page.getByRole("checkbox", { name: wipedHosts[1].name }).check();
  await expect(page.getByRole("checkbox", { name: "Use mutual TLS" }), "as in the snapshot's cluster").not.toBeChecked();
  await page.getByLabel("Download URL").fill(MIRROR);
  await shotsWideAndNarrow(page, "restore-new");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("Choose a replacement or a separate copy").first()).toBeVisible();
  await page.getByRole("radio", { name: "Separate copy" }).check();
  // Problems of the install stand at its fields.
  await page.getByLabel("Cluster name").fill("demo");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.locator("#field-name-error")).not.toHaveText("", { timeout: 60_000 });
  await page.getByLabel("Cluster name").fill("demo-restored");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByRole("heading", { level: 2, name: `Restore ${snapshot.name} into the new cluster demo-restored` })).toBeVisible({ timeout: 60_000 });
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await reauthenticate(page, server.logins.admin.password);
  await expectOutcome(page.getByText("Done and verified"), 180_000);
  await server.api.healthy("demo-restored", 1, 60);
  expect(onHost(wipedHosts[1].number, "etcdctl get --print-value-only /moved/a")).toContain("there");
  await server.api.healthy("demo", 1);
});

test("a distant host shows its wrong clock and the progress of a transfer @soak", async ({ page, console: server, wipedHosts }) => {
  const { number } = wipedHosts[0];
  await server.api.install("demo", await server.api.addLabHosts([number]));
  const { id } = await server.api.healthy("demo", 1);
  onHost(number, "for i in $(seq 12); do head -c 1000000 /dev/urandom | etcdctl put /random/$i; done");
  const snapshot = await takeSnapshot(server.api, id);
  await logIn(page, server.logins.admin);

  onHost(number, "cd /usr/local/bin && cat >date && chmod 755 date", '#!/bin/sh\nexec /usr/bin/date -d "10 minutes" "$@"\n');
  await server.api.post(`/clusters/${id}/diagnosis`, {});
  await open(page, `/clusters/${id}`);
  await expect(page.getByRole("region", { name: "Findings" })).toContainText("10 minutes ahead");
  await shotsWideAndNarrow(page, "wrong-clock");

  lab(["narrow", number, "3000"]);
  const operation = await server.api.begin("restore_in_place", { cluster: id, snapshot: snapshot.id });
  await open(page, `/operations/${operation}`);
  await expect(page.getByText(/\([\d.]+ Mbit\/s, .+ left\)/).first()).toBeVisible();
  await shotsWideAndNarrow(page, "restore-transfer");

  lab(["heal", number]);
  await expectOutcome(page.getByText("Clients are shut out"), 180_000);
  await page.getByRole("button", { name: "Open to clients" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Open to clients" }).click();
  await expectOutcome(page.getByText("Done and verified"), 120_000);
});
