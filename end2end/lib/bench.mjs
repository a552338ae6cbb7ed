// How a benchmark reports: rows with goals, a table on the terminal, target/bench/NAME.json.

import { execFileSync } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { cpus, tmpdir, totalmem } from "node:os";
import { Api, TOP, addUser, createToken, newPassword, startConsole } from "./console.mjs";
import { run } from "./etcd.mjs";
import { MIRROR } from "./lab.mjs";

// A benchmark that is cut short takes what it started along: a console that stayed would spoil the next one's numbers, and go on asking
// for lab hosts that are gone.
const children = [];
subscribe("child_process", ({ process: child }) => children.push(child));
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));

/** The value below which `share` (0..1) of the samples lie. */
export function quantile(samples, share) {
  const sorted = [...samples].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.ceil(share * sorted.length) - 1)];
}
export const median = (samples) => quantile(samples, 0.5);

/** The console lists all keys of a new cluster. If it stopped before that ended, it would list them again during each baseline. */
export function hasListedKeys(dataDir) {
  const query = "SELECT count(*) FROM encrypted_expected_states";
  const program = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute(sys.argv[2]).fetchone())";
  return Number(run("python3", ["-c", program, `${dataDir}/quorate.db`, query])) > 0;
}

/** A console of its own for a benchmark, with an account, a token, and its data dir removed at the end. */
export async function withConsole(numbers, use) {
  const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
  const login = { name: "bench", password: newPassword() };
  addUser(dataDir, login.name, "admin", login.password);
  const token = createToken(dataDir, "bench", "admin");
  const server = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore", args: ["--etcd-download-url", MIRROR] });
  const api = new Api(server.url, token);
  try {
    return await use({ server, api, login, dataDir, hosts: await api.addLabHosts(numbers) });
  } finally {
    await server.stop();
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/**
 * Completes rows of `{name, unit, value, samples, goal?, baseline_name?, baseline?, ratio_goal?, ranges?}` with ratio, ok and machine,
 * prints and saves them. The process fails when a goal is missed.
 */
export function report(bench, rows) {
  const machine = `${cpus().length} x ${cpus()[0].model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB, Linux ${execFileSync("uname", ["-r"], { encoding: "utf8" }).trim()}`;
  const done = rows.map((row) => {
    const full = { goal: null, baseline_name: null, baseline: null, ratio_goal: null, samples: 1, ...row, machine };
    full.ratio = full.baseline ? full.value / full.baseline : null;
    full.ok = (full.goal === null || full.value <= full.goal) && (full.ratio_goal === null || full.ratio <= full.ratio_goal);
    return full;
  });
  const number = (value) => (value === null ? "-" : value >= 100 ? value.toFixed(0) : value.toFixed(2));
  console.log(`\n${bench}`);
  console.log(["name".padEnd(58), "value".padStart(10), "goal".padStart(10), "baseline".padStart(10), "ratio".padStart(7), "limit".padStart(7), "  ok"].join(""));
  for (const row of done) {
    console.log([
      row.name.padEnd(58), `${number(row.value)} ${row.unit}`.padStart(10), number(row.goal).padStart(10), number(row.baseline).padStart(10),
      number(row.ratio).padStart(7), number(row.ratio_goal).padStart(7), row.ok ? "  yes" : "  NO",
    ].join(""));
    if (row.ranges) console.log(`  range: ${Object.entries(row.ranges).map(([name, ends]) => `${name} ${ends.map(number).join(" to ")}`).join(", ")}`);
  }
  mkdirSync(`${TOP}target/bench`, { recursive: true });
  writeFileSync(`${TOP}target/bench/${bench}.json`, `${JSON.stringify(done, null, 2)}\n`);
  if (done.some((row) => !row.ok)) process.exitCode = 1;
}
