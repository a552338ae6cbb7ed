// consistency: the write latency while the console compares the hashes of three members.

import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { median, report } from "../lib/bench.mjs";
import { Api, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { benchTools, startEtcd } from "../lib/etcd.mjs";

const MIB = Number(process.env.MIB ?? 1024);
const ROUNDS = Number(process.env.ROUNDS ?? 5);
const VALUES_PER_MIB = 128;
const [WRITES_PER_SECOND, SECONDS] = [200, 10];
const tool = benchTools(process.env.PROFILE ?? "release");

async function fill(url) {
  const value = randomBytes(2 ** 20 / VALUES_PER_MIB).toString("base64");
  for (let batch = 0; batch < MIB; batch += 1) {
    const success = Array.from({ length: VALUES_PER_MIB }, (_, index) => ({ requestPut: { key: btoa(`/data/${batch}/${index}`), value } }));
    const response = await fetch(`${url}/v3/kv/txn`, { method: "POST", body: JSON.stringify({ success }) });
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  }
}

async function measure(api, url) {
  const [{ id }] = await api.list("/clusters");
  await until("a healthy cluster", 60, async () => (await api.get(`/clusters/${id}`)).tolerance.healthy === 3);
  const write = () => tool("put", url, WRITES_PER_SECOND, SECONDS, 1);
  const [alone, beside, durations] = [[], [], []];

  for (let round = 0; round < ROUNDS; round += 1) {
    alone.push(await write());

    // Comparisons follow each other, so that every measured write overlaps one.
    const [writes, end] = [write(), performance.now() + SECONDS * 1000];
    while (performance.now() < end) {
      const started = performance.now();
      const { verdict } = await api.post(`/clusters/${id}/consistency-check`);
      if (verdict !== "consistent") throw new Error(`the verdict is ${verdict}`);
      durations.push((performance.now() - started) / 1000);
    }
    beside.push(await writes);
  }

  const latency = (quantile) => {
    const [value, baseline] = [beside, alone].map((rounds) => median(rounds.map((round) => round[`${quantile}_ms`])));
    return { name: `put ${quantile} during a comparison`, unit: "ms", value, baseline, baseline_name: "no comparison", samples: ROUNDS };
  };
  return [{ name: `comparison of 3 x ${MIB} MiB`, unit: "s", value: median(durations), samples: durations.length }, latency("p50"), latency("p99")];
}

const etcd = await startEtcd({ size: 3 });
const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
let server;
try {
  await fill(etcd.client);
  addUser(dataDir, "bench", "admin", newPassword());
  const token = createToken(dataDir, "bench", "admin");
  await tool("many_clusters", dataDir, 1, Date.now(), ...etcd.members.map(({ client }) => client));

  server = await startConsole({ dataDir, log: "ignore" });
  report("consistency", await measure(new Api(server.url, token), etcd.client));
} finally {
  await server?.stop();
  await etcd.stop();
  rmSync(dataDir, { recursive: true, force: true });
}
