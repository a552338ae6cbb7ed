// outage: how long a client cannot write during a restore in place and a quorum recovery on limited disks, and which steps take that time.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { report, withConsole } from "../lib/bench.mjs";
import { until } from "../lib/console.mjs";
import { addressOf, labAsync, lease } from "../lib/lab.mjs";
import { comparison } from "../lib/rounds.mjs";
import { connect, databaseMib, etcdClient, fill, kubernetesClient, readChecksum, transferLeadership } from "./lib/clients.mjs";
import { DATABASE, dropCacheAt, kubeadmAdminTls, kubeadmEtcdTls, labScript, onHosts, throttle } from "./lib/hosts.mjs";
import { operate, verified } from "./lib/operations.mjs";
import { gaps, longest, operationSteps, profile, scriptSteps, seconds, writeDuring } from "./lib/outages.mjs";

/** @typedef {import("./lib/outages.mjs").Write} Write */
/** @typedef {{ api: import("../lib/console.mjs").Api, hosts: { id: string }[] }} Bench */
/** @typedef {{ label: string, setup: string, mib: number }} Case */
/** @typedef {{ id: string, keys: number, checksum: string, etcd: import("./lib/clients.mjs").Call[], clients: import("./lib/clients.mjs").Client[] }} Cluster */

const ALL_CASES = ["restore-warm", "recovery-warm", "restore-cold", "recovery-cold", "restore-kubeadm", "recovery-kubeadm"];
const CASES = process.env.CASES?.split(",") ?? ALL_CASES;
const SIZES = (process.env.MIB ?? "100,2048").split(",").map(Number);
const ROUNDS = Number(process.env.ROUNDS ?? 1);
const DISK_MIB_PER_SECOND = Number(process.env.DISK_MIB_PER_SECOND ?? 50);
const HOSTS = [1, 2, 3];
const [SURVIVOR, ...LOST] = HOSTS;
/** So large that a write's revision shows whether the old or the restored cluster acknowledged it. */
const BUMP = 1_000_000_000;

const directory = mkdtempSync(`${tmpdir()}/quorate-bench-`);
process.on("exit", () => rmSync(directory, { recursive: true }));

/**
 * @param {Case} test
 * @param {Bench} bench
 * @returns {Promise<Cluster>}
 */
async function createCluster({ label, setup, mib }, { api, hosts }) {
  const isKubeadm = setup === "kubeadm";
  if (isKubeadm) await api.run("adopt_cluster", { name: "bench", host: hosts[0].id, credentials_from_host: true, daily_backup: false });
  else await api.install("bench", hosts, { quota: String(8 * 2 ** 30), snapshot_count: 1000 });
  const { id } = await api.healthy("bench");

  const [etcdTls, adminTls] = isKubeadm ? [kubeadmEtcdTls(SURVIVOR), kubeadmAdminTls(SURVIVOR)] : [];
  const etcd = HOSTS.map((host) => connect(`${etcdTls ? "https" : "http"}://${addressOf(host)}:2379`, etcdTls));
  const clients = isKubeadm ? HOSTS.map((host) => kubernetesClient(connect(`https://${addressOf(host)}:6443`, adminTls))) : etcd.map(etcdClient);

  console.log(`${label}: filling the database`);
  const data = await fill(etcd[0], mib);
  if (!isKubeadm) {
    // etcd purges every 30 s, and keeps five files. Until then, the WAL is larger than that of a cluster in use.
    const walFiles = () => onHosts(HOSTS, "ls /var/lib/etcd/member/wal/*.wal | wc -l");
    await until("the purge of old WAL files", 120, async () => (await walFiles()).every((count) => Number(count) <= 5), 1000);
  }
  if (setup === "cold") await dropCacheAt(HOSTS, ["ExecStopPost", "ExecStartPre"]);
  return { id, ...data, etcd, clients };
}

/**
 * Gives each measurement the same start: the first host leads, the databases and WALs are in the page cache, and no data waits to be written.
 * @param {Cluster} cluster
 */
