// static-pods: a restore of three kubeadm static pods against an equivalent script, and the longest write gap during a rolling restart.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { Agent, request } from "node:https";
import { median, report, withConsole } from "../lib/bench.mjs";
import { TOP, until } from "../lib/console.mjs";
import { addressOf, lab, onHost } from "../lib/lab.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const MB = Number(process.env.QUORATE_BENCH_RESTORE_MB ?? 100);
const MEMBERS = [1, 2, 3];
const BUMP = "1000000000";

/** @type {{restore: number[], script: number[], gap: number[]}} */
const results = { restore: [], script: [], gap: [] };

/** Runs a script of the lab on all members, and returns the seconds that it took. @type {(name: string, ...args: string[]) => number} */
function labScript(name, ...args) {
  const words = [`LAB_DIR=${process.env.LAB_DIR ?? ""}`, `${TOP}end2end/lab/${name}`, ...args, ...MEMBERS.map(String)];
  const begun = performance.now();
  if (process.getuid?.() === 0) execFileSync("env", words);
  else execFileSync("sudo", ["-n", "env", ...words]);
  return (performance.now() - begun) / 1000;
}

/** @param {{api: import("../lib/console.mjs").Api, hosts: {id: string}[], dataDir: string}} site */
async function measure({ api, hosts, dataDir }) {
  const [ca, cert, key] = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"].map((name) => onHost(1, `cat /etc/kubernetes/pki/etcd/${name}`));
  const agent = new Agent({ ca, cert, key, keepAlive: true });
  /** @type {(member: number, body: string, timeout: number) => Promise<boolean>} */
  const put = (member, body, timeout) =>
    new Promise((resolve) => {
      const options = { method: "POST", agent, signal: AbortSignal.timeout(timeout) };
      request(`https://${addressOf(member)}:2379/v3/kv/put`, options, (response) => resolve(response.resume().statusCode === 200))
        .on("error", () => resolve(false))
        .end(body);
    });
  /** @type {(operation: string, state: string) => Promise<{started_at: number, updated_at: number}>} */
  const reaches = (operation, state) =>
    until(`operation ${operation} ${state}`, 900, async () => {
      const { summary } = await api.get(`/operations/${operation}`);
      if (summary.state === "stuck") throw new Error(summary.reason);
      return summary.state === state && summary;
    }, 200);
  /** @type {(snapshot: string) => Promise<unknown>} */
  const verified = (snapshot) =>
    until("snapshot verification", 600, async () => {
      const row = await api.get(`/snapshots/${snapshot}`);
      if (row.problem) throw new Error(row.problem);
      return row.content;
    });

  await api.run("adopt_cluster", { name: "bench", host: hosts[0].id, credentials_from_host: true });
  const { id: cluster } = await api.healthy("bench", 3);
  const restart = () => api.run("rolling_restart", { cluster }, { seconds: 900 });
  for (let round = 1; round <= ROUNDS; round += 1) results.gap.push(await longestGap(MEMBERS, (member) => put(member, PUT, 1000), restart));

  for (let n = 0; n < MB * 2; n += 1) {
    const body = JSON.stringify({ key: btoa(`bench/${n}`), value: randomBytes(512 * 1024).toString("base64") });
    if (!(await put(1, body, 30000))) throw new Error(`cannot write value ${n}`);
  }
  const keys = String(MB * 2 + 1); // including the writer's key
  const { id: snapshot } = await api.post(`/clusters/${cluster}/snapshots`);
  await verified(snapshot);
  for (let round = 1; round <= ROUNDS; round += 1) {
    const operation = await api.begin("restore_in_place", { cluster, snapshot, bump: { by: "revisions", number: BUMP } });
    const waiting = await reaches(operation, "waiting");
    results.restore.push((waiting.updated_at - waiting.started_at) / 1000);
    await api.post(`/operations/${operation}/proceed`);
    await reaches(operation, "done");
    await api.healthy("bench", 3, 60);
    // Verification of the safety snapshot must not slow down the next measurement.
    for (const saved of await api.list(`/snapshots?cluster=${cluster}`)) await verified(saved.id);
  }
  // The script runs last, because it changes the cluster ID without the console.
  const download = await fetch(`${api.url}/api/v1/snapshots/${snapshot}/file`, { headers: { authorization: `Bearer ${api.token}` } });
  const file = `${dataDir}/by-hand.db`;
  writeFileSync(file, Buffer.from(await download.arrayBuffer()));
  for (let round = 1; round <= ROUNDS; round += 1) results.script.push(labScript("restore-pods-by-hand.sh", file, `by-hand-${round}`, BUMP, keys));
}

lab(["wipe", ...MEMBERS]);
labScript("kubeadm.sh", "external");
await withConsole(MEMBERS, measure);
report("static-pods", [
  { name: `restore of ${MB} MiB until verified`, unit: "s", value: median(results.restore), samples: ROUNDS, baseline_name: "shell script", baseline: median(results.script), ratio_goal: 1 },
  { name: "longest write gap: rolling restart", unit: "ms", value: median(results.gap), samples: ROUNDS, goal: 200 },
]);
