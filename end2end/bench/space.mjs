// space: the time and memory of an analysis of a database. docs/benchmarks.md describes the method and the variables.

import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname } from "node:path";
import { promisify } from "node:util";
import { hasListedKeys, median, report } from "../lib/bench.mjs";
import { Api, BINARY, addUser, createToken, newPassword, sessionCookie, startConsole, until } from "../lib/console.mjs";
import { benchTools, etcdBinaries, startEtcd } from "../lib/etcd.mjs";
import { alternate, comparison } from "../lib/rounds.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 5);
const NEWEST_ETCD = "3.7.5";
const MIB = 2 ** 20, MAX_TXN_OPS = 1000, WRITERS = 4;
/** @typedef {{keys: number, valueBytes: number, writes: number, smaller?: string}} Case */
/** @type {Record<string, Case>} */
const CASES = {
  "large-200m": { keys: 3200, valueBytes: 65_536, writes: 1 },
  "large-2g": { keys: 32_768, valueBytes: 65_536, writes: 1, smaller: "large-200m" },
  // Two of these records fill one page.
  "medium-2g": { keys: 2 ** 20, valueBytes: 1900, writes: 1 },
  "small-500k": { keys: 500_000, valueBytes: 100, writes: 1 },
  "small-5m": { keys: 5_000_000, valueBytes: 100, writes: 1, smaller: "small-500k" },
  "rewritten-500k": { keys: 500_000, valueBytes: 100, writes: 2 },
  "rewritten-5m": { keys: 5_000_000, valueBytes: 100, writes: 2, smaller: "rewritten-500k" },
};

const execute = promisify(execFile);
const tool = benchTools(basename(dirname(BINARY)) === "debug" ? "dev" : "release");

/** @param {() => Promise<unknown>} work */
async function secondsOf(work) {
  const started = performance.now();
  await work();
  return (performance.now() - started) / 1000;
}

/**
 * Fails unless a result counts all keys, so that no incomplete analysis is timed.
 * @param {string} json
 * @param {number} keys
 */
function expectKeys(json, keys) {
  if (!new RegExp(`"keys":\\s*"${keys}"`).test(json)) throw new Error(`the result does not have ${keys} keys: ${json.slice(0, 1000)}`);
}

/**
 * Times `quorate inspect` against etcdutl. GNU time reports the peak memory, which Node cannot read for a child that has exited.
 * @param {string} name
 * @param {string} file
 */
async function measureFile(name, file) {
  const peaks = { console: 0, etcdutl: 0 };
  /** @type {(contender: keyof peaks, command: string[]) => () => Promise<number>} */
  const timed = (contender, command) => () => secondsOf(async () => {
    const { stdout, stderr } = await execute("/usr/bin/time", ["--format=%M", ...command], { maxBuffer: 64 * MIB });
    peaks[contender] = Math.max(peaks[contender], Number(stderr.trim().split("\n").at(-1)) / 1024);
    if (contender === "console") expectKeys(stdout, CASES[name].keys);
  });
  const contenders = {
    console: timed("console", [BINARY, "inspect", "--json", file]),
    etcdutl: timed("etcdutl", [`${etcdBinaries(NEWEST_ETCD)}/etcdutl`, "snapshot", "status", file]),
  };

  // Writing the file back to disk must not overlap with a round, and both programs and the file must be cached.
  await execute("sync", [file]);
  for (const warmUp of Object.values(contenders)) await warmUp();
  const samples = await alternate(name, ROUNDS, contenders);
  const mib = statSync(file).size / MIB;
  const rows = [
    { name: `${name}: inspect ${mib.toFixed(0)} MiB`, ...comparison(samples, "etcdutl"), ratio_goal: 0.5 },
    { name: `${name}: peak memory of inspect`, unit: "MiB", value: peaks.console, samples: ROUNDS, goal: 300 },
  ];
  return { rows, secondsPerGib: (median(samples.console) * 1024) / mib };
}

/**
 * Times Analyze now against the download of a snapshot to `file`, and then the ways to read its result.
 * @param {string} name
 * @param {{client: string}} etcd
 * @param {string} file
 */