async function prepare({ etcd }) {
  await onHosts(HOSTS, `rm -rf /var/lib/etcd/aside-*; cat ${DATABASE} /var/lib/etcd/member/wal/*.wal >/dev/null; sync`);
  await transferLeadership(etcd, etcd[0]);
  await throttle(HOSTS, DISK_MIB_PER_SECOND);
}

/**
 * Checks on each host that the initial data is unchanged, and that exactly the writes in `kept` remain of the acknowledged `writes`.
 * @param {Cluster} cluster
 * @param {number[]} hosts
 * @param {Write[]} writes
 * @param {Write[]} kept
 */
async function verify({ checksum, etcd, clients }, hosts, writes, kept) {
  await throttle(hosts, 0);
  await Promise.all(hosts.map(async (host) => {
    const index = HOSTS.indexOf(host);
    assert.equal(await readChecksum(etcd[index]), checksum, `lab${host} does not have the initial data`);
    const stored = new Set(await clients[index].list());
    assert.deepEqual(writes.filter(({ name }) => stored.has(name)), kept, `lab${host} has lost an acknowledged write, or kept a discarded write`);
  }));
}

/**
 * Runs a restore that bumps the revision by `bump`, and returns the longest gap between the client's writes.
 * @param {string} label
 * @param {Cluster} cluster
 * @param {number} bump
 * @param {() => Promise<import("./lib/outages.mjs").Step[]>} restore
 */
async function measureRestore(label, cluster, bump, restore) {
  await prepare(cluster);
  const { writes, result: steps } = await writeDuring(cluster.clients, restore);
  const opened = writes.findIndex(({ revision }) => revision > bump);
  assert(opened > 0, "the client did not write to both the old and the restored cluster");

  const allGaps = gaps(writes), outage = longest(allGaps);
  const switchover = seconds({ from: writes[opened - 1].at, to: writes[opened].at });
  console.log(`${label}: outage ${seconds(outage).toFixed(2)} s; ${switchover.toFixed(2)} s from the old cluster's last write to the restored cluster's first`);
  console.log(profile(steps, outage, allGaps));
  await verify(cluster, HOSTS, writes, writes.slice(opened));
  return seconds(outage);
}

/** @param {Case} test */
async function restore(test) {
  const file = `${directory}/snapshot.db`;
  const [cluster, ours] = await withConsole(HOSTS, async (/** @type {Bench} */ bench) => {
    const { api } = bench;
    const cluster = await createCluster(test, bench);
    const { id: snapshot } = await api.post(`/clusters/${cluster.id}/snapshots`);
    // The verification of another snapshot must not slow down the measurement.
    for (const { id } of await api.list(`/snapshots?cluster=${cluster.id}`)) await verified(api, `/snapshots/${id}`);

    const params = { cluster: cluster.id, snapshot, bump: { by: "revisions", number: String(BUMP) }, open_when_verified: true };
    const ours = await measureRestore(`${test.label}, console`, cluster, BUMP, async () => operationSteps(await operate(api, "restore_in_place", params)));

    const download = await fetch(`${api.url}/api/v1/snapshots/${snapshot}/file`, { headers: { authorization: `Bearer ${api.token}` } });
    assert(download.ok && download.body, `cannot download the snapshot: ${download.status}`);
    await writeFile(file, download.body);
    return [cluster, ours];
  });

  // The console has stopped, so that it takes no CPU time from the script.
  const args = [file, "by-hand", 2 * BUMP, cluster.keys];
  const script = () => (test.setup === "kubeadm" ? labScript("restore-pods-by-hand.sh", ...args, ...HOSTS) : labScript("restore-by-hand.sh", ...args, HOSTS.join(" ")));
  return [ours, await measureRestore(`${test.label}, script`, cluster, 2 * BUMP, async () => scriptSteps(await script()))];
}

/**
 * Returns the seconds that the survivor needs to write so many MiB.
 * @param {number} mib
 */
