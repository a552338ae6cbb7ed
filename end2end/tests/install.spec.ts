// Journey: the main job. From the wizard over the reviewed plan and the run to a healthy cluster on screen.
import { expect, refusal, test, type LabHost } from "./fixtures";
import { expandSteps, reviewPart } from "./review";
import { MIRROR, labAsync, onHost } from "../lib/lab.mjs";
import { expectOutcome, expectSameDocument, live, logIn, markDocument, open, reauthenticate, shots, shotsWideAndNarrow, figure } from "./steps";
import type { Page } from "@playwright/test";

const review = (page: Page) => page.getByRole("button", { name: "Review the plan" }).click();
const choose = (page: Page, host: LabHost) => page.getByRole("checkbox", { name: new RegExp(host.name) }).check();

test("what cannot be is said at its field, before anything is asked of a host", async ({ page, console: server, wipedHosts }) => {
  await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await logIn(page, server.logins.admin);
  await open(page, "/clusters/install");
  const name = page.getByLabel("Cluster name");
  await review(page);
  await expect(name).toHaveAccessibleDescription(/Enter a name/);
  await expect(page.getByText("Select at least one host; three are recommended")).toBeVisible();
  for (const [bad, words] of [
    ["it's", /“'” is not allowed/], ["$(reboot)", /“\$” is not allowed/], ["a b", /a space is not allowed/],
    ["x".repeat(300), /at most 63 characters; this name has 300/], ["etcd🦀", /“🦀” is not allowed/], ["-demo", /Start and end with a letter or digit/],
  ] as const) {
    await name.fill(bad);
    await review(page);
    await expect(name).toHaveAccessibleDescription(words);
    await expect(name).toHaveAttribute("aria-invalid", "true");
  }
  await name.fill("demo");
  await choose(page, wipedHosts[0]);
  await expect(page.getByText("A single member tolerates no failures")).toBeVisible();
  // What becomes known of a host meanwhile takes no field away from whoever types in it.
  await live(page);
  const member = page.getByLabel("Member name");
  await member.fill("first");
  await server.api.call("POST", "/hosts/labels", { filter: "", set: ["rack=7"] });
  await expect(page.locator(".choice", { hasText: "rack=7" })).toHaveCount(wipedHosts.length);
  await expect(member).toBeFocused();
  await expect(member).toHaveValue("first");
  await choose(page, wipedHosts[1]);
  await expect(page.getByText("Two members are less reliable than one")).toBeVisible();
  await choose(page, wipedHosts[2]);
  await expect(page.getByText("3 selected: quorum 2, fault tolerance 1.")).toBeVisible();
  await expect(page.getByText("Two members are less reliable than one")).toHaveCount(0);

  await page.getByText("Advanced", { exact: true }).click();
  await page.getByLabel("Peer port").fill("2379");
  await page.getByLabel("Data directory").fill("/etc");
  await page.getByLabel("Other version").fill("latest");
  await review(page);
  await expect(page.getByLabel("Peer port")).toHaveAccessibleDescription(/The peer port and the client port must differ/);
  await expect(page.getByLabel("Data directory")).toHaveAccessibleDescription(/is a system location/);
  await expect(page.getByText("Correct the errors above.")).toBeVisible();
  await shotsWideAndNarrow(page, "install-wrong");
});

test("the plan opens at its top, and Back and a reload keep the input", async ({ page, console: server, wipedHosts }) => {
  await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await logIn(page, server.logins.admin);
  await open(page, "/hosts");
  await shotsWideAndNarrow(page, "hosts-next-step");
  await page.setViewportSize({ width: 1440, height: 800 });
  await page.getByRole("link", { name: "Install a cluster" }).click();

  await page.getByLabel("Cluster name").fill("kept");
  await choose(page, wipedHosts[1]);
  await page.getByLabel("Member name").fill("first");
  await page.getByRole("checkbox", { name: "Use mutual TLS" }).uncheck();
  await review(page);
  await expect(page.getByRole("heading", { level: 2, name: /^Install kept/ })).toBeInViewport();

  for (const leave of [() => page.goBack(), () => page.reload()]) {
    await leave();
    await expect(page.getByLabel("Cluster name")).toBeVisible();
    await expect(page.getByLabel("Cluster name")).toHaveValue("kept");
    await expect(page.getByLabel("Member name")).toHaveValue("first");
    await expect(page.getByRole("checkbox", { name: "Use mutual TLS" })).not.toBeChecked();
  }
  await review(page);
  await expect(page.getByRole("heading", { level: 2, name: /^Install kept: 1 member/ })).toBeVisible();
});

test("the hosts' package managers are a source too @soak", async ({ page, console: server, wipedHosts }) => {
  for (const host of wipedHosts) onHost(host.number, "apt-get update");
  await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await logIn(page, server.logins.admin);
  await open(page, "/clusters/install");
  await page.getByLabel("Cluster name").fill("packaged");
  await expect(page.getByLabel("Download URL")).toBeVisible();
  await page.getByRole("checkbox", { name: "Use mutual TLS" }).uncheck();
  await page.getByLabel("Binaries").selectOption("package");
  await expect(page.getByLabel("Download URL")).toHaveCount(0);
  await expect(page.getByText("Select hosts first")).toBeVisible();
  for (const host of wipedHosts) await choose(page, host);
  // What all of them offer, and nothing else.
  await expect(page.getByRole("radio", { name: "3.5.16" })).toBeChecked();
  await expect(page.getByRole("radio", { name: "3.5.33" })).toHaveCount(0);
  await shotsWideAndNarrow(page, "install-packages");
  await review(page);
  await expect(page.getByRole("heading", { level: 2, name: "Install packaged: 3 members, etcd 3.5.16" })).toBeVisible({ timeout: 30_000 });
  await expect(page.getByText(/Do not purge the package/)).toBeVisible();
  await expect(page.getByText(/plain HTTP\. Anyone who can reach port 2379 or 2380/)).toBeVisible();
  await expandSteps(page);
  const packages = page.getByRole("list", { name: "Steps" }).locator(".step", { hasText: "with the package manager" });
  await packages.locator("summary", { hasText: "Details" }).click();
  await expect(packages).toContainText("etcd-server=3.5.16-4 etcd-client=3.5.16-4");
  await expect(page.getByRole("button", { name: "Install", exact: true })).toBeEnabled();
});

test("a cluster is installed with TLS: wizard, plan, password, run, overview", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/"), ...refusal(403, "/rpc/"), ...refusal(422, "/rpc/"), ...refusal(400, "/rpc/"));
  await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await page.getByRole("link", { name: "Install a cluster" }).first().click();
  await expect(page.getByRole("heading", { level: 1, name: "Install a cluster" })).toBeVisible();
  await markDocument(page);

  await page.getByLabel("Cluster name").fill("demo");
  for (const host of wipedHosts) await choose(page, host);
  await page.getByRole("radio", { name: "3.5.16" }).check();
  await page.getByLabel("Download URL").fill(MIRROR);
  // What this source lacks is said, the newest 3.5 that it has is proposed, and what was chosen stays.
  await expect(page.locator(".choice", { has: page.getByRole("radio", { name: "3.5.33" }) })).toContainText("not available from this source");
  await expect(page.getByRole("radio", { name: "3.5.37 recommended" })).toHaveCount(1);
  await expect(page.locator(".choice", { has: page.getByRole("radio", { name: "3.5.30" }) })).toContainText("5 known issues");
  await expect(page.getByText(/changelogs as of \d{4}-/)).toBeVisible();
  await expect(page.getByRole("radio", { name: "3.5.16" })).toBeChecked();
  await expect(page.getByRole("checkbox", { name: "Take a snapshot every day" })).toBeChecked();
  await expect(page.getByRole("checkbox", { name: "Record every revision" })).toBeChecked();
  await expect(page.getByRole("checkbox", { name: "Use mutual TLS" })).toBeChecked();
  await shotsWideAndNarrow(page, "install-wizard");
  await review(page);

  // The plan: what, which checks, which warnings, each command and each file.
  await expect(page.getByRole("heading", { level: 2, name: "Install demo: 3 members, etcd 3.5.16" })).toBeVisible({ timeout: 30_000 });
  await expect(reviewPart(page, "Way back")).toContainText("You can roll back until it finishes.");
  await expect(page.getByText("Clients need a certificate from the cluster's CA.")).toBeVisible();
  await expect(page.getByText(/plain HTTP/)).toHaveCount(0);
  await expect(page.getByText(/etcd 3\.5\.16 \(.*\): /).first()).toBeVisible();
  await expect(page.getByText(/^\d+ checks passed$/)).toBeVisible();
  await expandSteps(page);
  const steps = page.getByRole("list", { name: "Steps" }).locator(".step");
  const count = await steps.count();
  expect(count).toBeGreaterThanOrEqual(6);
  const files = steps.filter({ hasText: "write etcd.conf" });
  await files.locator("summary", { hasText: "Details" }).click();
  await files.locator("summary", { hasText: "/etc/etcd/etcd.conf" }).first().click();
  await expect(files.locator(".diff").first()).toContainText("initial-cluster");
  const binaries = steps.filter({ hasText: "Install etcd, etcdctl and etcdutl" });
  await binaries.locator("summary", { hasText: "Details" }).click();
  await expect(binaries.locator("pre").first()).toContainText("#");
  await shotsWideAndNarrow(page, "install-plan");

  // The password again; a wrong one changes nothing.
  await page.getByRole("button", { name: "Install", exact: true }).click();
  const dialog = page.getByRole("dialog", { name: "Confirm your password" });
  await expect(dialog).toBeVisible();
  await shots(page, "reauthenticate");
  const before = await server.api.list("/operations");
  await reauthenticate(page, "not the password");
  await expect(dialog.getByRole("alert")).not.toBeEmpty();
  expect(await server.api.list("/operations")).toEqual(before);
  // Every moment of the list, however quick.
  await page.evaluate(() => {
    const seen: string[] = [];
    Object.assign(window, { momentsSeen: seen });
    const note = () => seen.push([...document.querySelectorAll(".step-state")].map((state) => state.textContent).join());
    new MutationObserver(note).observe(document.body, { subtree: true, childList: true, characterData: true });
  });
  await reauthenticate(page, server.logins.admin.password);

  // The same list fills in, in the same document.
  await expect(page).toHaveURL(/\/operations\/op-/);
  const states = steps.locator(".step-state");
  await expect(states).toHaveCount(count);
  await expectOutcome(page.getByText("Done and verified"), 90_000);
  await expect(states).toHaveText(Array(count).fill("done"));
  const seen = await page.evaluate(() => (window as unknown as { momentsSeen: string[] }).momentsSeen);
  expect(new Set(seen).size, "states came one by one").toBeGreaterThan(count / 2);
  expect(seen.some((moment) => moment.includes("running"))).toBe(true);
  await expect(page.getByText(`${count} of ${count} steps`)).toBeVisible();
  const output = steps.first().locator("details.output");
  await output.locator("summary").click();
  await expect(output.locator(".output-line").first()).toBeVisible();
  await expectSameDocument(page);
  await shotsWideAndNarrow(page, "install-done");
  const shownLive = await states.allInnerTexts();
  await page.reload();
  await expect(states).toHaveText(shownLive);

  await page.getByRole("link", { name: "View cluster" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "demo" })).toBeVisible();
  await live(page);
  await expect(page.locator(".cluster-health")).toHaveText("Healthy: 3 of 3 voters, can lose 1");
  await expect(page.locator(".cluster-facts")).toHaveText(/^leader lab\d · etcd 3\.5\.16 · rev \d+ · backup .+$/);
  const members = page.getByRole("region", { name: "Members", exact: true });
  await expect(members.getByRole("cell", { name: "Healthy" })).toHaveCount(3);
  await expect(members.getByText("leader", { exact: true })).toHaveCount(1);
  await expect(members.getByRole("cell", { name: "active", exact: true })).toHaveCount(3);
  for (const host of wipedHosts) {
    await members.getByRole("row", { name: host.name }).getByRole("button", { name: "Actions…" }).click();
    const details = page.getByRole("dialog", { name: `Actions for ${host.name}` });
    await expect(details).toContainText(`https://${host.address}:2380`);
    await details.getByRole("button", { name: "Close" }).click();
    await expect(details).toBeHidden();
  }
  await expect(page.getByRole("region", { name: "Timeline" }).getByRole("listitem").filter({ hasText: "Install demo" })).toContainText("Done");
  await expect(figure(page, "Last backup")).toContainText(/(ago|now)\s*Scheduled/);
  await expect(figure(page, "Next certificate expiry")).toContainText(/in \d+ d/, { timeout: 40_000 });
  await expect(page.locator("[data-step=tls]")).toHaveAttribute("data-status", "done");
  const { id } = await server.api.healthy("demo");
  expect(await server.api.list(`/clusters/${id}/schedules`)).toMatchObject([{ given: { cron: "0 2 * * *", time_zone: "UTC", enabled: true } }]);

  // The console's own answer for hosts that are in use now.
  await open(page, "/clusters/install");
  await expect(page.getByText("already in a cluster")).toHaveCount(3);
});

test("the overview offers only the spare hosts that are reachable @soak", async ({ page, console: server, wipedHosts }) => {
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts.slice(0, 1), { scheme: "https" });
  const { id } = await server.api.healthy("demo", 1);
  const [, spare, lost] = wipedHosts;
  await logIn(page, server.logins.admin);
  const offers = page.getByRole("group", { name: "Available hosts" }).getByRole("link");
  await page.getByRole("link", { name: "demo", exact: true }).click();
  await expect(offers).toHaveCount(2, { timeout: 30_000 });
  await labAsync(["kill", lost.number]);
  try {
    await open(page, `/clusters/${id}`);
    await expect(offers).toHaveText([`Add ${spare.name}`], { timeout: 30_000 });
  } finally {
    await labAsync(["start", lost.number]);
  }
});