async function measureConsole(name, etcd, file) {
  const dataDir = `${dirname(file)}/console`, password = newPassword();
  addUser(dataDir, "bench", "admin", password);
  const token = createToken(dataDir, "bench", "admin");
  const server = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
  try {
    const api = new Api(server.url, token);
    await api.run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false });
    const { id } = await api.healthy("bench", 1);
    await until("the first listing of the keys", 900, () => hasListedKeys(dataDir), 1000);

    const path = `/clusters/${id}/space`;
    const analyze = async () => {
      await api.post(path);
      const view = await until("the analysis", 900, async () => {
        const polled = await api.get(path);
        return !polled.progress && polled;
      }, 25);
      if (view.problem) throw new Error(view.problem);
      expectKeys(JSON.stringify(view.report.database), CASES[name].keys);
    };
    const save = () => execute(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "snapshot", "save", file]);
    const samples = await alternate(`${name}, Analyze now`, Math.min(ROUNDS, 3), { console: () => secondsOf(analyze), etcdctl: () => secondsOf(save) });
    const rows = [{ name: `${name}: Analyze now`, ...comparison(samples, "etcdctl") }];

    const headers = { cookie: await sessionCookie(server.url, "bench", password), accept: "text/html" };
    const readers = {
      async page() {
        const response = await fetch(`${server.url}/clusters/${id}/keys/space`, { headers, redirect: "manual" });
        await response.arrayBuffer();
        if (!response.ok) throw new Error(`the Space page: ${response.status}`);
      },
      API: () => api.get(path),
      ctl: () => execute(BINARY, ["ctl", "space", id], { env: { ...process.env, QUORATE_URL: server.url, QUORATE_TOKEN: token } }),
    };
    for (const [reader, read] of Object.entries(readers)) {
      const millis = [];
      for (let round = 0; round < ROUNDS; round += 1) millis.push((await secondsOf(read)) * 1000);
      rows.push({ name: `${name}: stored result, ${reader}`, unit: "ms", value: median(millis), samples: ROUNDS, goal: 100 });
    }
    const peak = Number(readFileSync(`/proc/${server.child.pid}/status`, "utf8").match(/VmHWM:\s+(\d+) kB/)?.[1]) / 1024;
    return [...rows, { name: `${name}: peak memory of the console`, unit: "MiB", value: peak }];
  } finally {
    await server.stop();
  }
}

/**
 * Fills a new etcd member, measures a console on it, and leaves its snapshot in `file`.
 * @param {string} name
 * @param {string} file
 */
async function fillAndMeasureConsole(name, file) {
  const { keys, valueBytes, writes } = CASES[name];
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync", `--max-txn-ops=${MAX_TXN_OPS}`] });
  try {
    const batch = Math.min(MAX_TXN_OPS, Math.floor(MIB / valueBytes));
    const { seconds } = await tool("seed", etcd.client, keys * writes, keys, batch, WRITERS, valueBytes);
    console.log(`${name}: written in ${seconds.toFixed(0)} s`);
    return await measureConsole(name, etcd, file);
  } finally {
    await etcd.stop();
  }
}

const selected = process.env.CASES?.split(",") ?? Object.keys(CASES);
const unknown = selected.filter((name) => !Object.hasOwn(CASES, name));
if (unknown.length > 0) throw new Error(`unknown CASES: ${unknown.join(", ")}; available: ${Object.keys(CASES).join(", ")}`);

const rows = [], secondsPerGib = new Map();
for (const [name, { smaller }] of Object.entries(CASES).filter(([name]) => selected.includes(name))) {
  const directory = mkdtempSync(`${tmpdir()}/quorate-bench-`), file = `${directory}/snapshot.db`;
  try {
    const consoleRows = await fillAndMeasureConsole(name, file);
    const inspected = await measureFile(name, file);
    secondsPerGib.set(name, inspected.secondsPerGib);
    rows.push(...inspected.rows);
    if (secondsPerGib.has(smaller)) {
      rows.push({
        name: `${name}: time per GiB, against ${smaller}`, unit: "s", value: inspected.secondsPerGib, samples: ROUNDS,
        baseline_name: smaller, baseline: secondsPerGib.get(smaller), ratio_goal: 1.5,
      });
    }
    rows.push(...consoleRows);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
report("space", rows);
