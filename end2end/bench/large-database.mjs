// large-database: add, restart, snapshot, drill, restore and recover on throttled disks. The baseline is a tenth of the data.

import { readFileSync } from "node:fs";
import { report, withConsole } from "../lib/bench.mjs";
import { MIRROR, addressOf, labAsync, lease } from "../lib/lab.mjs";
import { connect, fill } from "./lib/clients.mjs";
import { dropCacheAt, onHosts, throttle } from "./lib/hosts.mjs";
import { operate, verified } from "./lib/operations.mjs";

/** @typedef {import("../lib/console.mjs").Api} Api */
/** @typedef {{ api: Api, hosts: { id: string }[], server: { child: { pid: number } } }} Bench */
/** @typedef {{ seconds: Record<string, number>, peakMib: number }} Result */

const MIB = Number(process.env.MIB ?? 2048);
const BASELINE_MIB = Number(process.env.BASELINE_MIB ?? 200);
const DISK_MIB_PER_SECOND = Number(process.env.DISK_MIB_PER_SECOND ?? 50);
const HOSTS = (process.env.HOSTS ?? "1,2,3").split(",").map(Number);
const MEMORY_GOAL_MIB = 300;

const etcd = connect(`http://${addressOf(HOSTS[0])}:2379`);
const countKeys = async () => Number((await etcd("/v3/kv/range", { key: btoa("/data/"), range_end: btoa("/data0"), count_only: true })).count);

/**
 * @param {number} mib
 * @param {Bench} bench
 * @returns {Promise<Result>}
 */
async function measure(mib, { api, hosts, server }) {
  await api.install("bench", hosts.slice(0, 1), { quota: String(8 * 2 ** 30), snapshot_count: 1000, daily_backup: false });
  const { id: cluster } = await api.healthy("bench", 1);
  const { keys } = await fill(etcd, mib);
  // A restart drops the Raft log from memory, so that new members receive the database, as they do in an old cluster.
  await labAsync(["exec", HOSTS[0], "systemctl", "restart", "etcd"]);
  await throttle(HOSTS, DISK_MIB_PER_SECOND);

  /** @type {Record<string, number>} */
  const seconds = {};
  const peakMib = () => Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${server.child.pid}/status`, "utf8"))?.[1]) / 1024;
  /** @type {<T>(name: string, work: () => Promise<T>) => Promise<T>} */
  const timed = async (name, work) => {
    const started = performance.now();
    const result = await work();
    seconds[name] = (performance.now() - started) / 1000;
    console.log(`large-database: ${mib} MiB: ${name}: ${seconds[name].toFixed(1)} s, peak memory ${peakMib().toFixed(0)} MiB`);

    if ((await countKeys()) !== keys) throw new Error(`${name} changed the number of keys`);
    return result;
  };

  const others = hosts.slice(1).map(({ id }) => id);
  await timed("add two members", () => operate(api, "add_member", { cluster, members: others.map((host) => ({ host })), download_url: MIRROR }));
  // The hosts share this machine's page cache, from which etcd would otherwise load its database.
  await dropCacheAt(HOSTS, ["ExecStartPre"]);
  await timed("rolling restart", () => operate(api, "rolling_restart", { cluster }));

  const { id: snapshot } = await timed("snapshot with verification", async () =>
    verified(api, `/snapshots/${(await api.post(`/clusters/${cluster}/snapshots`)).id}`));
  await timed("drill on a host", async () =>
    verified(api, `/drills/${(await api.post(`/snapshots/${snapshot}/drills`, { host: others[0] })).id}`));
  await timed("restore in place", () => operate(api, "restore_in_place", { cluster, snapshot }));

  // All hosts use one disk, so delete the data that the restore has kept.
  await onHosts(HOSTS, "rm -rf /var/lib/etcd/aside-*");
  await labAsync(["kill", ...HOSTS.slice(1)]);
  await timed("quorum recovery", () => operate(api, "rescue_cluster", { cluster, unfenced: others }));
  return { seconds, peakMib: peakMib() };
}

/**
 * @param {number} mib
 * @returns {Promise<Result>}
 */
async function measureAndWipe(mib) {
  try {
    return await withConsole(HOSTS, (/** @type {Bench} */ bench) => measure(mib, bench));
  } finally {
    await throttle(HOSTS, 0);
    await labAsync(["wipe", ...HOSTS]);
  }
}

const release = await lease(HOSTS);
try {
  await labAsync(["wipe", ...HOSTS]);
  const small = await measureAndWipe(BASELINE_MIB);
  const large = await measureAndWipe(MIB);

  const baseline_name = `${BASELINE_MIB} MiB`;
  report("large-database", [
    ...Object.entries(large.seconds).map(([name, value]) => ({ name: `${name}, ${MIB} MiB`, unit: "s", value, baseline: small.seconds[name], baseline_name })),
    { name: "peak memory of the console", unit: "MiB", value: large.peakMib, goal: MEMORY_GOAL_MIB, baseline: small.peakMib, baseline_name },
  ]);
} finally {
  release();
}
