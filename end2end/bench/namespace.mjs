// namespace: the time to restore a deleted Kubernetes namespace from each source. docs/benchmarks.md describes the method and the variables.

import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import { isDeepStrictEqual, promisify } from "node:util";
import { hasListedKeys, median, report } from "../lib/bench.mjs";
import { Api, BINARY, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { callKv, etcdBinaries, startEtcd } from "../lib/etcd.mjs";
import { alternate, comparison } from "../lib/rounds.mjs";

/** @typedef {{key: string, value: string}} Pair */
/** @typedef {{plan?: number, written: number, watch: number}} Timing */

/** @type {(name: string, standard: number) => number} */
const setting = (name, standard) => Number(process.env[name] ?? standard);
const KEYS = setting("KEYS", 500_000), OBJECTS = setting("OBJECTS", 10_000), ROUNDS = setting("ROUNDS", 3);
// The log is last, because the console would prefer it to the snapshot.
const SOURCE_NOTES = { history: /etcd's/, snapshot: /snapshot/, log: /continuous backup/ };
const SOURCES = process.env.SOURCES?.split(",") ?? Object.keys(SOURCE_NOTES);
const NAMESPACE = "shop", NAMESPACE_KEY = `/registry/namespaces/${NAMESPACE}`;
const MAX_TXN_OPS = 128;
/** The folder, API version and kind of each resource. A ReplicaSet follows the Deployment that owns it. */
const RESOURCES = [
  ["configmaps", "v1", "ConfigMap"], ["secrets", "v1", "Secret"], ["services/specs", "v1", "Service"],
  ["deployments", "apps/v1", "Deployment"], ["replicasets", "apps/v1", "ReplicaSet"], ["example.com/widgets", "example.com/v1", "Widget"],
];

const execute = promisify(execFile);
/** @param {number} started */
const secondsSince = (started) => (performance.now() - started) / 1000;

/**
 * @template T
 * @param {T[]} items
 * @param {number} workers
 * @param {(item: T) => Promise<unknown>} work
 */
function inParallel(items, workers, work) {
  const queue = items.values();
  return Promise.all(Array.from({ length: workers }, async () => {
    for (const item of queue) await work(item);
  }));
}

/** @type {(pairs: Pair[]) => Pair[][]} */
const batches = (pairs) => Array.from({ length: Math.ceil(pairs.length / MAX_TXN_OPS) }, (_, n) => pairs.slice(n * MAX_TXN_OPS, (n + 1) * MAX_TXN_OPS));

/** @type {(endpoint: string, pairs: Pair[]) => Promise<unknown>} */
const put = (endpoint, pairs) => inParallel(batches(pairs), 8, (batch) =>
  callKv(endpoint, "txn", { success: batch.map(({ key, value }) => ({ request_put: { key: btoa(key), value: btoa(value) } })) }));

/** @type {(key: string, apiVersion: string, kind: string, metadata: object, fields?: object) => Pair} */
const stored = (key, apiVersion, kind, metadata, fields) =>
  ({ key, value: JSON.stringify({ apiVersion, kind, metadata: { name: key.split("/").at(-1), uid: randomUUID(), ...metadata }, ...fields }) });

/**
 * Returns a Namespace and its objects, of about 600 bytes each.
 * @param {string} namespace
 * @param {number} first The number of the first object in the whole cluster.
 * @param {number} count
 */
function generate(namespace, first, count) {
  const pairs = [stored(`/registry/namespaces/${namespace}`, "v1", "Namespace", {}, { spec: { finalizers: ["kubernetes"] }, status: { phase: "Active" } })];
  for (let n = 0; n < count; n += 1) {
    const [folder, apiVersion, kind] = RESOURCES[n % RESOURCES.length], number = first + n;
    const metadata = { namespace, annotations: { content: randomBytes(200).toString("hex") } };
    if (kind === "ReplicaSet") {
      const { name, uid } = JSON.parse(pairs.at(-1).value).metadata;
      metadata.ownerReferences = [{ apiVersion, kind: "Deployment", name, uid, controller: true }];
    }
    const clusterIP = `10.${number >> 16}.${(number >> 8) & 255}.${number & 255}`;
    const spec = kind === "Service" ? { clusterIP, clusterIPs: [clusterIP], ports: [{ port: 80 }] } : undefined;
    pairs.push(stored(`/registry/${folder}/${namespace}/object-${number}`, apiVersion, kind, metadata, { spec }));
  }
  return pairs;
}

/**
 * Fills etcd, and returns the keys of `NAMESPACE`.
 * @param {string} endpoint
 */
async function seed(endpoint) {
  const crd = stored("/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com", "apiextensions.k8s.io/v1", "CustomResourceDefinition", {});
  const shop = generate(NAMESPACE, 0, OBJECTS);
  await put(endpoint, [crd, ...generate("kube-system", 0, 0), ...shop]);
  for (let first = OBJECTS; first < KEYS; first += OBJECTS) await put(endpoint, generate(`team-${first}`, first, Math.min(OBJECTS, KEYS - first)));
  return shop;
}

/**
 * Deletes the namespace as Kubernetes does, and returns the revision of its deletion mark.
 * @param {string} endpoint
 * @param {Pair[]} pairs
 */
async function deleteNamespace(endpoint, [namespace, ...objects]) {
  const marked = JSON.parse(namespace.value);
  marked.metadata.deletionTimestamp = new Date().toISOString().replace(/\.\d+/, "");
  marked.status.phase = "Terminating";
  const { header } = await callKv(endpoint, "put", { key: btoa(namespace.key), value: btoa(JSON.stringify(marked)) });

  await inParallel(objects, 16, ({ key }) => callKv(endpoint, "deleterange", { key: btoa(key) }));
  await callKv(endpoint, "deleterange", { key: btoa(namespace.key) });
  return Number(header.revision);
}

/** @type {(endpoint: string, ...args: string[]) => ReturnType<typeof execute>} */
const etcdctl = (endpoint, ...args) => execute(`${etcdBinaries()}/etcdctl`, ["--endpoints", endpoint, ...args], { maxBuffer: 2 ** 30 });

/**
 * Reads the namespace's keys with etcdctl. Revision 0 is the current one.
 * @param {string} endpoint
 * @param {number} revision
 * @returns {Promise<Pair[]>}
 */
async function readNamespace(endpoint, revision = 0) {
  const ranges = [[NAMESPACE_KEY], ...RESOURCES.map(([folder]) => ["--prefix", `/registry/${folder}/${NAMESPACE}/`])];
  const responses = await Promise.all(ranges.map((range) => etcdctl(endpoint, "get", `--rev=${revision}`, "-w", "json", ...range)));
  return responses.flatMap(({ stdout }) => JSON.parse(stdout).kvs ?? []).map(({ key, value }) => ({ key: atob(key), value: atob(value) }));
}

/**
 * The baseline: copies the namespace from a revision of `source` to `endpoint`.
 * @param {string} source
 * @param {number} revision
 * @param {string} endpoint
 */
async function copyByScript(source, revision, endpoint) {
  await inParallel(batches(await readNamespace(source, revision)), 4, (batch) => {
    const transaction = etcdctl(endpoint, "txn");
    transaction.child.stdin.end(`\n${batch.map(({ key, value }) => `put ${key} ${JSON.stringify(value)}\n`).join("")}\n\n`);
    return transaction;
  });
}

/**
 * The baseline for a compacted cluster. Returns its seconds, without the cleanup.
 * @param {string} file
 * @param {string} endpoint
 */
async function copyFromSnapshot(file, endpoint) {
  const started = performance.now(), dataDir = `${file}.etcd`;
  await execute(`${etcdBinaries()}/etcdutl`, ["snapshot", "restore", file, "--data-dir", dataDir, "--skip-hash-check"]);
  const temporary = await startEtcd({ flags: ["--data-dir", dataDir, "--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100"] });
  try {
    await copyByScript(temporary.client, 0, endpoint);
    return secondsSince(started);
  } finally {
    await temporary.stop();
    rmSync(dataDir, { recursive: true });
  }
}

const unknown = SOURCES.filter((source) => !Object.hasOwn(SOURCE_NOTES, source));
if (unknown.length > 0) throw new Error(`unknown SOURCES: ${unknown.join(", ")}; available: ${Object.keys(SOURCE_NOTES).join(", ")}`);

const directory = mkdtempSync(`${tmpdir()}/quorate-bench-`), dataDir = `${directory}/console`, snapshotFile = `${directory}/snapshot.db`;
const etcd = await startEtcd();
let server, api, token, cluster;

const currentRevision = async () => Number((await callKv(etcd.client, "range", { key: btoa("none") })).header.revision);
const countKeys = async () => (await callKv(etcd.client, "range", { key: btoa("/"), range_end: btoa("0"), count_only: true })).count;

async function restartConsole() {
  await server?.stop();
  server = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
  api = new Api(server.url, token);
}

async function waitUntilRecorded() {
  const revision = await currentRevision();
  await until(`revision ${revision} in the log`, 600, async () => Number((await api.get(`/clusters/${cluster}/continuous-backup`)).windows.at(-1)?.to_revision) >= revision);
}

/** Returns the snapshots when no temporary etcd verifies one any more, which would slow a measurement. */
function verifiedSnapshots() {
  return until("snapshot verification", 600, async () => {
    const snapshots = await api.list(`/snapshots?cluster=${cluster}`);
    const failed = snapshots.find(({ problem }) => problem);
    if (failed) throw new Error(`snapshot ${failed.name} failed: ${failed.problem}`);
    return snapshots.every(({ content }) => content) && snapshots;
  });
}

/**
 * Makes the console's backup, and returns the parameters that select it.
 * @param {string} source
 */
async function prepareSource(source) {
  if (source === "history") return {};
  await etcdctl(etcd.client, "snapshot", "save", snapshotFile);
  if (source === "snapshot") return { snapshot: (await api.post(`/clusters/${cluster}/snapshots`)).id };

  await api.call("PUT", `/clusters/${cluster}/continuous-backup`, { enabled: true });
  await waitUntilRecorded();
  return {};
}

/**
 * Splits the time of a restore at its last write, which the cluster's revision shows.
 * @param {() => Promise<number | undefined>} restore Returns the seconds of the plan, if it knows them.
 * @returns {Promise<Timing>}
 */
async function timeRestore(restore) {
  let revision = await currentRevision(), isRunning = true, written = 0;
  const started = performance.now();
  const poll = async () => {
    while (isRunning) {
      await pause(20);
      const now = await currentRevision();
      if (now > revision) [revision, written] = [now, secondsSince(started)];
    }
  };
  const [plan] = await Promise.all([restore().finally(() => (isRunning = false)), poll()]);
  return { plan, written, watch: secondsSince(started) - written };
}

/**
 * @param {string} source
 * @param {object} params
 */
async function restoreByApi(source, params) {
  const started = performance.now(), kind = "undo_changes";
  const plan = await api.post("/plans", { kind, params });
  const seconds = secondsSince(started);
  const note = plan.notes.find((text) => text.startsWith("Source:"));
  if (!SOURCE_NOTES[source].test(note)) throw new Error(`the plan does not read from the ${source}: ${note} ${JSON.stringify(plan.checks)}`);

  const { operation } = await api.post("/operations", { kind, params: plan.params, digest: plan.digest, confirm: plan.confirm });
  const { state, reason } = await until(`operation ${operation}`, 600, async () => {
    const { summary } = await api.get(`/operations/${operation}`);
    return summary.state !== "running" && summary;
  });
  if (state !== "done") throw new Error(`the restore is ${state}: ${reason}`);
  return seconds;
}

/** @param {Record<string, string>} params */
async function restoreByCtl(params) {
  const flags = Object.entries(params).flatMap(([name, value]) => ["--set", `${name}=${value}`]);
  await execute(BINARY, ["ctl", "run", "undo_changes", ...flags, "--yes"], { env: { ...process.env, QUORATE_URL: server.url, QUORATE_TOKEN: token } });
}

/**
 * @param {string} source
 * @param {Pair[]} pairs
 */
async function measure(source, pairs) {
  const params = { cluster, namespace: NAMESPACE, ...(await prepareSource(source)) };
  await verifiedSnapshots();
  const [original, keys] = [await readNamespace(etcd.client), await countKeys()];
  if (original.length !== OBJECTS + 1) throw new Error(`the namespace has ${original.length} keys, expected ${OBJECTS + 1}`);

  /** @type {(restore: (mark: number) => Promise<number>) => () => Promise<number>} */
  const afterDeletion = (restore) => async () => {
    await restartConsole();
    await api.healthy("bench", 1);
    // This starts the console's watch, which a console that has been running already has.
    await api.list(`/clusters/${cluster}/kubernetes/deletions`);
    const mark = await deleteNamespace(etcd.client, pairs);
    await until("the deletion in the console's list", 120, async () => {
      const deletions = await api.list(`/clusters/${cluster}/kubernetes/deletions`);
      return deletions.some(({ from_revision, terminating }) => Number(from_revision) === mark && !terminating);
    });
    if (source === "log") await waitUntilRecorded();
    if (source !== "history") await callKv(etcd.client, "compaction", { revision: await currentRevision(), physical: true });
    await verifiedSnapshots();

    const seconds = await restore(mark);
    if (!isDeepStrictEqual([await readNamespace(etcd.client), await countKeys()], [original, keys])) throw new Error(`the restore from the ${source} is not exact`);
    if (source === "log") await waitUntilRecorded();
    return seconds;
  };

  /** @type {{API: Timing[], ctl: Timing[]}} */
  const timings = { API: [], ctl: [] };
  /** @type {(client: keyof timings, restore: () => Promise<number | undefined>) => () => Promise<number>} */
  const byConsole = (client, restore) => afterDeletion(async () => {
    timings[client].push(await timeRestore(restore));
    return timings[client].at(-1).written;
  });
  const samples = await alternate(`namespace, ${source}`, ROUNDS, {
    API: byConsole("API", () => restoreByApi(source, params)),
    ctl: byConsole("ctl", () => restoreByCtl(params)),
    script: afterDeletion(async (mark) => {
      if (source !== "history") return copyFromSnapshot(snapshotFile, etcd.client);
      const started = performance.now();
      await copyByScript(etcd.client, mark - 1, etcd.client);
      return secondsSince(started);
    }),
  });

  const seconds = (name, field) => ({ name: `${source}: ${name}`, unit: "s", value: median(timings.API.map((timing) => timing[field])), samples: ROUNDS });
  // With the watch, a restore then takes at most a minute.
  const back = (client) => ({ name: `${source}: ${OBJECTS} objects back, ${client}`, ...comparison({ console: samples[client], script: samples.script }, "script"), goal: 50 });
  return [seconds("plan", "plan"), back("API"), back("ctl"), seconds("watch after the last write", "watch")];
}

try {
  const pairs = await seed(etcd.client);
  addUser(dataDir, "bench", "admin", newPassword());
  token = createToken(dataDir, "bench", "admin");
  // The console verifies each snapshot with a temporary etcd. The link saves the download.
  mkdirSync(`${dataDir}/etcd`, { recursive: true });
  symlinkSync(etcdBinaries(), `${dataDir}/etcd/3.5.16-bench`);
  await restartConsole();
  await api.run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false, continuous_backup: false });
  ({ id: cluster } = await api.healthy("bench", 1));
  await until("the first listing of the keys", 900, () => hasListedKeys(dataDir), 1000);

  const rows = [];
  for (const source of Object.keys(SOURCE_NOTES).filter((name) => SOURCES.includes(name))) rows.push(...(await measure(source, pairs)));
  report("namespace", rows);
} finally {
  await server?.stop();
  await etcd.stop();
  rmSync(directory, { recursive: true, force: true });
}
