// static-pods: a restore of three kubeadm static pods against an equivalent script, and the longest write gap during a rolling restart.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { tmpdir } from "node:os";
import { median, report, withConsole } from "../lib/bench.mjs";
import { TOP, until } from "../lib/console.mjs";
import { addressOf, lab, onHost } from "../lib/lab.mjs";
import { alternate, comparison } from "../lib/rounds.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 7), RESTARTS = Math.min(ROUNDS, 3);
const MB = Number(process.env.QUORATE_BENCH_RESTORE_MB ?? 100);
const MEMBERS = [1, 2, 3];
const BUMP = "1000000000";

/** @typedef {import("../lib/console.mjs").Api} Api */

/** Runs a script of the lab on all members, and returns the seconds that it took. @type {(name: string, ...args: string[]) => number} */
function labScript(name, ...args) {
  const words = [`LAB_DIR=${process.env.LAB_DIR ?? ""}`, `${TOP}end2end/lab/${name}`, ...args, ...MEMBERS.map(String)];
  const begun = performance.now();
  if (process.getuid?.() === 0) execFileSync("env", words);
  else execFileSync("sudo", ["-n", "env", ...words]);
  return (performance.now() - begun) / 1000;
}

/** @type {(api: Api, operation: string, state: string) => Promise<{started_at: number, updated_at: number}>} */
const reaches = (api, operation, state) =>
  until(`operation ${operation} ${state}`, 900, async () => {
    const { summary } = await api.get(`/operations/${operation}`);
    if (summary.state === "stuck") throw new Error(summary.reason);
    return summary.state === state && summary;
  }, 200);

/** @type {(api: Api, snapshot: string) => Promise<unknown>} */
const verified = (api, snapshot) =>
  until("snapshot verification", 600, async () => {
    const row = await api.get(`/snapshots/${snapshot}`);
    if (row.problem) throw new Error(row.problem);
    return row.content;
  });

/**
 * Adopts the cluster with a new console, because the script changes the cluster ID between the measurements.
 * @type {<T>(use: (api: Api, cluster: string) => Promise<T>) => Promise<T>}
 */
const withCluster = (use) =>
  withConsole(MEMBERS, async (/** @type {{api: Api, hosts: {id: string}[]}} */ { api, hosts }) => {
    await api.run("adopt_cluster", { name: "bench", host: hosts[0].id, credentials_from_host: true, daily_backup: false });
    return use(api, (await api.healthy("bench", 3)).id);
  });

/** @type {(api: Api, cluster: string) => Promise<string>} */
async function takeSnapshot(api, cluster) {
  // The verification of another snapshot must not slow down the measurement.
  const { id } = await api.post(`/clusters/${cluster}/snapshots`);
  for (const saved of await api.list(`/snapshots?cluster=${cluster}`)) await verified(api, saved.id);
  return id;
}

/** @type {(api: Api, cluster: string) => Promise<number>} */
async function restore(api, cluster) {
  // Every restore keeps the previous data, and all hosts use one disk.
  for (const member of MEMBERS) onHost(member, "rm -rf /var/lib/etcd/aside-*");
  const snapshot = await takeSnapshot(api, cluster);

  const operation = await api.begin("restore_in_place", { cluster, snapshot, bump: { by: "revisions", number: BUMP } });
  const waiting = await reaches(api, operation, "waiting");
  await api.post(`/operations/${operation}/proceed`);
  await reaches(api, operation, "done");
  await api.healthy("bench", 3, 60);
  return (waiting.updated_at - waiting.started_at) / 1000;
}

lab(["wipe", ...MEMBERS]);
labScript("kubeadm.sh", "external");
const [ca, cert, key] = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"].map((name) => onHost(MEMBERS[0], `cat /etc/kubernetes/pki/etcd/${name}`));
const agent = new Agent({ ca, cert, key, keepAlive: true });
/** @type {(member: number, body: string, timeout: number) => Promise<boolean>} */
const put = (member, body, timeout) =>
  new Promise((resolve) => {
    const options = { method: "POST", agent, signal: AbortSignal.timeout(timeout) };
    request(`https://${addressOf(member)}:2379/v3/kv/put`, options, (response) => resolve(response.resume().statusCode === 200))
      .on("error", () => resolve(false))
      .end(body);
  });

const directory = mkdtempSync(`${tmpdir()}/quorate-bench-`), file = `${directory}/by-hand.db`;
process.on("exit", () => rmSync(directory, { recursive: true }));

/** @type {number[]} */
const gaps = [];
await withCluster(async (api, cluster) => {
  const restart = () => api.run("rolling_restart", { cluster }, { seconds: 900 });
  for (let round = 1; round <= RESTARTS; round += 1) gaps.push(await longestGap(MEMBERS, (member) => put(member, PUT, 1000), restart));

  for (let n = 0; n < MB * 2; n += 1) {
    const body = JSON.stringify({ key: btoa(`bench/${n}`), value: randomBytes(512 * 1024).toString("base64") });
    if (!(await put(MEMBERS[0], body, 30000))) throw new Error(`cannot write value ${n}`);
  }
  const snapshot = await takeSnapshot(api, cluster);
  const download = await fetch(`${api.url}/api/v1/snapshots/${snapshot}/file`, { headers: { authorization: `Bearer ${api.token}` } });
  writeFileSync(file, Buffer.from(await download.arrayBuffer()));
});

const keys = String(MB * 2 + 1); // including the writer's key
const samples = await alternate("static-pods", ROUNDS, {
  console: () => withCluster(restore),
  "shell script": (round) => labScript("restore-pods-by-hand.sh", file, `by-hand-${round}`, BUMP, keys),
});
report("static-pods", [
  { name: `restore of ${MB} MiB until verified`, ...comparison(samples, "shell script"), ratio_goal: 1 },
  { name: "longest write gap: rolling restart", unit: "ms", value: median(gaps), samples: RESTARTS, goal: 200 },
]);
