// The preselected source has every write that the continuous backup recorded.
import { execFileSync } from "node:child_process";
import type { Page } from "@playwright/test";
import { BINARY, until } from "../lib/console.mjs";
import { restartWithoutData } from "../lib/data_loss.mjs";
import { MIRROR, labAsync, onHost } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import type { LabHost, TestConsole } from "./fixtures";
import { expectOutcome, live, logIn, open, shotsWideAndNarrow } from "./steps";

const KEYS = 50;
const countKeys = (host: LabHost) => JSON.parse(onHost(host.number, "etcdctl get /new/ --prefix -w json")).count;

/** The plan that `quorate ctl` prints. */
function dryRun(server: TestConsole, args: string[], input = "") {
  const env = { ...process.env, QUORATE_URL: server.url, QUORATE_TOKEN: server.api.token };
  return JSON.parse(execFileSync(BINARY, ["ctl", ...args, "--dry-run", "--output", "json"], { env, input, encoding: "utf8" }));
}

async function install(server: TestConsole, hosts: { id: string }[]) {
  await server.api.install("demo", hosts, { daily_backup: true });
  const { id } = await server.api.healthy("demo", hosts.length);
  await until("a base snapshot", 120, async () => (await server.api.get(`/clusters/${id}/continuous-backup`)).windows[0]);
  return id;
}

/** Writes keys that no snapshot has, and returns the last revision once the log has it. */
async function record(server: TestConsole, id: string, host: LabHost) {
  onHost(host.number, `for n in $(seq ${KEYS}); do etcdctl put /new/$n value; done`);
  const { revision } = JSON.parse(onHost(host.number, "etcdctl get /new/1 -w json")).header;
  const isRecorded = async () => (await server.api.get(`/clusters/${id}/continuous-backup`)).windows.at(-1).to_revision === String(revision);
  await until("the log has the keys", 120, isRecorded);
  return revision;
}

async function runAndOpen(page: Page, button: string) {
  await page.getByLabel("Name", { exact: true }).fill("demo");
  await expect(page.locator("main .button-primary:visible, main .button-danger:visible")).toHaveText([button]);
  await page.getByRole("button", { name: button, exact: true }).click();
  await expectOutcome(page.getByText("Clients are shut out"), 240_000);
  await page.getByRole("button", { name: "Open to clients" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Open to clients" }).click();
  await expectOutcome(page.getByText("Done and verified"), 120_000);
}

test("the fix of an emptied cluster brings back every recorded write @soak", async ({ page, console: server, wipedHosts }) => {
  test.setTimeout(600_000);
  const id = await install(server, await server.api.addLabHosts(wipedHosts.map((host) => host.number)));
  const revision = await record(server, id, wipedHosts[0]);
  restartWithoutData(wipedHosts.map((host) => host.number));

  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${id}`);
  await live(page);
  const banner = page.locator(".banner");
  await expect(banner).toContainText(`The continuous backup has the writes up to revision ${revision}.`, { timeout: 120_000 });
  await shotsWideAndNarrow(page, "newest-data-loss");

  const { params } = dryRun(server, ["restore", "demo"]);
  expect((await server.api.get(`/snapshots/${params.snapshot}`)).revision).toBe(String(revision));

  await open(page, `/clusters/${id}/restore`);
  await expect(page.getByRole("radio", { name: "Newest good data" })).toBeChecked();
  await shotsWideAndNarrow(page, "newest-data-form");

  await open(page, `/clusters/${id}`);
  await banner.locator("a.button-primary").click();
  await expect(page.getByText("Everything written since the loss of data is discarded.")).toBeVisible({ timeout: 120_000 });
  await shotsWideAndNarrow(page, "newest-data-plan");
  await runAndOpen(page, "Restore");

  expect(wipedHosts.map(countKeys)).toEqual([KEYS, KEYS, KEYS]);
  const isLost = ({ finding }: { finding: { code: string } }) => finding.code === "data_lost";
  await until("the loss is repaired", 120, async () => !(await server.api.get(`/clusters/${id}/findings`)).some(isLost));
});

test("a recovery prefers the log to a survivor that was cut off @soak", async ({ page, console: server, wipedHosts }) => {
  test.setTimeout(600_000);
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  const id = await install(server, hosts);
  const [survivor, ...lost] = wipedHosts;
  onHost(survivor.number, "systemctl stop etcd");
  const revision = await record(server, id, lost[0]);
  for (const host of lost) await labAsync(["kill", host.number]);

  try {
    const unfenced = hosts.slice(1).map((host: { id: string }) => host.id);
    const plan = await server.api.post("/plans", { kind: "rescue_cluster", params: { cluster: id, unfenced } });
    expect((await server.api.get(`/snapshots/${plan.params.way.snapshot}`)).revision).toBe(String(revision));

    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${id}/rescue`);
    await expect(page.getByRole("radio", { name: `Continuous backup up to revision ${revision}` })).toBeChecked({ timeout: 120_000 });
    for (const host of lost) await page.getByRole("checkbox", { name: new RegExp(`${host.name} is powered off`) }).check();
    await page.getByText("Other recovery options").click();
    await shotsWideAndNarrow(page, "newest-data-rescue");
    await page.getByRole("button", { name: "Review the plan" }).click();
    await expect(page.getByRole("heading", { level: 2, name: plan.title })).toBeVisible({ timeout: 120_000 });
    await runAndOpen(page, "Recover");
    expect(countKeys(survivor)).toBe(KEYS);
  } finally {
    for (const host of lost) await labAsync(["start", host.number]);
  }

  // The next test needs the hosts, which the console now fences.
  const isFenced = ({ kind, state }: { kind: string; state: string }) => kind === "finish_removal" && state === "done";
  await until("both hosts are fenced", 180, async () => (await server.api.list("/operations")).filter(isFenced).length === lost.length);
});

test("the replacement of a lost cluster has every recorded write @soak", async ({ page, console: server, wipedHosts }) => {
  test.setTimeout(600_000);
  const [lost, spare] = wipedHosts;
  const id = await install(server, (await server.api.addLabHosts([lost.number, spare.number])).slice(0, 1));
  const revision = await record(server, id, lost);
  await labAsync(["kill", lost.number]);

  try {
    const required = { from: "demo", purpose: "replacement", install: { name: "next", members: [{ host: spare.name }], download_url: MIRROR } };
    const { params } = dryRun(server, ["run", "restore_new", "-"], JSON.stringify(required));
    expect((await server.api.get(`/snapshots/${params.snapshot}`)).revision).toBe(String(revision));

    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${id}/rescue`);
    await page.getByRole("link", { name: "Restore to a new cluster" }).click({ timeout: 120_000 });
    await expect(page.getByRole("radio", { name: "Newest good data" })).toBeChecked();
    await page.getByRole("radio", { name: "Replacement" }).check();
    await page.getByRole("checkbox", { name: spare.name }).check();
    await page.getByLabel("Download URL").fill(MIRROR);
    await shotsWideAndNarrow(page, "newest-data-replacement");
    await page.getByRole("button", { name: "Review the plan" }).click();
    await page.getByRole("button", { name: "Restore", exact: true }).click({ timeout: 120_000 });
    await expectOutcome(page.getByText("Done and verified"), 240_000);
    expect(countKeys(spare)).toBe(KEYS);
  } finally {
    await labAsync(["start", lost.number]);
  }
});
