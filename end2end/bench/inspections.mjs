// inspections: the console's CPU use, and the hosts' sudo use, with a fleet whose members have registered hosts.

import { execFileSync } from "node:child_process";
import { setTimeout as pause } from "node:timers/promises";
import { report, withConsole } from "../lib/bench.mjs";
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

lab(["wipe", ...NUMBERS]);
const rows = await withConsole(NUMBERS, async ({ server, api, hosts, dataDir }) => {
  await api.install("inspections", hosts);
  await server.stop();
  // The copies share one real cluster's data directories, which the schema forbids.
  const dropIndex = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute('DROP INDEX members_by_data_dir')";
  execFileSync("python3", ["-c", dropIndex, `${dataDir}/quorate.db`]);
  await benchTools(process.env.PROFILE ?? "release")("many_clusters", dataDir, CLUSTERS - 1, Date.now());
  const [sudoAtStart, started] = [sudoCommands(), performance.now()];
  const fleet = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
  try {
    let sudoAfterPass = sudoAtStart;
    await until("the first inspection of all clusters", FULL_INSPECTION_SECONDS, async () => {
      await pause(15_000);
      const previous = sudoAfterPass;
      sudoAfterPass = sudoCommands();
      return sudoAfterPass === previous;
    });
    if (sudoAfterPass - sudoAtStart < CLUSTERS) throw new Error("the console did not inspect every cluster with sudo");
    const [passCpu, passSeconds] = [cpuSeconds(fleet.child.pid), (performance.now() - started) / 1000];
    await pause(1000 * IDLE_SECONDS);
    const idle = (cpuSeconds(fleet.child.pid) - passCpu) / IDLE_SECONDS;
    const views = await new Api(fleet.url, api.token).list("/clusters");
    if (views.filter((view) => view.tolerance.healthy === NUMBERS.length).length !== CLUSTERS) throw new Error("a cluster is unhealthy");
    const average = (passCpu + idle * (FULL_INSPECTION_SECONDS - passSeconds)) / FULL_INSPECTION_SECONDS;
    return [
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
