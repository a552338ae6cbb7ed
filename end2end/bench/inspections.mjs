// inspections: the console's CPU use, and the hosts' sudo use, with a fleet whose members have registered hosts.

import { execFileSync } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { median, report, withConsole } from "../lib/bench.mjs";
import { Api, startConsole, until } from "../lib/console.mjs";
import { benchTools } from "../lib/etcd.mjs";
import { lab, onHost } from "../lib/lab.mjs";
import { cpuSeconds } from "../lib/process.mjs";

const CLUSTERS = Number(process.env.CLUSTERS ?? 200);
const NUMBERS = [1, 2, 3];
/** The console inspects each cluster in full at its start, and then at this interval. */
const FULL_INSPECTION_SECONDS = 900;
const IDLE_SECONDS = 60;

const sudoCommands = () => Number(onHost(1, "journalctl --quiet --identifier=sudo | grep -c COMMAND= || true"));

/** The processes and CPU time of one inspection on the first host. The kernel also gives each thread an ID. */
async function inspectionCost(api, id) {
  const read = () => onHost(1, "read -r _ cpu </sys/fs/cgroup/user.slice/cpu.stat; echo $$ $cpu").split(" ").map(Number);
  const rounds = [];
  for (let round = 0; round < 9; round += 1) {
    await pause(1500);
    const before = read();
    await api.post(`/clusters/${id}/diagnosis`);
    rounds.push(read().map((value, index) => value - before[index]));
  }
  return [
    { name: "processes and threads of one inspection, per host", unit: "", value: median(rounds.map(([ids]) => ids - 1)), goal: 60 },
    { name: "CPU time of one inspection, per host", unit: "s", value: median(rounds.map(([, micros]) => micros / 1e6)) },
  ];
}

lab(["wipe", ...NUMBERS]);
const rows = await withConsole(NUMBERS, async ({ server, api, hosts, dataDir }) => {
  await api.install("inspections", hosts);
  const cost = await inspectionCost(api, (await api.healthy("inspections")).id);
  await server.stop();
  // The copies share one real cluster's data directories, which the schema forbids.
  const dropIndex = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('DROP INDEX members_by_data_dir')";
  execFileSync("python3", ["-c", dropIndex, `${dataDir}/quorate.db`]);
  await benchTools(process.env.PROFILE ?? "release")("many_clusters", dataDir, CLUSTERS - 1, Date.now());
  const [sudoAtStart, started] = [sudoCommands(), performance.now()];
  const fleet = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
  try {
    // Each copy reports this drift once it is inspected.
    onHost(1, "chmod 664 /etc/etcd/etcd.conf");
    await until("the first inspection of all clusters", FULL_INSPECTION_SECONDS, async () => {
      await pause(15_000);
      return (await new Api(fleet.url, api.token).get("/findings")).filter(({ finding }) => finding.code === "drift").length === CLUSTERS;
    });
    const sudoAfterPass = sudoCommands();
    const [passCpu, passSeconds] = [cpuSeconds(fleet.child.pid), (performance.now() - started) / 1000];
    await pause(1000 * IDLE_SECONDS);
    const idle = (cpuSeconds(fleet.child.pid) - passCpu) / IDLE_SECONDS;
    const views = await new Api(fleet.url, api.token).list("/clusters");
    if (views.filter((view) => view.tolerance.healthy === NUMBERS.length).length !== CLUSTERS) throw new Error("a cluster is unhealthy");
    const average = (passCpu + idle * (FULL_INSPECTION_SECONDS - passSeconds)) / FULL_INSPECTION_SECONDS;
    return [
      ...cost,
      { name: `CPU between full inspections, ${CLUSTERS} clusters`, unit: "% core", value: idle * 100 },
      { name: "CPU including full inspections", unit: "% core", value: average * 100, goal: 10 * Math.max(1, CLUSTERS / 200) },
      { name: "sudo commands per member and full inspection", unit: "", value: (sudoAfterPass - sudoAtStart) / CLUSTERS },
      { name: "sudo commands between full inspections", unit: "", value: sudoCommands() - sudoAfterPass, goal: 0 },
    ];
  } finally {
    await fleet.stop();
  }
});
report("inspections", rows);
