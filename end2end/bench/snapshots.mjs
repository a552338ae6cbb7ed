// snapshots: a large database into a local vault against `etcdctl snapshot save` to the same disk, and its download against a real server of
// static files. QUORATE_BENCH_MB is the database's size; PARTS=save,download narrows it.

import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { median, report } from "../lib/bench.mjs";
import { Api, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { etcdBinaries, run, startEtcd } from "../lib/etcd.mjs";
import { MIRROR } from "../lib/lab.mjs";
import { serveFolder } from "../lib/static.mjs";

const MB = Number(process.env.QUORATE_BENCH_MB ?? 512);
const ROUNDS = Number(process.env.ROUNDS ?? 5);
/** A download takes half a second, give or take a fifth, and is wanted within a tenth: a few do not tell. */
const DOWNLOADS = ROUNDS * 8;
const PARTS = (process.env.PARTS ?? "save,download").split(",");
/** Bytes of a value; etcd takes requests of 1.5 MiB, and its JSON gateway wants base64. */
const VALUE = 512 * 1024;

const status = (pid, line) => (Number(readFileSync(`/proc/${pid}/status`, "utf8").match(new RegExp(`${line}:\\s+(\\d+) kB`))[1]) * 1024) / 2 ** 20;

/**
 * Runs `work` and answers how many MiB of resident memory a process had at most, and by how many that is above what it had right before.
 */
async function grown(pid, work) {
  const [idle, highest] = [status(pid, "VmRSS"), status(pid, "VmHWM")];
  let peak = idle;
  const looking = setInterval(() => (peak = Math.max(peak, status(pid, "VmRSS"))), 10);
  const result = await work().finally(() => clearInterval(looking));
  // A mark that rose was set just now, and misses nothing.
  const now = status(pid, "VmHWM");
  if (now > highest) peak = Math.max(peak, now);
  return { result, peak, grew: peak - idle };
}

/** Writes values that do not compress until there are so many MiB. */
async function fill(client, megabytes) {
  const many = Math.ceil((megabytes * 2 ** 20) / VALUE);
  const put = async (n) => {
    const body = JSON.stringify({ key: btoa(`bench/${String(n).padStart(6, "0")}`), value: randomBytes(VALUE).toString("base64") });
    const answer = await fetch(`${client}/v3/kv/put`, { method: "POST", body });
    if (!answer.ok) throw new Error(`put ${n}: ${answer.status} ${await answer.text()}`);
  };
  let next = 0;
  await Promise.all(Array.from({ length: 4 }, async () => {
    while (next < many) await put((next += 1) - 1);
  }));
}

/** Takes a snapshot and answers its row once it is good, and the seconds that took. */
async function taken(api, cluster) {
  const begun = performance.now();
  const { id } = await api.post(`/clusters/${cluster}/snapshots`);
  const row = await until("the snapshot", 600, async () => {
    const row = await api.get(`/snapshots/${id}`);
    return row.state !== "taking" && row;
  }, 10);
  if (row.state !== "good") throw new Error(`the snapshot failed: ${row.problem}`);
  return { row, seconds: (performance.now() - begun) / 1000 };
}

/** Waits until somebody has gone through what is in a snapshot; nothing else is measured meanwhile. */
async function checked(api, id) {
  const begun = performance.now();
  await until("snapshot verification", 600, async () => {
    const row = await api.get(`/snapshots/${id}`);
    if (row.problem) throw new Error(`snapshot verification failed: ${row.problem}`);
    return row.content;
  }, 50);
  return (performance.now() - begun) / 1000;
}

/** Reads a URL to its end and throws it away; seconds, and bytes that came. */
function read(url, headers = {}) {
  const begun = performance.now();
  return new Promise((resolve, reject) => {
    get(url, { headers, agent: false }, (answer) => {
      if (answer.statusCode !== 200) return reject(new Error(`${url}: ${answer.statusCode}`));
      let bytes = 0;
      answer.on("data", (part) => (bytes += part.length)).on("end", () => resolve({ seconds: (performance.now() - begun) / 1000, bytes })).on("error", reject);
    }).on("error", reject);
  });
}

/** One member on loopback, a console that adopted it, and its first vault beside `etcdctl`'s files on one disk. */
async function onLoopback() {
  const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
  addUser(dataDir, "bench", "admin", newPassword());
  const token = createToken(dataDir, "bench", "admin");
  // Where the throw-away etcd of the content check comes from.
  const args = ["--etcd-download-url", process.env.QUORATE_ETCD_DOWNLOAD_URL ?? MIRROR];
  const server = await startConsole({ dataDir, log: "ignore", args });
  const etcd = await startEtcd();
  try {
    const api = new Api(server.url, token);
    await fill(etcd.client, MB);
    await api.run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false });
    const { id } = await api.healthy("bench", 1);
    const pid = server.child.pid;
    // Before the first one: what a snapshot leaves allocated is no idle memory.
    const idle = status(pid, "VmRSS");
    // The first one makes connections, and leaves the database in the page cache for whoever comes next.
    const first = await grown(pid, () => taken(api, id));
    const { row } = first.result;
    await checked(api, row.id);
    const site = { api, etcd, dataDir, token, id, pid, idle, first: first.peak };
    const rows = PARTS.includes("save") ? await saving(site) : [];
    return PARTS.includes("download") ? [...rows, ...(await downloading(site, row))] : rows;
  } finally {
    await server.stop();
    await etcd.stop();
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/** Memory in a row with the same goal twice: above the console that had taken no snapshot yet, and above what it had right before each. */
const memory = (name, idle, peaks, grew) => [
  { name: `memory above idle during ${name}`, unit: "MiB", value: Math.max(...peaks) - idle, samples: peaks.length, goal: 64 },
  { name: `memory growth per ${name}`, unit: "MiB", value: Math.max(...grew), samples: grew.length, goal: 64 },
];

async function saving({ api, etcd, dataDir, id, pid, idle, first }) {
  const [ours, theirs, peaks, grew, checks] = [[], [], [first], [], []];
  let size = 0;
  for (let round = 1; round <= ROUNDS; round += 1) {
    const one = await grown(pid, () => taken(api, id));
    ours.push(one.result.seconds);
    peaks.push(one.peak);
    grew.push(one.grew);
    checks.push(await checked(api, one.result.row.id));
    size = one.result.row.bytes / 2 ** 20;
    await api.call("DELETE", `/snapshots/${one.result.row.id}`);
    const file = `${dataDir}/by-etcdctl.db`;
    const begun = performance.now();
    run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, "--command-timeout", "600s", "snapshot", "save", file]);
    theirs.push((performance.now() - begun) / 1000);
    rmSync(file);
    console.log(`snapshots: round ${round} of ${ROUNDS}: ${size.toFixed(0)} MiB, console ${ours.at(-1).toFixed(2)} s, etcdctl ${theirs.at(-1).toFixed(2)} s, ${grew.at(-1).toFixed(0)} MiB more memory`);
  }
  return [
    { name: `snapshot of ${size.toFixed(0)} MiB`, unit: "s", value: median(ours), samples: ROUNDS, baseline_name: "etcdctl snapshot save", baseline: median(theirs), ratio_goal: 0.9 },
    ...memory("snapshot", idle, peaks, grew),
    { name: "snapshot verification (low priority)", unit: "s", value: median(checks), samples: ROUNDS },
  ];
}

async function downloading({ api, dataDir, token, pid, idle }, row) {
  const [folder, url] = [`${dataDir}/vault`, `${api.url}/api/v1/snapshots/${row.id}/file`];
  const [ours, theirs, peaks, grew] = [[], [], [], []];
  const files = await serveFolder(folder);
  try {
    for (let round = 1; round <= DOWNLOADS; round += 1) {
      const one = await grown(pid, () => read(url, { authorization: `Bearer ${token}` }));
      const other = await read(`${files.url}/${row.name}`);
      if (one.result.bytes !== other.bytes || other.bytes !== statSync(`${folder}/${row.name}`).size) throw new Error("a download was incomplete");
      ours.push(one.result.seconds);
      theirs.push(other.seconds);
      peaks.push(one.peak);
      grew.push(one.grew);
    }
  } finally {
    await files.stop();
  }
  return [
    { name: "snapshot download", unit: "s", value: median(ours), samples: DOWNLOADS, baseline_name: files.name, baseline: median(theirs), ratio_goal: 1 / 0.9 },
    ...memory("download", idle, peaks, grew),
  ];
}

report("snapshots", await onLoopback());
