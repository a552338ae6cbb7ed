// install: from "Run" to done for three fresh hosts, with and without TLS, against a parallel shell script on the same hosts.

import { spawnSync } from "node:child_process";
import { report, withConsole } from "../lib/bench.mjs";
import { TOP } from "../lib/console.mjs";
import { addressOf, lab } from "../lib/lab.mjs";
import { alternate, comparison } from "../lib/rounds.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 9);
const NUMBERS = [1, 2, 3];

/** One install by the console: seconds from the start it recorded to the end it recorded. */
function byConsole(scheme) {
  lab(["wipe", ...NUMBERS]);
  return withConsole(NUMBERS, async ({ api, hosts }) => {
    const { summary } = await api.install("bench", hosts, { scheme });
    return (summary.updated_at - summary.started_at) / 1000;
  });
}

/** One install by the shell script, on the same hosts. */
function byScript(scheme, sync) {
  lab(["wipe", ...NUMBERS]);
  const cluster = NUMBERS.map((number) => `lab${number}=${scheme}://${addressOf(number)}:2380`).join(",");
  const words = ["env", `SYNC=${sync}`, `${TOP}end2end/lab/install-by-hand.sh`, "bench", "new", cluster, ...NUMBERS.map(String)];
  const [program, ...args] = process.getuid() === 0 ? words : ["sudo", "-n", "env", `LAB_DIR=${process.env.LAB_DIR}`, ...words];
  const begun = performance.now();
  const done = spawnSync(program, args, { encoding: "utf8" });
  if (done.status !== 0) throw new Error(`install-by-hand.sh: ${done.stderr}`);
  return (performance.now() - begun) / 1000;
}

const rows = [];
for (const [scheme, name] of [["http", "install of 3 members"], ["https", "install of 3 members with mutual TLS"]]) {
  const baselines = { "parallel shell script": () => byScript(scheme, ""), "script with syncs": () => byScript(scheme, "1") };
  const samples = await alternate(`install, ${scheme}`, ROUNDS, { console: () => byConsole(scheme), ...baselines });
  rows.push(...Object.keys(baselines).map((baseline) => ({ name, ...comparison(samples, baseline), ratio_goal: 1.0 })));
}
report("install", rows);
