// A cluster that was installed by hand, with an old Patroni on top, gets ready for production by its readiness list alone.
import type { Page } from "@playwright/test";
import { type ChildProcess, execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Api, BINARY, TOP, createToken } from "../lib/console.mjs";
import { onHost, serveFromHost, writeOnHost } from "../lib/lab.mjs";
import { Patroni } from "../lib/patroni.mjs";
import { type LabHost, expect, refusal, test } from "./fixtures";
import { expectOutcome, fillLogin, live, open, reauthenticate, shots, shotsWideAndNarrow } from "./steps";

const MAX_FORMS_AND_PLANS = 12;
const SCOPE = "pg-main";
const CLIENT_DIRECTORY = "/etc/etcd-client";

/** Presses only primary buttons, and notes each form, plan and confirmation that it submits. */
class User {
  readonly formsAndPlans: string[] = [];
  /** Dialogs without a field. */
  readonly confirmations: string[] = [];
  private pictures = 0;

  constructor(private readonly page: Page) {}

  /** Fails unless `label` is the only primary button that can be pressed. */
  async press(label: string) {
    const front = this.page.locator("dialog[open], body:not(:has(dialog[open]))");
    const primary = front.locator(".button-primary:visible:not(:disabled)");
    await expect(primary).toHaveText([label], { timeout: 90_000 });
    await this.look(label, shots);

    const submits = await primary.evaluate((button) => {
      const around = button.closest("form, dialog, [aria-label=Plan]");
      if (!around || button.matches("a")) return null;
      return around.matches("[aria-label=Plan]") || around.querySelector("input, select, textarea") ? "formsAndPlans" : "confirmations";
    });
    if (submits) this[submits].push(label);
    expect(this.formsAndPlans.length, this.formsAndPlans.join(", ")).toBeLessThanOrEqual(MAX_FORMS_AND_PLANS);
    await primary.click();
  }

  async download(file: string): Promise<Buffer> {
    const [download] = await Promise.all([this.page.waitForEvent("download", { timeout: 0 }), this.press(`Download ${file}`)]);
    return readFileSync(await download.path());
  }

  async finishOperation() {
    await expectOutcome(this.page.getByText("Done and verified"), 180_000);
    await this.press("View cluster");
  }

  async look(name: string, take = shotsWideAndNarrow) {
    const number = String((this.pictures += 1)).padStart(2, "0");
    await take(this.page, `production-${number}-${name.toLowerCase().match(/\w+/g)!.join("-")}`);
  }
}

/** A client that watches a key, and answers each change by writing another. */
class Billing {
  constructor(private readonly host: number) {}

  start(endpoints: string[]) {
    writeOnHost(this.host, "/etc/billing.env", `export ETCDCTL_ENDPOINTS=${endpoints.join()}\n`);
    writeOnHost(this.host, "/usr/local/bin/billing", `#!/bin/sh
. /etc/billing.env
exec etcdctl watch /billing/request -- sh -c 'etcdctl put /billing/response "$ETCD_WATCH_VALUE"'
`, "-m 755");
    onHost(this.host, "systemd-run --quiet --unit billing /usr/local/bin/billing");
  }

  restartWith(environmentFile: string) {
    onHost(this.host, `cp ${environmentFile} /etc/billing.env && systemctl restart billing`);
  }

  etcdctl(args: string): string {
    return onHost(this.host, `. /etc/billing.env; etcdctl ${args}`);
  }

  async expectToWork(request: string) {
    // The watch misses a request that is sent before it has begun.
    const answer = () => this.etcdctl(`put /billing/request ${request} && etcdctl get --print-value-only /billing/response`);
    await expect.poll(answer).toContain(request);
  }
}

/** Runs the commands of a download's README as they are written. */
function unpack(host: number, name: string, archive: Buffer) {
  writeOnHost(host, `/root/${name}.tar.gz`, archive);
  const commands = onHost(host, `tar -xzOf /root/${name}.tar.gz ${name}/README.txt`).match(/^(mkdir|tar|chown) .*/gm)!;
  onHost(host, `set -e; cd /root\n${commands.join("\n").replace("APPLICATION_USER", "root")}`);
}

const starts = (host: number, unit: string) => onHost(host, `journalctl -u ${unit} -o cat`).match(new RegExp(`^Started ${unit}`, "gm"))?.length;

function installByHand(hosts: LabHost[]) {
  const peers = hosts.map(({ name, address }) => `${name}=http://${address}:2380`).join();
  execFileSync(`${TOP}end2end/lab/install-by-hand.sh`, ["orders", "new", peers, ...hosts.map(({ number }) => String(number))]);
}

let s3: { port: number; bucket: string; key: string; secret: string };
let s3Process: ChildProcess;
const webhook = createServer((_, response) => response.writeHead(200, { connection: "close" }).end());

test.beforeEach(async ({ wipedHosts }) => {
  s3Process = serveFromHost(wipedHosts[2].number, `${TOP}target/debug/s3-server`);
  s3 = JSON.parse(String(await once(s3Process.stdout!, "data")));
  await once(webhook.listen(0, "127.0.0.1"), "listening");
});

