// Installation: the .deb and `cargo install --git` give a working console. Upgrade and removal keep the data and the master key.
import type { Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { BINARY, TOP, startConsole } from "../lib/console.mjs";
import { MIRROR, authorize, onHost } from "../lib/lab.mjs";
import { expect, refusal, test, type LabHost } from "./fixtures";
import { consoleKey, expectOutcome, hydrated, live, open, reauthenticateIfAsked } from "./steps";

const PASSWORD = "nine quiet otters swim";
const CONFIG = "/etc/quorate/quorate.toml";
const KEY = "/etc/quorate/master.key";
const FILES = [
  "/usr/bin/quorate", "/usr/lib/systemd/system/quorate.service", CONFIG, "/usr/share/man/man1/quorate.1.gz",
  "/usr/share/bash-completion/completions/quorate", "/usr/share/fish/vendor_completions.d/quorate.fish",
];

let directory = "";
const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: directory, encoding: "utf8" });
const built = (suffix: string) => `${directory}/${readdirSync(directory).find((name) => name.endsWith(suffix))}`;
const lines = (text: string) => text.trim().split("\n");
const verified = (page: Page) => page.getByRole("region", { name: "Snapshots", exact: true }).getByRole("row").filter({ hasNotText: "continuous backup" }).getByText("Verified", { exact: true });

// The package's console has a self-signed certificate.
test.use({ ignoreHTTPSErrors: true });

test.beforeAll(() => {
  directory = mkdtempSync(`${tmpdir()}/quorate-package-`);
  if (process.env.QUORATE_DIST) cpSync(process.env.QUORATE_DIST, directory, { recursive: true });
  else execFileSync("env", ["PACKAGE_GZIP_LEVEL=1", `${TOP}server/package/package.sh`, BINARY, directory]);
});
test.afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Goes from the setup link to a one-member cluster on `member` with a verified snapshot. Returns the URL of its backups page. */
async function installCluster(page: Page, link: string, member: LabHost) {
  await open(page, link);
  await page.getByLabel("Name").fill("anna");
  await page.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await page.getByRole("button", { name: "Create the first admin" }).click();
  await expect(page).toHaveURL(/\/hosts\/add\?first=1$/);
  await hydrated(page);

  authorize([member.number], await consoleKey(page));
  await page.getByLabel("Hosts", { exact: true }).fill(`${member.target} ${member.name}`);
  await page.getByRole("button", { name: "Add 1 host" }).click();
  await page.getByRole("button", { name: `Trust ${member.name}`, exact: true }).click();
  await expect(page.getByRole("row", { name: member.name }).locator(".badge")).toHaveText(/Ready|: /, { timeout: 30_000 });

  await open(page, new URL("/clusters/install", link).href);
  await page.getByLabel("Cluster name").fill("packaged");
  await page.getByRole("checkbox", { name: member.name }).check();
  await page.getByRole("radio", { name: "3.5.16" }).check();
  await page.getByRole("button", { name: "Review the plan" }).click();
  await page.getByRole("button", { name: "Install", exact: true }).click();
  await reauthenticateIfAsked(page, page.getByText(/\d+ of \d+ steps/).first(), PASSWORD);
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  await page.getByRole("link", { name: "View cluster" }).click();
  await expect(page).toHaveURL(/\/clusters\/[^/]+$/);

  const backups = `${page.url()}/backups`;
  await open(page, backups);
  await live(page);
  await expect(verified(page)).toBeVisible({ timeout: 120_000 });
  return backups;
}

