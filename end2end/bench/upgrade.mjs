// upgrade: 3.5.16 to 3.7 by the console and by a shell script with the same health gates, and the longest write gap of a client
// that knows all endpoints, in that upgrade and in the defragmentation of a large database.

import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { median, report, withConsole } from "../lib/bench.mjs";
import { TOP } from "../lib/console.mjs";
import { MIRROR, addressOf, lab } from "../lib/lab.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const MIB = Number(process.env.MIB ?? 1024);
const MEMBERS = (process.env.MEMBERS ?? "1 2 3").split(" ").map(Number);
const PATH = ["3.5.37", "3.6.18", "3.7.5"];
/** A member that is being defragmented accepts a request and does not answer, so the client's timeout is part of the gap. */
const TIMEOUT_MS = 150;

const post = (member, path, body, timeout) =>
  fetch(`http://${addressOf(member)}:2379/v3/kv/${path}`, { method: "POST", body, signal: AbortSignal.timeout(timeout) });
const write = (member) => post(member, "put", PUT, TIMEOUT_MS).then(async (answer) => (await answer.arrayBuffer(), answer.ok), () => false);

async function request(path, body, member = MEMBERS[0]) {
  const answer = await post(member, path, JSON.stringify(body), 120_000);
  if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
  return answer.json();
}

/** Writes MIB MiB, then deletes and compacts a quarter, so that defragmentation has to copy the rest. */
async function fill() {
  const value = randomBytes(2 ** 18).toString("base64");
  for (let n = 0; n < MIB; n += 1) {
    await Promise.all(["deleted", "kept/a", "kept/b", "kept/c"].map((prefix) => request("put", { key: btoa(`${prefix}/${n}`), value })));
  }
  await request("deleterange", { key: btoa("deleted/"), range_end: btoa("deleted0") });

  // Only the member that receives a compaction waits for its end. The others can stall for seconds after the response.
  for (const member of MEMBERS) {
    const { header } = await request("put", { key: btoa("compacted") }, member);
    await request("compaction", { revision: header.revision, physical: true }, member);
  }
}

function script(name, ...args) {
  const words = [`${TOP}end2end/lab/${name}`, ...args];
  const [program, ...rest] = process.getuid() === 0 ? words : ["sudo", "-n", "env", `LAB_DIR=${process.env.LAB_DIR}`, ...words];
  return promisify(execFile)(program, rest);
}

/** The seconds that `work` takes, and the longest write gap meanwhile. */
async function measure(work) {
  let seconds;
  const gap = await longestGap(MEMBERS, write, async () => {
    const begun = performance.now();
    await work();
    seconds = (performance.now() - begun) / 1000;
  });
  return { seconds, gap };
}

const ours = [], shell = [], defragment = [];
if (!process.env.MEMBERS) lab(["up", MEMBERS.length]);
for (let round = 1; round <= ROUNDS; round += 1) {
  lab(["wipe", ...MEMBERS]);
  await withConsole(MEMBERS, async ({ api, hosts }) => {
    await api.install("bench", hosts);
    const { id: cluster } = await api.healthy("bench");
    ours.push(await measure(() => api.run("upgrade_cluster", { cluster, version: PATH.at(-1), download_url: MIRROR })));
    await fill();
    defragment.push(await measure(() => api.run("defragment", { cluster }, { seconds: 600 })));
  });
  lab(["wipe", ...MEMBERS]);
  const peers = MEMBERS.map((number) => `lab${number}=http://${addressOf(number)}:2380`).join(",");
  await script("install-by-hand.sh", "bench", "new", peers, ...MEMBERS.map(String));
  shell.push(await measure(() => script("upgrade-by-hand.sh", MEMBERS.join(" "), ...PATH)));
  const last = (runs) => `${runs.at(-1).seconds.toFixed(1)} s, gap ${runs.at(-1).gap.toFixed(0)} ms`;
  console.log(`upgrade: round ${round} of ${ROUNDS}: console ${last(ours)}; script ${last(shell)}; defragment ${last(defragment)}`);
}
const of = (runs, field) => median(runs.map((run) => run[field]));
const row = (name, unit, value, more) => ({ name, unit, value, samples: ROUNDS, ...more });
const baseline = (field) => ({ baseline_name: "shell script", baseline: of(shell, field) });
report("upgrade", [
  row(`upgrade 3 members from 3.5.16 to ${PATH.at(-1)}`, "s", of(ours, "seconds"), { ...baseline("seconds"), ratio_goal: 0.6 }),
  row("longest write gap: upgrade", "ms", of(ours, "gap"), { ...baseline("gap"), goal: 200 }),
  row(`defragment 3 members of ${MIB} MiB`, "s", of(defragment, "seconds")),
  row("longest write gap: defragment", "ms", of(defragment, "gap"), { goal: 500 }),
]);
