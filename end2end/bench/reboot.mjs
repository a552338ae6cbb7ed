// reboot: reboots three hosts with the console and with a script that has the same health gates, and measures the longest write gap.

import { execFile } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { median, report, withConsole } from "../lib/bench.mjs";
import { TOP } from "../lib/console.mjs";
import { addressOf, lab } from "../lib/lab.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const MEMBERS = [1, 2, 3];
/** A host that is down does not answer, so the client's timeout is part of the gap. */
const TIMEOUT_MS = 150;

/** @type {(member: number, path: string, body?: string, timeout?: number) => Promise<Response>} */
const post = (member, path, body = "{}", timeout = 5000) =>
  fetch(`http://${addressOf(member)}:2379/v3/${path}`, { method: "POST", body, signal: AbortSignal.timeout(timeout) });

/** @param {number} member */
const write = (member) => post(member, "kv/put", PUT, TIMEOUT_MS).then(async (reply) => Boolean(await reply.text()) && reply.ok).catch(() => false);

/** @type {(member: number) => Promise<{leader: string, header: {member_id: string}}>} */
const status = async (member) => JSON.parse(await (await post(member, "maintenance/status")).text());

/** @type {(member: number, command: string) => Promise<string>} */
function ssh(member, command) {
  const words = [`${TOP}end2end/lab/lab.sh`, "ssh", String(member), command];
  const [program, ...rest] = process.getuid?.() === 0 ? words : ["sudo", "-n", "env", `LAB_DIR=${process.env.LAB_DIR}`, ...words];
  return promisify(execFile)(program, rest).then(({ stdout }) => stdout, () => "");
}

async function rebootByScript() {
  const statuses = await Promise.all(MEMBERS.map(status));
  const leader = MEMBERS[statuses.findIndex((reply) => reply.leader === reply.header.member_id)];
  const followers = MEMBERS.filter((member) => member !== leader);
  const readBootId = "etcdctl endpoint health --cluster >/dev/null && cat /proc/sys/kernel/random/boot_id";

  for (const member of [...followers, leader]) {
    if (member === leader) await post(leader, "maintenance/transfer-leadership", JSON.stringify({ targetID: (await status(followers[0])).header.member_id }));
    const before = await ssh(member, readBootId);
    if (!before) throw new Error(`lab${member} is not healthy`);
    await ssh(member, "systemctl --no-block reboot");
    while (["", before].includes(await ssh(member, readBootId))) await pause(100);
  }
}

/** @param {() => Promise<unknown>} work */
async function measure(work) {
  const started = performance.now();
  const gap = await longestGap(MEMBERS, write, work);
  return { gap, seconds: (performance.now() - started) / 1000 / MEMBERS.length };
}

/** @type {{gap: number, seconds: number}[][]} */
const [ours, script] = [[], []];
lab(["wipe", ...MEMBERS]);
await withConsole(MEMBERS, async (/** @type {{api: import("../lib/console.mjs").Api, hosts: unknown[]}} */ { api, hosts }) => {
  await api.install("bench", hosts);
  for (let round = 0; round < ROUNDS; round += 1) {
    const { id: cluster } = await api.healthy("bench");
    ours.push(await measure(() => api.run("reboot_hosts", { cluster })));
    script.push(await measure(rebootByScript));
  }
});

/** @param {"gap" | "seconds"} field */
const row = (field) => ({ samples: ROUNDS, value: median(ours.map((run) => run[field])), baseline_name: "script", baseline: median(script.map((run) => run[field])) });
report("reboot", [
  { name: "reboot, per host", unit: "s", ...row("seconds"), goal: row("seconds").baseline + 5 },
  { name: "longest write gap: reboot", unit: "ms", ...row("gap"), goal: 200 },
]);
