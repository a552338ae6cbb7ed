// key-history: the time and memory of a key's history over a long log. docs/benchmarks.md describes the method and the variables.

import { spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { median, report } from "../lib/bench.mjs";
import { Api, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { etcdBinaries, run, startEtcd } from "../lib/etcd.mjs";
import { writeSegment } from "../lib/segments.mjs";

/** @type {(name: string, standard: number) => number} */
const setting = (name, standard) => Number(process.env[name] ?? standard);
const REVISIONS = setting("REVISIONS", 1_000_000), SEGMENTS = setting("SEGMENTS", 1000);
const VERSIONS = setting("VERSIONS", 200), ROUNDS = setting("ROUNDS", 5);
const FREQUENT = "/config/frequent", RARE = "/config/rare";

/**
 * Writes the revisions `first..last` to `directory`. Most are 100-byte puts of other keys, and every segment has a deletion.
 * @param {string} directory
 * @param {string} timeline
 * @param {number} first
 * @param {number} last
 */
function writeLog(directory, timeline, first, last) {
  const [perSegment, perVersion] = [SEGMENTS, VERSIONS].map((count) => Math.floor(REVISIONS / count));
  /** @param {number} revision */
  const event = (revision) => {
    const n = revision - first;
    if (n % perVersion === 0) return { revision, key: FREQUENT, value: `{"pool_size": ${n}}`, created: first, version: n / perVersion + 1 };
    if (n === 1) return { revision, key: RARE, value: "1", created: revision, version: 1 };
    if (revision === last - 1) return { revision, key: FREQUENT };
    if (revision === last) return { revision, key: RARE };
    const key = `/load/${String(n % 100_000).padStart(34, "0")}`;
    return n % perSegment === 2 ? { revision, key } : { revision, key, value: "v".repeat(100), created: revision, version: 1 };
  };
  for (let start = first; start <= last; start += perSegment) {
    const events = Array.from({ length: Math.min(perSegment, last + 1 - start) }, (_, n) => event(start + n));
    const { name, file } = writeSegment(timeline, Date.now(), events);
    writeFileSync(`${directory}/${name}`, file);
  }
}

/**
 * Starts a copy of `etcd` at a later revision, with all earlier revisions compacted. Returns its process.
 * @param {Awaited<ReturnType<typeof startEtcd>>} etcd
 * @param {string} directory
 * @param {number} bump
 */
async function replaceWithBumpedCopy(etcd, directory, bump) {
  const { members: [{ name, peerURLs: [peer] }] } = JSON.parse(run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "member", "list", "-w", "json"]));
  run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "snapshot", "save", `${directory}/etcd.db`]);
  await etcd.stop();
  const member = ["--name", name, "--data-dir", `${directory}/etcd`, "--initial-cluster", `${name}=${peer}`, "--initial-advertise-peer-urls", peer];
  run(`${etcdBinaries()}/etcdutl`, ["snapshot", "restore", `${directory}/etcd.db`, ...member, "--bump-revision", String(bump), "--mark-compacted"]);
  const listeners = ["--listen-client-urls", etcd.client, "--advertise-client-urls", etcd.client, "--listen-peer-urls", peer];
  const child = spawn(`${etcdBinaries()}/etcd`, [...member, ...listeners], { stdio: "ignore" });
  await until("etcd", 60, () => fetch(`${etcd.client}/health`).then((answer) => answer.ok, () => false));
  return child;
}

/**
 * Requests a history as the page does. Returns the seconds until the first rows and until the last page.
 * @param {Api} api
 * @param {string} id
 * @param {string} key
 * @param {number} expected
 */
