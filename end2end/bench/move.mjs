// move: three members with 100 MiB move to three new hosts, by the console and by a shell script.

import { execFileSync } from "node:child_process";
import { median, report, withConsole } from "../lib/bench.mjs";
import { TOP, until } from "../lib/console.mjs";
import { MIRROR, addressOf, lab, onHost } from "../lib/lab.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const OLD = [1, 2, 3], NEW = [4, 5, 6], ALL = [...OLD, ...NEW];

const write = (number) =>
  fetch(`http://${addressOf(number)}:2379/v3/kv/put`, { method: "POST", body: PUT, signal: AbortSignal.timeout(1000) }).then((answer) => answer.ok, () => false);

const fill = () => onHost(OLD[0], "for i in $(seq 100); do head -c 1048576 /dev/urandom | etcdctl put fill/$i >/dev/null; done");

function script(name, ...args) {
  const words = [`${TOP}end2end/lab/${name}`, ...args.map(String)];
  const [program, ...rest] = process.getuid() === 0 ? words : ["sudo", "-n", "env", `LAB_DIR=${process.env.LAB_DIR}`, ...words];
  execFileSync(program, rest, { stdio: "pipe" });
}

async function byConsole({ api, hosts }) {
  await api.install("bench", hosts.slice(0, 3));
  const { id } = await api.healthy("bench", 3);
  fill();

  let took;
  const gap = await longestGap(ALL, write, async () => {
    const members = hosts.slice(3).map((host) => ({ host: host.id }));
    const operation = await api.begin("move_members", { cluster: id, members, download_url: MIRROR });
    await until("the end of the move", 600, async () => {
      const { summary } = await api.get(`/operations/${operation}`);
      if (summary.state === "stuck") throw new Error(summary.reason);
      if (summary.state === "waiting") await api.post(`/operations/${operation}/proceed`);
      took = (summary.updated_at - summary.started_at) / 1000;
      return summary.state === "done";
    }, 200);
  });
  return { took, gap };
}

/** Removing the leader would stop writes for an election, and fail the script's test write. */
function transferLeadership() {
  const etcdctl = `etcdctl --endpoints ${ALL.map((number) => `http://${addressOf(number)}:2379`).join(",")}`;
  onHost(NEW[0], `${etcdctl} move-leader "$(${etcdctl} member list | grep -F ${addressOf(NEW[0])}:2380 | cut -d, -f1)"`);
}

function byScript() {
  script("install-by-hand.sh", "bench", "new", OLD.map((number) => `lab${number}=http://${addressOf(number)}:2380`).join(","), ...OLD);
  fill();

  const begun = performance.now();
  NEW.forEach((number, index) => script("members-by-hand.sh", "add", number, ALL.slice(0, 3 + index).join(" ")));
  transferLeadership();
  OLD.forEach((number, index) => script("members-by-hand.sh", "remove", number, ALL.slice(index + 1).join(" ")));
  return (performance.now() - begun) / 1000;
}

const ours = [], hand = [];
lab(["up", ALL.length]);
for (let round = 1; round <= ROUNDS; round += 1) {
  lab(["wipe", ...ALL]);
  await withConsole(ALL, async (running) => ours.push(await byConsole(running)));
  lab(["wipe", ...ALL]);
  hand.push(byScript());
}
report("move", [
  { name: "move 100 MiB to three hosts", unit: "s", value: median(ours.map((one) => one.took)), samples: ROUNDS, baseline_name: "shell script", baseline: median(hand), ratio_goal: 0.6 },
  { name: "longest write gap", unit: "ms", value: median(ours.map((one) => one.gap)), samples: ROUNDS, goal: 200 },
]);
