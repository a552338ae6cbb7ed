// activity: the time until a finding names a noisy client, and the cost of an open Activity tab.

import { readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { report, withConsole } from "../lib/bench.mjs";
import { until } from "../lib/console.mjs";
import { benchTools } from "../lib/etcd.mjs";
import { addressOf, lab, onHost } from "../lib/lab.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const SECONDS = Number(process.env.LOAD_SECONDS ?? 30);
const NUMBERS = [1, 2, 3];
const ENDPOINT = `http://${addressOf(1)}:2379`;
const tool = benchTools(process.env.PROFILE ?? "release");

/**
 * The CPU seconds of a control group, added up over the hosts.
 * @param {string} group
 */
const cpu = (group) => NUMBERS.reduce((sum, number) => sum + Number(onHost(number, `head -n 1 /sys/fs/cgroup/${group}/cpu.stat`).split(" ")[1]) / 1e6, 0);

/**
 * Runs a client on the second host until the returned function is called.
 * @param {string} script
 */
function startClient(script) {
  onHost(2, `cat >/root/client.sh; systemd-run --unit=client -p StandardOutput=null -E ETCDCTL_ENDPOINTS=${ENDPOINT} bash /root/client.sh`, script);
  return () => onHost(2, "systemctl stop client");
}

/** The CPU use of etcd and of the console's SSH sessions at 1,000 writes per second, in percent of a core. */
async function cpuUnderLoad() {
  const groups = ["system.slice/etcd.service", "user.slice"];
  const before = groups.map(cpu);
  const { seconds } = await tool("put", ENDPOINT, 1000, SECONDS, 1);
  const [etcd, sessions] = groups.map((group, index) => (100 * (cpu(group) - before[index])) / seconds);
  return { etcd, sessions };
}

lab(["wipe", ...NUMBERS]);
const rows = await withConsole(NUMBERS, async ({ server, api, hosts }) => {
  await api.install("activity", hosts);
  const { id } = await api.healthy("activity");
  const sample = () => api.get(`/clusters/${id}/activity`);

  onHost(1, "for i in $(seq 20); do head -c 750000 /dev/urandom | base64 | etcdctl put /reports/$i; done");
  const isNamed = async () => (await api.get("/findings")).some(({ finding }) => finding.evidence.includes(addressOf(2)));
  const delays = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    // Lets the samples end that earlier traffic caused.
    await pause(40_000);
    const started = performance.now();
    const stop = startClient("while sleep 1; do etcdctl get --prefix /reports/; done");
    await until("a finding to name the client", 400, isNamed);
    delays.push((performance.now() - started) / 1000);
    stop();
    await until("the finding to end", 200, async () => !(await isNamed()));
  }

  const stopWatch = startClient("exec etcdctl watch --prefix /");
  const withWatch = await cpuUnderLoad();
  stopWatch();

  await sample();
  const tab = setInterval(sample, 2000);
  const withTab = await cpuUnderLoad();

  const resident = () => Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${server.child.pid}/status`, "utf8"))[1]) / 1024;
  const sizes = [resident()];
  const meter = setInterval(() => sizes.push(resident()), 200);
  startClient(`for p in {1..10}; do { for i in {1..1000}; do exec {fd}<>/dev/tcp/${addressOf(1)}/2379; done; sleep 9999; } & done; wait`);
  await until("10,000 connections", 120, async () => (await sample()).clients.some((client) => client.connections >= 10_000));
  await tool("seed", `http://${addressOf(3)}:2379`, 1_000_000);
  [tab, meter].forEach(clearInterval);

  return [
    { name: "fault to named client, slowest round", unit: "s", value: Math.max(...delays), goal: 90, samples: ROUNDS },
    { name: "etcd's CPU with an open tab", unit: "% core", value: withTab.etcd, baseline_name: "etcdctl watch", baseline: withWatch.etcd, ratio_goal: 1 },
    { name: "a host's CPU for the console, with an open tab", unit: "% core", value: withTab.sessions / NUMBERS.length, goal: 3 },
    { name: "memory growth, 10,000 connections and 1,000,000 keys", unit: "MB", value: Math.max(...sizes) - sizes[0], goal: 100 },
  ];
});
report("activity", rows);
