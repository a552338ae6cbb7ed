// routes: the time of each page, reading API route and reading command, with 200 clusters against one.

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { median, report } from "../lib/bench.mjs";
import { BINARY, TOP, sessionCookie } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { login, withFleet } from "../lib/fleet.mjs";

const CLUSTERS = Number(process.env.CLUSTERS ?? 200), ROUNDS = Number(process.env.ROUNDS ?? 7);
const GOAL_MILLIS = 100;
/** The report asks the members of every cluster. */
const REPORT_GOAL_MILLIS = 1000;
const COMMANDS = ["check", "clusters", "findings", "inventory", "snapshot list", "status CLUSTER", "auto-reclaim CLUSTER", "queue list CLUSTER"];
/** The exit statuses of `ctl check` for a warning and for a critical finding. */
const CHECK_VERDICTS = [1, 2];

/** Fills in the cluster. Returns nothing for a path that needs another ID. */
function pathFor(pattern, cluster) {
  const path = pattern.replace(/\/clusters\/(:id|\{id\})/, `/clusters/${cluster}`);
  return /[:{*]/.test(path) ? undefined : path;
}

async function download(url, headers) {
  const response = await fetch(url, { headers, redirect: "manual" });
  await response.arrayBuffer();
  if (response.status >= 500) throw new Error(`${url}: ${response.status}`);
  return response.ok;
}

async function apiRequests(api, cluster) {
  const { paths } = await api.get("/openapi.json");
  const isTimed = (get) => get?.responses[200]?.content?.["application/json"] && !get.parameters?.some((it) => it.in === "query" && it.required);
  const patterns = Object.keys(paths).filter((pattern) => isTimed(paths[pattern].get) && pathFor(pattern, cluster));
  return patterns.map((pattern) => [pattern, () => download(api.url + pathFor(pattern, cluster), { authorization: `Bearer ${api.token}` })]);
}

async function pageRequests(url, cluster) {
  const headers = { cookie: await sessionCookie(url, login.name, login.password), accept: "text/html" };
  const patterns = readFileSync(`${TOP}app/src/lib.rs`, "utf8").matchAll(/path!\("(.*?)"\)/g).map(([, pattern]) => pattern).toArray();
  return patterns.filter((pattern) => pathFor(pattern, cluster)).map((pattern) => [`page ${pattern}`, () => download(url + pathFor(pattern, cluster), headers)]);
}

function commandRequests(api, cluster) {
  const env = { ...process.env, QUORATE_URL: api.url, QUORATE_TOKEN: api.token };
  return COMMANDS.map((command) => [`ctl ${command}`, async () => {
    try {
      await promisify(execFile)(BINARY, ["ctl", ...command.replace("CLUSTER", cluster).split(" ")], { env });
    } catch (error) {
      if (command !== "check" || !CHECK_VERDICTS.includes(error.code)) throw error;
    }
    return true;
  }]);
}

/** Returns the median time by name. A request that is refused or redirected is left out, such as one that needs hosts. */
async function timeAll({ api, seeded: { charted: cluster } }) {
  const requests = [...await apiRequests(api, cluster), ...await pageRequests(api.url, cluster), ...commandRequests(api, cluster)];
  const times = new Map();
  for (const [name, request] of requests) {
    if (!(await request())) {
      console.log(`not timed: ${name}`);
      continue;
    }

    const samples = [];
    while (samples.length < ROUNDS) {
      const begun = performance.now();
      if (!(await request())) throw new Error(`${name} was refused after it had succeeded`);
      samples.push(performance.now() - begun);
    }
    times.set(name, median(samples));
  }
  return times;
}

const etcd = await startEtcd({ size: 3, flags: ["--unsafe-no-fsync"] });
try {
  const one = await withFleet(etcd, 1, timeAll);
  const many = await withFleet(etcd, CLUSTERS, timeAll);
  const rows = [...many].map(([name, value]) => ({
    name, unit: "ms", value, samples: ROUNDS, goal: name.endsWith("/report") ? REPORT_GOAL_MILLIS : GOAL_MILLIS,
    baseline_name: "one cluster", baseline: one.get(name) ?? null,
  }));
  report("routes", rows.sort((a, b) => b.value - a.value));
} finally {
  await etcd.stop();
}