test.afterEach(async ({ hostNumbers }, info) => {
  s3Process.stdin!.end();
  webhook.close();
  for (const host of hostNumbers) {
    await info.attach(`clients on lab${host}`, { body: onHost(host, "journalctl -u patroni -u writer -u billing -n 2000") });
    onHost(host, "for unit in writer billing patroni; do systemctl stop $unit || true; done");
  }
});

test("a cluster with an old Patroni gets ready for production by primary buttons, without a failed write @soak", async ({ page, freshConsole: server, wipedHosts, expectedTrouble }, info) => {
  test.setTimeout(1_200_000);
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  const dialog = page.getByRole("dialog");
  const step = (code: string) => region("Readiness").locator(`[data-step=${code}]`);
  const numbers = wipedHosts.map((host) => host.number);
  const [primary, replica, third] = wipedHosts;
  const [user, patroni, billing] = [new User(page), new Patroni(SCOPE, [primary.number, replica.number]), new Billing(third.number)];
  const nodeRow = (host: LabHost) => page.getByRole("table", { name: "Patroni nodes" }).getByRole("row", { name: `pg${host.number}` });

  await test.step("start from plain HTTP, with clients", async () => {
    installByHand(wipedHosts);
    await patroni.start(numbers);
    billing.start(wipedHosts.map(({ address }) => `http://${address}:2379`));
    await billing.expectToWork("plain");
  });

  const admin = server.addAdmin();
  const token = createToken(server.dataDir, admin.name, "admin");
  await new Api(server.url, token).addLabHosts(numbers);
  await open(page, `${server.url}/login`);
  await fillLogin(page, admin.name, admin.password);
  await live(page);
  // A login counts as a password confirmation for five minutes, so the machine's speed decides when this dialog appears.
  expectedTrouble.push(...refusal(403, "/rpc/"));
  await page.addLocatorHandler(page.getByRole("dialog", { name: "Confirm your password" }), () => reauthenticate(page, admin.password));

  await test.step("adopt", async () => {
    await page.getByRole("link", { name: "Adopt an existing cluster" }).click();
    await page.getByLabel("Cluster name").fill("orders");
    await page.getByLabel("Endpoint").fill(primary.address);
    await user.press("Review the plan");
    await user.press("Adopt");
    await user.finishOperation();
    await expect(nodeRow(primary)).toContainText(/Leader.*3\.0\.2/);
    await expect(nodeRow(replica)).toContainText(/Replica.*3\.0\.2/);
  });

  await test.step("backups, a restore drill and alerts", async () => {
    await user.press("Add backup storage");
    const fields = { "Bucket": s3.bucket, "Endpoint": `http://${third.address}:${s3.port}`, "Access key ID": s3.key, "Secret access key": s3.secret };
    for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
    await user.press("Test and save");
    expect(String(await user.download("identity.txt"))).toContain("AGE-SECRET-KEY-");
    await user.press("Mark all as saved");
    await user.press("Run restore drill");

    await user.press("Add channel");
    await dialog.getByLabel("Name", { exact: true }).fill("On call");
    await dialog.getByLabel("URL", { exact: true }).fill(`http://127.0.0.1:${(webhook.address() as AddressInfo).port}/`);
    await Promise.all([once(webhook, "request"), user.press("Save")]);
  });

  await test.step("the patch release and compaction", async () => {
    await expect(step("patch_release"), "an early step says what a later one needs").toContainText("Patroni 3.0.2");
    await user.press("Upgrade to 3.5.37…");
    await user.press("Upgrade");
    await user.finishOperation();
    await user.press("Enable compaction…");
    await user.press("Change");
    await user.finishOperation();
    await patroni.assertNoFailedWrite();
  });

  const archives = await test.step("applications", async () => {
    await user.press("Add application");
    await expect(page.getByLabel("Key prefixes")).toHaveValue(`/service/${SCOPE}/`);
    await user.press("Add application");
    const forPatroni = await user.download(`patroni-${SCOPE}.tar.gz`);
    await user.press("Add next application");
    await expect(page.getByLabel("Key prefixes")).toHaveValue("/billing/");
    await page.getByLabel("Client", { exact: true }).selectOption("etcdctl or gRPC library");
    await user.press("Add application");
    const forBilling = await user.download("billing.tar.gz");
    await user.press("Back to overview");
    return { forPatroni, forBilling };
  });

  const clientRow = (name: string) => region("Clients").getByRole("row", { name });
  const patroniClients = patroni.numbers.map((number: number) => `Patroni node pg${number} of ${SCOPE}`);
  // The console can judge only a connection with traffic.
  const expectBillingRow = (text: RegExp) => expect.poll(async () => {
    billing.etcdctl("put /billing/request traffic");
    return (await clientRow(`etcdctl on ${third.name}`).allTextContents()).join();
  }, { intervals: [1000], timeout: 60_000 }).toMatch(text);
  const runShownCommand = async (panel: string, text: string) => patroni.shell(await region(panel).locator("code", { hasText: text }).innerText());
  const closePlainHttp = async () => {
    await user.press("Close plain HTTP");
    await expect(dialog).toBeVisible();
    await user.press("Close plain HTTP");
  };

  await test.step("plain HTTP stays open while Patroni has not moved", async () => {
    await user.press("Enable TLS…");
    await user.press("Enable TLS");
    await expectOutcome(page.getByRole("button", { name: "Close plain HTTP" }), 240_000);
    for (const name of patroniClients) await expect(clientRow(name)).toContainText("Not moved");
    await expectBillingRow(/Not moved.*Plain traffic/);

    expectedTrouble.push(...refusal(409, "/rpc/"));
    await closePlainHttp();
    for (const name of patroniClients) await expect(page.getByRole("alert").filter({ hasText: name })).toBeVisible();
    await user.look("refused");
    for (const { address } of wipedHosts) expect((await fetch(`http://${address}:2379/health`)).ok).toBe(true);
  });

  await test.step("each client restarts with its download", async () => {
    await expect(region("Restart Patroni")).toContainText("Upgrade Patroni");
    await runShownCommand("Restart Patroni", "patronictl pause");
    for (const number of patroni.numbers) {
      unpack(number, `patroni-${SCOPE}`, archives.forPatroni);
      patroni.configure(number, onHost(number, `cat ${CLIENT_DIRECTORY}/patroni-${SCOPE}/patroni.yml`));
      patroni.installCurrentRelease(number);
      await patroni.restart(number);
    }
    unpack(third.number, "billing", archives.forBilling);
    billing.restartWith(`${CLIENT_DIRECTORY}/billing/etcdctl.env`);

    for (const name of patroniClients) await expect(clientRow(name)).toContainText("It has restarted", { timeout: 60_000 });
    await expectBillingRow(/TLS on \d+ of/);
    await closePlainHttp();
    await expectOutcome(page.getByText("Done and verified"), 180_000);
    await runShownCommand("Resume Patroni", "patronictl resume");
    await user.press("View cluster");
    await patroni.assertLeaderLockIsRenewed();
    await patroni.assertNoFailedWrite();
  });

  await test.step("authentication and space reclamation", async () => {
    await user.press("Enable authentication…");
    await expect(region("Plan")).toContainText(`etcdctl on ${third.name}`, { timeout: 60_000 });
    await page.locator("input[name=confirm]").fill("orders");
    await user.press("Apply");
    await user.finishOperation();
    await user.press("Enable…");
    await user.press("Enable");
    await expect(region("Readiness").getByRole("heading")).toHaveText("Ready for production");
  });

  await test.step("the clients work, after one restart each", async () => {
    await billing.expectToWork("secured");
    expect(() => billing.etcdctl(`get /service/${SCOPE}/leader`)).toThrow("permission denied");
    for (const { address } of wipedHosts) await expect(fetch(`http://${address}:2379/health`)).rejects.toThrow();
    await expect(nodeRow(primary)).toContainText(/Leader.*running.*5\.0\.0/);
    await expect(nodeRow(replica)).toContainText(/Replica.*streaming.*5\.0\.0/);
    await expect(region("Patroni")).toContainText("Replica available");
    const [scopes, nodes] = await region("Patroni").getByRole("table").evaluateAll((tables) => tables.map((table) => table.getBoundingClientRect().toJSON()));
    expect(nodes.top, "the tables do not overlap").toBeGreaterThanOrEqual(scopes.bottom);
    await user.look("ready");

    await patroni.assertLeaderLockIsRenewed();
    await patroni.assertNoFailedWrite();
    expect([starts(primary.number, "patroni"), starts(replica.number, "patroni"), starts(third.number, "billing")]).toEqual([2, 2, 2]);
    // The first attempt to close plain HTTP was refused.
    expect(user.confirmations).toEqual(["Mark all as saved", "Close plain HTTP", "Close plain HTTP", "Enable"]);
    info.annotations.push({ type: `${user.formsAndPlans.length} forms and plans`, description: user.formsAndPlans.join(", ") });
  });

  await test.step("the report and the daily check", async () => {
    await region("Readiness").getByRole("link", { name: "Report" }).click();
    await expect(page.getByRole("heading", { level: 1, name: "Audit report" })).toBeVisible();
    await expect(region("Readiness").getByRole("cell", { name: "Done", exact: true })).toHaveCount(10);
    for (const prefix of [`/service/${SCOPE}/`, "/billing/"]) await expect(region("etcd users")).toContainText(`readwrite on prefix ${prefix}`);
    await user.look("report");
    await page.pdf({ format: "A4", path: `${TOP}target/playwright/shots/production-report.pdf` });

    const env = { ...process.env, QUORATE_URL: server.url, QUORATE_TOKEN: token };
    const check = spawnSync(BINARY, ["ctl", "check", "--strict"], { env, encoding: "utf8" });
    expect(check.stdout, check.stderr).toBe("QUORATE OK - 1 cluster, no problems.\n");
    expect(check.status).toBe(0);
  });
});