async function measure(api, id, key, expected) {
  const path = `/clusters/${id}/keys/history?key=${key}&limit=50`, started = performance.now();
  let page = await api.get(`${path}&quick=true`);
  const quick = page.changes.length > 0 ? performance.now() : null;
  if (page.untold) page = await api.get(path);
  const first = ((quick ?? performance.now()) - started) / 1000;

  let rows = page.changes.length;
  while (page.next) {
    page = await api.get(`${path}&before=${page.next}`);
    rows += page.changes.length;
  }
  if (rows !== expected || page.untold || page.note) throw new Error(`${key} has ${rows} of ${expected} rows: ${JSON.stringify({ ...page, changes: [] })}`);
  return { first, complete: (performance.now() - started) / 1000 };
}

const directory = mkdtempSync(`${tmpdir()}/quorate-bench-`), dataDir = `${directory}/console`, storage = `${directory}/log`;
const etcd = await startEtcd();
let server, copy;
try {
  addUser(dataDir, "bench", "admin", newPassword());
  const token = createToken(dataDir, "bench", "admin");
  // The console verifies each snapshot with a temporary etcd. The link saves the download.
  mkdirSync(`${dataDir}/etcd`, { recursive: true });
  symlinkSync(etcdBinaries(), `${dataDir}/etcd/3.5.16-bench`);
  const restart = async () => {
    await server?.stop();
    server = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
    return new Api(server.url, token);
  };

  let api = await restart();
  run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "put", "/first", "1"]);
  const vault = await api.post("/vaults", { name: "log", place: { kind: "local", directory: storage }, encryption: "none" });
  await api.run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false });
  const { id } = await api.healthy("bench", 1);
  const backup = `/clusters/${id}/continuous-backup`;
  await api.call("PUT", backup, { enabled: true, vault: vault.id });
  const { timeline, to_revision } = await until("a base snapshot in the storage", 60, async () => {
    const base = (await api.list(`/snapshots?cluster=${id}`)).find((snapshot) => snapshot.vault === vault.id && snapshot.content);
    return base && (await api.get(backup)).windows.find((window) => window.timeline === base.origin.timeline);
  });
  await server.stop();

  // The log ends with a real revision, so that the recorder finds its digest in etcd and continues the timeline.
  const last = Number(to_revision) + REVISIONS;
  writeLog(storage, timeline, last - REVISIONS + 1, last);
  copy = await replaceWithBumpedCopy(etcd, directory, REVISIONS);
  run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "put", "/last", "1"]);
  const end = writeSegment(timeline, Date.now(), [{ revision: last + 1, key: "/last", value: "1", created: last + 1, version: 1 }]);
  writeFileSync(`${storage}/${end.name}`, end.file);

  const results = { [FREQUENT]: [], [RARE]: [] }, peaks = [];
  for (let round = 1; round <= ROUNDS; round += 1) {
    api = await restart();
    await until("the recorder to continue the timeline", 60, async () => {
      const page = await api.get(`/clusters/${id}/keys/history?key=${FREQUENT}&limit=1`).catch(() => null);
      return page?.changes.length;
    });
    results[RARE].push(await measure(api, id, RARE, 2));
    results[FREQUENT].push(await measure(api, id, FREQUENT, VERSIONS + 1));
    peaks.push((Number(readFileSync(`/proc/${server.child.pid}/status`, "utf8").match(/VmHWM:\s+(\d+) kB/)?.[1]) * 1024) / 1e6);
  }

  const rows = Object.entries(results).flatMap(([key, rounds]) => [["first", "newest rows", 0.2], ["complete", "complete history", 5]].map(([part, name, goal]) => {
    const seconds = rounds.map((round) => round[part]);
    return { name: `${name}, ${key}`, unit: "s", value: median(seconds), samples: ROUNDS, goal, ranges: { seconds: [Math.min(...seconds), Math.max(...seconds)] } };
  }));
  report("key-history", [...rows, { name: "peak memory of the console", unit: "MB", value: Math.max(...peaks), samples: ROUNDS, goal: 200 }]);
} finally {
  await server?.stop();
  copy?.kill("SIGKILL");
  await etcd.stop();
  rmSync(directory, { recursive: true, force: true });
}
