// demo.mjs DATA_DIR [--check|--screenshots] - sets up the demo on running lab hosts (account, hosts, cluster, keys, snapshot) and stays in the foreground.
// The data belongs to its hosts: when these were made again (or the set-up did not get to its end), all is made anew.

import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Api, TOP, addUser, createToken, freePort, newPassword, startConsole, until } from "../lib/console.mjs";
import { check } from "./check.mjs";
import { SAMPLE_KEYS, addSampleKeys, takeSnapshot } from "./sample.mjs";
import { identity, lab, onHost } from "../lib/lab.mjs";

const [home, mode] = process.argv.slice(2);
// Three members, three hosts for the install wizard, and one host to add as a member.
const NUMBERS = [1, 2, 3, 4, 5, 6, 7];
const data = `${home}/data`;
const loginFile = `${home}/login.json`;
const started = Date.now();
const say = (text) => console.log(`demo: ${text}`);
const seconds = () => `${((Date.now() - started) / 1000).toFixed(1)} s`;

/** The login of a demo that was set up on exactly these hosts. */
function keptLogin() {
  if (!existsSync(loginFile)) return undefined;
  const login = JSON.parse(readFileSync(loginFile, "utf8"));
  return login.hosts === identity(NUMBERS) && existsSync(data) ? login : undefined;
}

function freshLogin() {
  const used = NUMBERS.some((number) => onHost(number, "ls /usr/bin/etcd 2>/dev/null || true") !== "");
  if (existsSync(home) || used) {
    say("the saved data does not match the lab hosts; resetting both");
    rmSync(home, { recursive: true, force: true });
    lab(["wipe", ...NUMBERS]);
  }
  mkdirSync(data, { recursive: true, mode: 0o700 });
  const login = { name: "admin", password: newPassword() };
  addUser(data, login.name, "admin", login.password);
  return { ...login, token: createToken(data, "demo", "admin") };
}

async function setUp(api, login) {
  say(`registering ${NUMBERS.length} hosts`);
  const hosts = await api.addLabHosts(NUMBERS);
  say("installing etcd 3.5.37 with mutual TLS on lab1, lab2 and lab3");
  await api.install("demo", hosts.slice(0, 3), { scheme: "https", version: "3.5.37", daily_backup: true }, { onStep: (step, at) => say(`  ${at.steps_done + 1}/${at.steps_total} ${step}`) });
  const view = await api.healthy("demo");
  say(`cluster demo has ${view.members.length} members`);
  say(`writing ${SAMPLE_KEYS.size} sample keys`);
  await addSampleKeys(api, view.id);
  say("taking and verifying a snapshot");
  await until("the first daily and base snapshots", 60, async () => (await api.list("/snapshots?state=good")).length > 1);
  await takeSnapshot(api, view.id);
  // Written last: a set-up that was cut short is made again.
  writeFileSync(loginFile, JSON.stringify({ ...login, hosts: identity(NUMBERS) }), { mode: 0o600 });
}

lab(["mirror"]);
const kept = keptLogin();
const login = kept ?? freshLogin();
const server = await startConsole({
  dataDir: data,
  port: await freePort(3000),
  args: ["--etcd-download-url", "http://10.77.0.1:8000"],
});
let leaving = false;
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  process.on(signal, async () => {
    leaving = true;
    await server.stop();
    process.exit(0);
  });
}

try {
  const api = new Api(server.url, login.token);
  if (!kept) await setUp(api, login);
  const workload = readFileSync(new URL("workload.sh", import.meta.url));
  for (const number of [2, 3]) onHost(number, "cat >/root/demo-client && install /root/demo-client /usr/local/bin", workload);
  onHost(2, "demo-client light");
  if (mode === "--check") {
    await check(api, server.url, login);
  } else if (mode === "--screenshots") {
    const options = { cwd: `${TOP}end2end`, stdio: "inherit", env: { ...process.env, DEMO_URL: server.url } };
    const { status } = spawnSync("npx", ["--no-install", "playwright", "test", "--config", "demo"], options);
    if (status !== 0) throw new Error("the tutorial failed; its trace is in target/playwright/tutorial");
  } else {
    say(`ready in ${seconds()}\n\n  ${server.url}\n  user      ${login.name}\n  password  ${login.password}\n
  The login is saved in ${loginFile}.
  Use the spare hosts lab4 to lab7 to install a second cluster or add a member, or follow docs/tutorial.md.
  Ctrl-C stops the console and keeps the hosts. 'make demo-down' removes the hosts and data.\n`);
    await server.ended;
    if (!leaving) throw new Error("the console exited unexpectedly");
  }
} catch (error) {
  if (!leaving) {
    console.error(`demo: ${error.message}`);
    process.exitCode = 1;
  }
} finally {
  await server.stop();
}