async function measurePass(mib) {
  // The limit applies neither to `lab.sh exec` nor, with cgroup v1, to background writes. Hence SSH and direct I/O.
  const dd = `LC_ALL=C dd if=/dev/zero of=/var/lib/pass bs=1M count=${Math.round(mib)} oflag=direct conv=fsync 2>&1 && rm /var/lib/pass`;
  const output = await labScript("lab.sh", "ssh", SURVIVOR, dd);
  const pass = Number(/copied, ([\d.]+) s/.exec(output)?.[1]);
  assert(pass > (0.8 * mib) / DISK_MIB_PER_SECOND, `the disk limit has no effect: ${output}`);
  return pass;
}

/** @param {Case} test */
function recovery(test) {
  return withConsole(HOSTS, async (/** @type {Bench} */ bench) => {
    const cluster = await createCluster(test, bench);
    await prepare(cluster);
    const pass = await measurePass(await databaseMib(cluster.etcd[0]));
    // The pass can delay the leader's heartbeats, and a machine that trims its cache can evict the database meanwhile.
    await throttle(HOSTS, 0);
    await prepare(cluster);

    let lostAt = 0;
    // A write to a host without power would wait for its timeout, and so delay the first acknowledged write.
    const { writes, result: operation } = await writeDuring(cluster.clients.slice(0, 1), async () => {
      await labAsync(["kill", ...LOST]);
      lostAt = Date.now();
      return operate(bench.api, "rescue_cluster", { cluster: cluster.id, unfenced: bench.hosts.slice(1).map(({ id }) => id) });
    });

    const allGaps = gaps(writes, operation.summary.started_at), [outage] = allGaps;
    const planning = seconds({ from: lostAt, to: outage.from });
    console.log(`${test.label}: outage ${seconds(outage).toFixed(2)} s, after ${planning.toFixed(2)} s of planning; one pass takes ${pass.toFixed(2)} s`);
    console.log(profile(operationSteps(operation), outage, allGaps));
    await verify(cluster, [SURVIVOR], writes, writes);
    return [seconds(outage), pass];
  });
}

/** `goal` is the highest ratio to the baseline with a warm cache. */
const OPERATIONS = {
  restore: { measure: restore, baseline: "shell script", goal: () => 0.5 },
  recovery: { measure: recovery, baseline: "one pass over the disk", goal: (/** @type {number} */ mib) => (mib >= 1024 ? 1.7 : null) },
};

/**
 * Measures a case on a new cluster in each round, and returns its row of the report.
 * @param {string} name
 * @param {number} mib
 */
async function runCase(name, mib) {
  const [operation, setup] = /** @type {[keyof typeof OPERATIONS, string]} */ (name.split("-"));
  const { measure, baseline, goal } = OPERATIONS[operation];
  const label = `${name}, ${mib} MiB`;
  /** @type {Record<string, number[]>} */
  const samples = { console: [], [baseline]: [] };

  for (let round = 0; round < ROUNDS; round += 1) {
    await labAsync(["wipe", ...HOSTS]);
    await throttle(HOSTS, 0);
    if (setup === "kubeadm") await labScript("kubeadm.sh", "stacked", ...HOSTS);
    const [ours, theirs] = await measure({ label, setup, mib });
    samples.console.push(ours);
    samples[baseline].push(theirs);
  }
  return { name: label, ...comparison(samples, baseline), ratio_goal: setup === "warm" ? goal(mib) : null };
}

for (const name of CASES) assert(ALL_CASES.includes(name), `unknown case '${name}'; available: ${ALL_CASES.join(", ")}`);
assert(SIZES.every((mib) => mib > 0), "MIB must be a list of sizes, such as 100,2048");

const release = await lease(HOSTS);
const rows = [];
for (const mib of SIZES) {
  // kubeadm keeps etcd's default quota of 2 GiB, so its cases use only the first size.
  for (const name of CASES.filter((name) => mib === SIZES[0] || !name.endsWith("-kubeadm"))) {
    try {
      rows.push(await runCase(name, mib));
    } catch (error) {
      // The results of the other cases take long to measure, and remain valid.
      console.error(`${name}, ${mib} MiB failed:`, error);
      process.exitCode = 1;
    }
  }
}
release();
report("outage", rows);