test("the .deb runs a console that installs a cluster, and upgrade and removal keep its data @soak", async ({ page, wipedHosts, expectedTrouble }) => {
  test.setTimeout(600_000);
  expectedTrouble.push(...refusal(401, "/rpc/"), ...refusal(403, "/rpc/")); // the request for the password
  const [host, member] = wipedHosts;
  // dpkg needs tar, which lab hosts have only in /opt/lab/bin.
  const sh = (script: string, input?: Buffer): string =>
    onHost(host.number, `set -e; unset TMPDIR; export PATH=/usr/sbin:/usr/bin:/opt/lab/bin DEBIAN_FRONTEND=noninteractive; ${script}`, input).trim();
  const ready = () => expect(() => sh(`quorate healthcheck --config ${CONFIG}`)).toPass({ timeout: 60_000 });
  const pid = () => sh("systemctl show --property=MainPID --value quorate");
  const upgrade = () => sh("dpkg --install /var/tmp/quorate.deb");
  const expectData = async () => {
    await ready();
    await open(page, backups);
    await expect(verified(page)).toBeVisible();
    // An open page would report each stop of the console as a failed request.
    await page.goto("about:blank");
  };

  // The lab has no internet access. A drop-in names its mirror, so that the packaged configuration is tested without edits.
  const dropIns = "/etc/systemd/system/quorate.service.d";
  sh(`mkdir ${dropIns}; printf '[Service]\\nEnvironment=QUORATE_ETCD_DOWNLOAD_URL=${MIRROR}\\n' >${dropIns}/mirror.conf`);
  sh("cat >/var/tmp/quorate.deb", readFileSync(built(".deb")));
  expect(sh("apt-get install --yes /var/tmp/quorate.deb")).toContain("sudo cat /var/lib/quorate/setup-code");
  await ready();
  expect(lines(sh("dpkg --listfiles quorate"))).toEqual(expect.arrayContaining([...FILES, "/usr/share/zsh/vendor-completions/_quorate"]));
  expect(sh("systemctl is-enabled quorate")).toBe("enabled");
  expect(lines(sh(`stat -c '%U %a' ${KEY} /var/lib/quorate`))).toEqual(["root 600", "quorate 700"]);
  expect(sh(`cat /proc/${pid()}/status`)).toMatch(/^NoNewPrivs:\s+1$/m);
  const key = sh(`sha256sum ${KEY}`);

  await expect(() => sh("test -e /var/lib/quorate/setup-code")).toPass({ timeout: 10_000 });
  const link = sh("cat /var/lib/quorate/setup-code");
  expect(link).toContain(`https://${host.address}:8443/setup#`);
  const backups = await installCluster(page, link, member);
  await page.goto("about:blank");

  await test.step("the configuration is unmodified, also after an upgrade from 0.2.0, which keeps its address", async () => {
    const modified = () => sh(`dpkg --verify quorate | grep ${CONFIG} || true`);
    const defaultHost = "/etc/quorate/default-host";
    expect(modified()).toBe("");
    // The state that the 0.2.0 package leaves.
    sh(`mv ${defaultHost} /var/tmp; printf '\\npublic_url = "https://192.0.2.7:8443"\\n' >>${CONFIG}`);
    upgrade();
    expect([modified(), sh(`cat ${defaultHost}`)]).toEqual(["", "192.0.2.7"]);
    sh(`mv /var/tmp/default-host ${defaultHost}; systemctl restart quorate`);
    await ready();
  });

  await test.step("an upgrade obeys policy-rc.d", () => {
    const before = pid();
    sh("printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d");
    upgrade();
    sh("rm /usr/sbin/policy-rc.d");
    expect(pid()).toBe(before);
  });

  await test.step("an upgrade restarts the service and keeps an edited configuration", async () => {
    const config = sh(`echo 'log = "info"' >>${CONFIG}; cat ${CONFIG}`);
    const before = pid();
    expect(upgrade()).not.toContain("setup-code");
    expect([before, "0"]).not.toContain(pid());
    expect(sh(`cat ${CONFIG}`)).toBe(config);
    await expectData();
  });

  await test.step("an upgrade does not start or enable a disabled service", () => {
    sh("systemctl disable --now quorate");
    upgrade();
    expect([pid(), sh("systemctl is-enabled quorate || true")]).toEqual(["0", "disabled"]);
    sh("systemctl enable --now quorate");
  });

  for (const removal of ["remove", "purge"]) {
    await test.step(`${removal} stops the service and keeps the data`, async () => {
      await ready();
      const running = pid();
      sh(`apt-get ${removal} --yes quorate; test ! -e /usr/bin/quorate; test ! -e /proc/${running}; test -s /var/lib/quorate/quorate.db`);
      expect(sh(`sha256sum ${KEY}`)).toBe(key);
      sh("apt-get install --yes /var/tmp/quorate.deb");
      await expectData();
    });
  }

  await test.step("a database without its master key does not get a new key", () => {
    sh(`apt-get purge --yes quorate; rm ${KEY}`);
    expect(sh("apt-get install --yes /var/tmp/quorate.deb 2>&1")).toContain(`${KEY} is missing`);
    sh(`test ! -e ${KEY}`);
  });
  expect(sh("journalctl --unit quorate --no-pager --output cat | grep 'panicked at' || true")).toBe("");
});

test("cargo install --git produces a complete console @soak-install", async ({ page, wipedHosts, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/"), ...refusal(403, "/rpc/"));
  const dataDir = `${directory}/data`;
  const server = await startConsole({ dataDir, log: "ignore", env: { QUORATE_ETCD_DOWNLOAD_URL: MIRROR } });
  try {
    await expect.poll(() => existsSync(`${dataDir}/setup-code`)).toBe(true);
    await installCluster(page, readFileSync(`${dataDir}/setup-code`, "utf8").trim(), wipedHosts[0]);
    await expect(page.locator("body")).toHaveCSS("margin", "0px"); // the stylesheet is embedded
    await page.goto("about:blank");
  } finally {
    await server.stop();
  }
});

test("the .rpm and the tarball have the expected contents and checksums @soak", () => {
  expect(lines(run("sha256sum", "--check", "SHA256SUMS"))).toHaveLength(3);
  const rpm = (option: string) => run("rpm", "--dbpath", `${directory}/rpmdb`, "--query", "--package", option, built(".rpm"));
  expect(lines(rpm("--list"))).toEqual(expect.arrayContaining([...FILES, "/usr/share/zsh/site-functions/_quorate"]));
  expect(lines(rpm("--configfiles"))).toEqual([CONFIG]);
  expect(lines(rpm("--requires"))).toEqual(expect.arrayContaining(["glibc >= 2.34", "/usr/bin/curl", "openssh-clients"]));
  for (const script of ["postinstall", "preremove", "postremove"]) {
    expect(rpm("--scripts")).toContain(readFileSync(`${TOP}server/package/${script}.sh`, "utf8").trim());
  }
  const packed = lines(run("tar", "--list", "--file", built(".tar.gz"))).map((path) => path.replace(/^[^/]+\//, ""));
  expect(packed).toEqual(expect.arrayContaining(["quorate", "quorate.service", "quorate.toml", "man1/quorate.1.gz", "completions/_quorate"]));
});
