// point-in-time: the cost of recording under load and in an idle fleet, and the time and memory of builds and undos.
// PARTS=record,build,bucket,mass,fleet selects parts. docs/benchmarks.md describes the method and the variables.

import { spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import { median, report } from "../lib/bench.mjs";
import { startBucket } from "../lib/bucket.mjs";
import { Api, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { etcdBinaries, benchTools, startEtcd } from "../lib/etcd.mjs";
import { MIRROR } from "../lib/lab.mjs";
import { cpuSeconds } from "../lib/process.mjs";
import { splitSegment } from "../lib/segments.mjs";

/** @typedef {{etcd: {client: string}, api: Api, pid: number, restart: () => Promise<void>}} Site */

/** @type {(name: string, standard: number) => number} */
const setting = (name, standard) => Number(process.env[name] ?? standard);
const RATE = setting("RATE", 1000), SECONDS = setting("LOAD_SECONDS", 30), ROUNDS = setting("ROUNDS", 5);
const REVISIONS = setting("REVISIONS", 1_000_000), FACTOR = setting("FACTOR", 10), REPLAYED = setting("REPLAYED", 20_000);
const LIVE_KEYS = Math.min(setting("LIVE_KEYS", 100_000), REVISIONS);
const CLUSTERS = setting("CLUSTERS", 200), IDLE_SECONDS = setting("IDLE_SECONDS", 60);
const SEGMENTS = setting("SEGMENTS", 8640), LATENCY_MS = setting("LATENCY_MS", 100);
const DELETED_KEYS = setting("DELETED_KEYS", 500_000), KEY_BYTES = setting("KEY_BYTES", 140);
const PARTS = (process.env.PARTS ?? "record,build,bucket,mass,fleet").split(",");
const NO_FSYNC = ["--unsafe-no-fsync"];
// etcd's request timeout grows with the election timeout. A mass deletion can exceed the default of 7 seconds.
const LONG_REQUESTS = [...NO_FSYNC, "--election-timeout=30000"];
const tool = benchTools(process.env.PROFILE ?? "release");

/**
 * Returns the highest resident memory of a process since its start, in MB.
 * @param {number} pid
 */
const peakMemory = (pid) => (Number(readFileSync(`/proc/${pid}/status`, "utf8").match(/VmHWM:\s+(\d+) kB/)?.[1]) * 1024) / 1e6;

/**
 * Calls a method of etcd's KV service and returns the current revision.
 * @param {Site} site
 * @param {string} method
 * @param {object} request
 */
async function callKv({ etcd }, method, request) {
  const response = await fetch(`${etcd.client}/v3/kv/${method}`, { method: "POST", body: JSON.stringify(request) });
  if (!response.ok) throw new Error(`etcd ${method} failed: ${response.status} ${await response.text()}`);
  return Number((await response.json()).header.revision);
}

/** @param {Site} site */
const currentRevision = (site) => callKv(site, "range", { key: btoa("none") });

/**
 * Runs `measure` with a new etcd cluster, and a new console that has `clusters` healthy entries for it.
 * @template T
 * @param {{size: number, flags?: string[], clusters?: number}} options
 * @param {(site: Site, ids: string[]) => Promise<T>} measure
 */
async function withSite({ size, flags = [], clusters = 1 }, measure) {
  const etcd = await startEtcd({ size, flags });
  const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
  let server;
  try {
    await tool("seed", etcd.client, 1000);
    addUser(dataDir, "bench", "admin", newPassword());
    const token = createToken(dataDir, "bench", "admin");
    await tool("many_clusters", dataDir, clusters, Date.now(), ...etcd.members.map(({ client }) => client));
    // The console verifies each snapshot with a temporary etcd. The link saves the download.
    mkdirSync(`${dataDir}/etcd`, { recursive: true });
    symlinkSync(etcdBinaries(), `${dataDir}/etcd/3.5.16-bench`);
    const args = ["--etcd-download-url", process.env.QUORATE_ETCD_DOWNLOAD_URL ?? MIRROR];
    const site = {
      etcd,
      async restart() {
        await server?.stop();
        server = await startConsole({ dataDir, args, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
        Object.assign(site, { api: new Api(server.url, token), pid: server.child.pid });
      },
    };
    await site.restart();
    const views = await until("healthy clusters", 120, async () => {
      const all = await site.api.list("/clusters");
      return all.filter((view) => view.leader && view.tolerance.healthy === size).length === clusters && all;
    });
    return await measure(site, views.map(({ id }) => id));
  } finally {
    await server?.stop();
    await etcd.stop();
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/**
 * Returns the last restorable revision, or 0. Fails if the log has a gap.
 * @param {Site} site
 * @param {string} id
 */
async function storedRevision({ api }, id) {
  const { windows } = await api.get(`/clusters/${id}/continuous-backup`);
  if (windows.length > 1) throw new Error(`the log has a gap: ${JSON.stringify(windows)}`);
  return Number(windows[0]?.to_revision ?? 0);
}

/**
 * Waits until the cluster's current revision is restorable, and returns it.
 * @param {Site} site
 * @param {string} id
 */
async function recorded(site, id) {
  const revision = await currentRevision(site);
  await until(`revision ${revision} in the log`, 600, async () => (await storedRevision(site, id)) >= revision);
  return revision;
}

/**
 * Waits until the cluster's snapshots are verified, so that no temporary etcd runs during a measurement. Returns them.
 * @param {Site} site
 * @param {string} id
 */
function verified({ api }, id) {
  return until("snapshot verification", 600, async () => {
    const snapshots = await api.list(`/snapshots?cluster=${id}`);
    const failed = snapshots.find(({ problem }) => problem);
    if (failed) throw new Error(`snapshot ${failed.name} failed: ${failed.problem}`);
    return snapshots.every(({ content }) => content) && snapshots;
  });
}

/**
 * Enables recording and returns the first base snapshot.
 * @param {Site} site
 * @param {string} id
 * @param {string} [vault]
 */
async function enable(site, id, vault) {
  await site.api.call("PUT", `/clusters/${id}/continuous-backup`, { enabled: true, vault });
  await recorded(site, id);
  return (await verified(site, id))[0];
}

/**
 * Returns the highest age in seconds of a write that was not restorable. It does not rely on the lag that the console reports.
 * @param {Site} site
 * @param {string} id
 */
async function dataAtRisk(site, id) {
  await enable(site, id);
  const samples = [{ at: performance.now(), revision: await currentRevision(site) }];
  let writing = true, longest = 0;
  const sample = async () => {
    while (writing) {
      samples.push({ at: performance.now(), revision: await currentRevision(site) });
      const stored = await storedRevision(site, id);
      longest = Math.max(longest, performance.now() - samples.findLast(({ revision }) => revision <= stored).at);
      await pause(100);
    }
  };
  await Promise.all([tool("put", site.etcd.client, RATE, 2 * SECONDS, 1).finally(() => (writing = false)), sample()]);
  return longest / 1000;
}

/** @param {"none" | "recorder" | "etcdctl"} watcher */
function putP99(watcher) {
  return withSite({ size: 3 }, async (site, [id]) => {
    if (watcher === "recorder") await enable(site, id);
    // A plain watch on a follower shows how much of the recorder's cost any watcher has.
    const view = await site.api.get(`/clusters/${id}`);
    const [follower] = view.members.findLast((member) => member.id !== view.leader).client_urls;
    const watch = ["--endpoints", follower, "watch", "--prefix", "/"];
    const etcdctl = watcher === "etcdctl" ? spawn(`${etcdBinaries()}/etcdctl`, watch, { stdio: "ignore" }) : null;
    const { p99_ms } = await tool("put", site.etcd.client, RATE, SECONDS, 1);
    if (etcdctl && !etcdctl.kill()) throw new Error("etcdctl watch exited early");
    if (watcher === "recorder") await recorded(site, id);
    return p99_ms;
  });
}

async function recordRows() {
  const [off, on, watched] = [[], [], []];
  for (let round = 1; round <= ROUNDS; round += 1) {
    off.push(await putP99("none"));
    on.push(await putP99("recorder"));
    watched.push(await putP99("etcdctl"));
    console.log(`point-in-time: round ${round} of ${ROUNDS}: put p99 ${off.at(-1)} ms, recorded ${on.at(-1)} ms, watched by etcdctl ${watched.at(-1)} ms`);
  }
  const risk = await withSite({ size: 3 }, (site, [id]) => dataAtRisk(site, id));
  return [
    { name: `data at risk, ${RATE} writes/s`, unit: "s", value: risk, goal: 15 },
    { name: `put p99, ${RATE} writes/s`, unit: "ms", value: median(on), samples: ROUNDS, baseline_name: "without recording", baseline: median(off), ratio_goal: 1.1 },
    { name: "put p99 with etcdctl watch instead", unit: "ms", value: median(watched), samples: ROUNDS, baseline_name: "without recording", baseline: median(off) },
  ];
}

/**
 * Builds a revision in a new console process. Returns the microseconds per revision of the log, and the peak memory.
 * @param {Site} site
 * @param {string} id
 * @param {number} base
 * @param {number} revisions
 */
async function measureBuild(site, id, base, revisions) {
  const [micros, peaks, revision] = [[], [], String(base + revisions)];
  for (let round = 1; round <= ROUNDS; round += 1) {
    await site.restart();
    const started = performance.now();
    const built = await site.api.post(`/clusters/${id}/point-in-time`, { revision });
    micros.push(((performance.now() - started) * 1000) / revisions);
    peaks.push(peakMemory(site.pid));
    if (built.revision !== revision) throw new Error(`the snapshot has revision ${built.revision}, expected ${revision}`);
    await verified(site, id);
    await site.api.call("DELETE", `/snapshots/${built.id}`);
    console.log(`point-in-time: build ${round} of ${ROUNDS}: ${revisions} revisions, ${micros.at(-1).toFixed(2)} µs each, ${peaks.at(-1).toFixed(0)} MB`);
  }
  return { micros: median(micros), peak: Math.max(...peaks) };
}

/**
 * @param {Site} site
 * @param {string} id
 */
async function buildRows(site, id) {
  // A replay must send one request at a time, or the revisions differ.
  const replay = ((await tool("seed", site.etcd.client, REPLAYED, LIVE_KEYS, 1, 1)).seconds * 1e6) / REPLAYED;
  await callKv(site, "compaction", { revision: await currentRevision(site), physical: true });
  const base = await enable(site, id);
  for (let part = 1; part <= FACTOR; part += 1) {
    await tool("seed", site.etcd.client, REVISIONS, LIVE_KEYS, 1, 64);
    await callKv(site, "compaction", { revision: (await recorded(site, id)) - 1, physical: true });
    console.log(`point-in-time: recorded ${part * REVISIONS} of ${FACTOR * REVISIONS} revisions`);
  }
  // A later base snapshot would shorten the log that a build reads.
  await site.api.call("PUT", `/clusters/${id}/continuous-backup`, { enabled: false });
  for (const snapshot of await verified(site, id)) {
    if (snapshot.id !== base.id) await site.api.call("DELETE", `/snapshots/${snapshot.id}`);
  }
  const small = await measureBuild(site, id, Number(base.revision), REVISIONS);
  const large = await measureBuild(site, id, Number(base.revision), FACTOR * REVISIONS);
  const [few, many] = [`${REVISIONS} revisions`, `${FACTOR * REVISIONS} revisions`];
  return [
    { name: `build time per revision, ${few}`, unit: "µs", value: small.micros, samples: ROUNDS, baseline_name: "API replay", baseline: replay, ratio_goal: 1 / 50 },
    { name: `build memory, ${few}`, unit: "MB", value: small.peak, samples: ROUNDS, goal: 256 },
    { name: `build time per revision, ${many}`, unit: "µs", value: large.micros, samples: ROUNDS, baseline_name: few, baseline: small.micros, ratio_goal: 1.2 },
    { name: `build memory, ${many}`, unit: "MB", value: large.peak, samples: ROUNDS, goal: 256, baseline_name: few, baseline: small.peak, ratio_goal: 1.5 },
  ];
}

/**
 * Deletes the keys under `/folder/`, and returns the parameters that undo the deletion.
 * @param {Site} site
 * @param {string} cluster
 * @param {string} folder
 */
async function deleteFolder(site, cluster, folder) {
  const revision = String(await callKv(site, "deleterange", { key: btoa(`/${folder}/`), range_end: btoa(`/${folder}0`) }));
  return { cluster, from_revision: revision, to_revision: revision, prefix: `/${folder}/` };
}

/**
 * Restarts the console, so that it has no cached history, and waits until it records again.
 * @param {Site} site
 * @param {string} id
 */
async function restartRecording(site, id) {
  await site.restart();
  await callKv(site, "put", { key: btoa("/restarted") });
  await recorded(site, id);
}

/**
 * @param {Site} site
 * @param {string} id
 */
async function bucketRows(site, id) {
  const { objects, requests, place } = await startBucket(LATENCY_MS);
  const segments = () => [...objects].filter(([name]) => name.endsWith(".seg"));
  const segmentRequests = () => requests.filter(({ name }) => name.endsWith(".seg"));
  await callKv(site, "put", { key: btoa("/lost/key"), value: btoa("1") });
  await enable(site, id, (await site.api.post("/vaults", { name: "bucket", place, secret_access_key: "bench", encryption: "none" })).id);

  await tool("seed", site.etcd.client, 10 * SEGMENTS, 1000, 10);
  const params = await deleteFolder(site, id, "lost");
  await recorded(site, id);
  const writes = segmentRequests().filter(({ method }) => method !== "GET").length / segments().length;

  for (const [name, file] of segments()) {
    objects.delete(name);
    for (const part of splitSegment(name, file)) objects.set(part.name, part.file);
  }
  await restartRecording(site, id);

  requests.length = 0;
  const started = performance.now(), cpuBefore = cpuSeconds(site.pid);
  await site.api.post("/plans", { kind: "undo_changes", params });
  const seconds = (performance.now() - started) / 1000;
  console.log(`point-in-time: the undo plan used ${(cpuSeconds(site.pid) - cpuBefore).toFixed(1)} CPU seconds`);

  await site.api.get(`/clusters/${id}/changes/value?from_revision=${params.from_revision}&to_revision=${params.to_revision}&key=/lost/key`);
  await site.api.run("undo_changes", params);
  const reads = segmentRequests().filter(({ method }) => method === "GET").length / segments().length;
  return [
    { name: "S3 writes per segment", unit: "", value: writes, goal: 1 },
    { name: `undo plan, ${SEGMENTS} segments, ${LATENCY_MS} ms per request`, unit: "s", value: seconds, goal: 15 },
    { name: "S3 reads per segment, from the plan to the undo's end", unit: "", value: reads, goal: 1 },
  ];
}

/**
 * @param {Site} site
 * @param {string} id
 */
async function massDeletionRows(site, id) {
  const value = btoa("v".repeat(100));
  for (let first = 0; first < DELETED_KEYS; first += 100) {
    const keys = Array.from({ length: Math.min(100, DELETED_KEYS - first) }, (_, n) => `/mass/${first + n}-`.padEnd(KEY_BYTES, "k"));
    await callKv(site, "txn", { success: keys.map((key) => ({ request_put: { key: btoa(key), value } })) });
  }
  await enable(site, id);

  const params = await deleteFolder(site, id, "mass");
  const deletedAt = performance.now();
  await recorded(site, id);
  const seconds = (performance.now() - deletedAt) / 1000;
  console.log(`point-in-time: recorded the deletion in ${seconds.toFixed(1)} s, with a peak of ${peakMemory(site.pid).toFixed(0)} MB`);

  // A new process cannot reuse the memory that recording needed. With a later revision, it does not receive the deletion again.
  await callKv(site, "put", { key: btoa("/later") });
  await recorded(site, id);
  await restartRecording(site, id);
  // Resets the peak to the current resident memory.
  writeFileSync(`/proc/${site.pid}/clear_refs`, "5");
  const before = peakMemory(site.pid);
  const onStep = (step) => console.log(`point-in-time: ${step}: ${(peakMemory(site.pid) - before).toFixed(0)} MB added so far`);
  const { output } = await site.api.run("undo_changes", params, { seconds: 1200, onStep });
  const added = peakMemory(site.pid) - before;
  if (!output.some(({ text }) => text.replace(/\W/g, "") === `keys${DELETED_KEYS}reverted`)) throw new Error(`the undo is incomplete: ${JSON.stringify(output)}`);
  return [
    { name: `deletion of ${DELETED_KEYS} keys recorded without a gap`, unit: "s", value: seconds, goal: 15 },
    { name: `added memory, undo of ${DELETED_KEYS} keys`, unit: "MB", value: added, goal: 200 },
  ];
}

/**
 * Returns the console's CPU use in percent of a core.
 * @param {Site} site
 */
async function idleCpu({ pid }) {
  // Metrics are read twice in the first minute, and then once a minute.
  await pause(1250 * IDLE_SECONDS);
  const before = cpuSeconds(pid);
  await pause(1000 * IDLE_SECONDS);
  return ((cpuSeconds(pid) - before) / IDLE_SECONDS) * 100;
}

/**
 * @param {Site} site
 * @param {string[]} ids
 */
async function fleetRows(site, ids) {
  const baseline = await idleCpu(site);
  for (const id of ids) await enable(site, id);
  const value = await idleCpu(site);
  for (const id of ids) {
    const { lag_seconds, problem } = await site.api.get(`/clusters/${id}/continuous-backup`);
    if (problem || lag_seconds > 15) throw new Error(`cluster ${id} is not recorded: lag ${lag_seconds} s. ${problem}`);
  }
  const goal = 10 * Math.max(1, CLUSTERS / 200);
  return [{ name: `idle CPU, ${CLUSTERS} recorded clusters`, unit: "% core", value, goal, baseline_name: "without recording", baseline }];
}

const rows = [];
if (PARTS.includes("record")) rows.push(...(await recordRows()));
if (PARTS.includes("build")) rows.push(...(await withSite({ size: 1, flags: NO_FSYNC }, (site, [id]) => buildRows(site, id))));
if (PARTS.includes("bucket")) rows.push(...(await withSite({ size: 1, flags: NO_FSYNC }, (site, [id]) => bucketRows(site, id))));
if (PARTS.includes("mass")) rows.push(...(await withSite({ size: 1, flags: LONG_REQUESTS }, (site, [id]) => massDeletionRows(site, id))));
if (PARTS.includes("fleet")) rows.push(...(await withSite({ size: 3, flags: NO_FSYNC, clusters: CLUSTERS }, fleetRows)));
report("point-in-time", rows);
