// history: the cost of pages, searches, scans and console backups after years of use, against a new console.

import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { median, quantile, report } from "../lib/bench.mjs";
import { Api, BINARY, TOP, addUser, anyPort, createToken, newPassword, sessionCookie, startConsole, until } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { MIRROR } from "../lib/lab.mjs";
import { cpuSeconds } from "../lib/process.mjs";

const FACTORS = (process.env.FACTORS ?? "1,10").split(",").map(Number), ROUNDS = Number(process.env.ROUNDS ?? 15);
const IDLE_SECONDS = 30, PARALLEL_SEARCHES = 8, MIB = 2 ** 20;
const NO_MATCH = "/audit?text=certificate";

const PAGES = [
  "/", "/alerts", "/hosts", "/hosts/{host}", "/operations", "/approvals", "/backups", "/audit", "/settings/backups", "/metrics",
  ...["", "/backups", "/operations", "/metrics", "/maintenance", "/settings"].map((tab) => `/clusters/{id}${tab}`),
];
const LISTS = [
  "/clusters", "/findings", "/backups", "/vaults", "/audit", "/hosts/{host}/events", "/snapshots?state=failed", "/alerts?state=firing",
  ...["/operations", "/approvals", "/snapshots", "/drills"].flatMap((list) => [list, `${list}?cluster={id}`]),
  "/alerts?state=resolved", "/alerts?state=resolved&cluster={id}",
  ...["/events", "/backups", "/continuous-backup", "/continuous-backup/activity?from_time={hour}"].map((list) => `/clusters/{id}${list}`),
].map((path) => `/api/v1${path}`);

/** @typedef {Awaited<ReturnType<typeof startSite>>} Site */

/**
 * Starts a console with `factor` times two years of history, and waits for the end of its first storage scan.
 * @param {number} factor
 */
async function startSite(factor) {
  const dataDir = `${root}/data-${factor}`, directory = `${root}/storage-${factor}`, password = newPassword();
  addUser(dataDir, "bench", "admin", password);
  const token = createToken(dataDir, "bench", "admin");
  const options = { dataDir, port: await anyPort(), args: ["--etcd-download-url", MIRROR], log: process.env.BENCH_LOG ? "inherit" : "ignore" };

  const empty = await startConsole(options), api = new Api(empty.url, token);
  await api.run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false });
  const { id } = await api.healthy("bench", 1);
  // The host only needs a history, so its port is closed.
  await api.post("/hosts", { hosts: [{ target: `ops@127.0.0.1:${await anyPort()}`, name: "bench" }] });
  const [{ id: host }] = await api.list("/hosts");
  const { id: vault } = await api.post("/vaults", { name: "bench", place: { kind: "local", directory }, encryption: "none" });
  await empty.stop();

  const hour = Date.now() - 3_600_000;
  await promisify(execFile)("python3", [`${TOP}end2end/bench/seed_history.py`, dataDir, directory, String(factor)]);
  const server = await startConsole(options), { pid } = server.child;
  const scan = await until("the scan", 600, async () => (await api.get(`/vaults/${vault}`)).last_scan, 1000);
  await until("an idle console", 600, async () => (await cpuPercent(pid, 3)) < 15);
  const peakMib = Number(readFileSync(`/proc/${pid}/status`, "utf8").match(/VmHWM:\s+(\d+)/)[1]) / 1024;

  const { windows } = await api.get(`/clusters/${id}/continuous-backup`);
  const isIntact = scan.missing === 0 && windows.length === 1 && Number(windows[0].to_revision) > 26_000 * factor;
  if (!isIntact) throw new Error(`the console rejected the seeded history: ${JSON.stringify({ scan, windows })}`);
  return { server, pid, api, dataDir, peakMib, values: { id, host, hour }, cookie: await sessionCookie(server.url, "bench", password) };
}

/**
 * @param {number} pid
 * @param {number} seconds
 */
async function cpuPercent(pid, seconds) {
  const before = cpuSeconds(pid);
  await pause(seconds * 1000);
  return (100 * (cpuSeconds(pid) - before)) / seconds;
}

/**
 * Returns the CPU time of each thread, which is precise enough for a single request.
 * @param {number} pid
 */
