// diagnosis: a member fails because its data belongs to root; the time until a finding names that cause.

import { quantile, report, withConsole } from "../lib/bench.mjs";
import { until } from "../lib/console.mjs";
import { lab, onHost } from "../lib/lab.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 20);
const NUMBERS = [1, 2, 3];

lab(["wipe", ...NUMBERS]);
const delays = await withConsole(NUMBERS, async ({ api, hosts }) => {
  await api.install("diagnosis", hosts);
  const seconds = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    const { id } = await api.healthy("diagnosis", NUMBERS.length, 60);
    const number = NUMBERS[round % NUMBERS.length];
    // The list of all findings, because reading one cluster's findings makes the console inspect it sooner.
    const isNamed = async () =>
      (await api.get("/findings")).some(({ cluster, finding }) => cluster === id && finding.cause === "permissions");
    await until("the previous finding to end", 60, async () => !(await isNamed()));
    const failed = performance.now();
    onHost(number, "chown -R root: /var/lib/etcd/member && systemctl kill --signal=KILL etcd");
    await until("a finding to name the cause", 120, isNamed);
    seconds.push((performance.now() - failed) / 1000);
    onHost(number, "chown -R etcd: /var/lib/etcd/member && systemctl reset-failed etcd && systemctl start etcd");
  }
  return seconds;
});
report("diagnosis", [
  { name: "failure to cause, p95", unit: "s", value: quantile(delays, 0.95), goal: 20, samples: delays.length },
  { name: "failure to cause, median", unit: "s", value: quantile(delays, 0.5), samples: delays.length },
]);