function threadMillis(pid) {
  return new Map(readdirSync(`/proc/${pid}/task`).flatMap((thread) => {
    try {
      return [[thread, parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8")) / 1e6]];
    } catch {
      return []; // The thread has ended.
    }
  }));
}

/**
 * @param {Site} site
 * @param {string} path
 */
async function requestCpuMillis({ server, pid, api, cookie, values }, path) {
  const headers = /^\/(api|metrics)/.test(path) ? { authorization: `Bearer ${api.token}` } : { cookie, accept: "text/html" };
  const before = threadMillis(pid);
  const response = await fetch(server.url + path.replace(/{(\w+)}/g, (_, name) => values[name]), { headers, redirect: "error" });
  const body = await response.text();
  if (!response.ok) throw new Error(`${path}: ${response.status} ${body.slice(0, 500)}`);
  return [...threadMillis(pid)].reduce((sum, [thread, total]) => sum + total - (before.get(thread) ?? 0), 0);
}

/** @param {() => Promise<unknown>} work */
async function millis(work) {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

/**
 * @param {Site} site
 * @param {Site} fresh
 */
async function costRows(site, fresh) {
  const against = { baseline_name: "new console", ratio_goal: 2 };
  const [value, baseline] = await Promise.all([site, fresh].map(({ pid }) => cpuPercent(pid, IDLE_SECONDS)));
  const rows = [{ name: "idle CPU", unit: "%", value, baseline, ...against }];

  for (const path of [...PAGES, ...LISTS]) {
    const costs = [], baselines = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      costs.push(await requestCpuMillis(site, path));
      baselines.push(await requestCpuMillis(fresh, path));
    }
    rows.push({ name: path.replace("/api/v1", "API "), unit: "ms", value: median(costs), baseline: median(baselines), samples: ROUNDS, ...against });
  }
  return rows;
}

/**
 * @param {Site} site
 * @param {number} factor
 */
async function searchRows({ api }, factor) {
  const searches = [];
  for (let round = 0; round < 3; round += 1) searches.push(await millis(() => api.get(NO_MATCH)));

  // A search of the first two years is long enough to occupy a connection.
  let isSearching = true;
  const running = Promise.all(Array.from({ length: PARALLEL_SEARCHES }, () => api.get(`${NO_MATCH}&before=700000`))).finally(() => (isSearching = false));
  const waits = [];
  while (isSearching) {
    waits.push(await millis(() => api.get("/audit")));
    await pause(100);
  }
  await running;

  return [
    { name: "audit search without a match", unit: "ms", value: median(searches), samples: searches.length, goal: 1000 * factor },
    { name: `slowest list during ${PARALLEL_SEARCHES} searches`, unit: "ms", value: quantile(waits, 1), samples: waits.length, goal: 250 },
  ];
}

/** @param {Site} site */
async function backupRow({ api, dataDir }) {
  await promisify(execFile)(BINARY, ["backup", "--data-dir", dataDir, "--vault", "bench"]);
  const { backups: [backup] } = await api.get("/console/backups");
  const baseline = statSync(`${dataDir}/quorate.db`).size / MIB;
  return { name: "console backup", unit: "MiB", value: backup.bytes / MIB, baseline_name: "database", baseline, ratio_goal: 0.5 };
}

const root = mkdtempSync(`${tmpdir()}/quorate-bench-`), etcd = await startEtcd();
process.on("exit", () => rmSync(root, { recursive: true, force: true, maxRetries: 3 }));
const rows = [];
try {
  const fresh = await startSite(0);
  for (const factor of FACTORS) {
    const site = await startSite(factor);
    /** @param {{ name: string }[]} measured */
    const add = (measured) => rows.push(...measured.map((row) => ({ ...row, name: `${factor}x ${row.name}` })));

    add([{ name: "added peak memory of start and scan", unit: "MiB", value: site.peakMib - fresh.peakMib, goal: 100 }]);
    add(await costRows(site, fresh));
    add(await searchRows(site, factor));
    if (factor === 1) add([await backupRow(site)]);
    await site.server.stop();
  }
  await fresh.server.stop();
} finally {
  await etcd.stop();
  report("history", rows);
}
