// catalog: the time to rebuild the snapshot catalog from a slow bucket, against a script that only reads the manifests.

import { report, withConsole } from "../lib/bench.mjs";
import { startBucket } from "../lib/bucket.mjs";
import { until } from "../lib/console.mjs";

const SNAPSHOTS = Number(process.env.SNAPSHOTS ?? 10_000), LATENCY_MS = Number(process.env.LATENCY_MS ?? 100);
const PARALLEL_READS = 256;

const { objects, place } = await startBucket(LATENCY_MS);
for (let n = 0; n < SNAPSHOTS; n += 1) {
  const name = `${n}-bench-etcd-backup.db`;
  const snapshot = {
    id: `sn-${n}`, vault: "v-lost", cluster: "c-lost", cluster_name: "bench", name, state: "good", at: n, actor: "bench", origin: { from: "asked" },
    member: "a", etcd_cluster: "1", bytes: "1", expected: "1", sha256: "0", encrypted: false, protected: false, problem: "",
  };
  objects.set(name, Buffer.from("x")).set(`${name}.configurations.json`, Buffer.from("[]"));
  objects.set(`${name}.manifest.json`, Buffer.from(JSON.stringify({ snapshot })));
}

/** @param {() => Promise<unknown>} work */
async function seconds(work) {
  const start = performance.now();
  await work();
  return (performance.now() - start) / 1000;
}

const unread = [...objects.keys()].filter((name) => name.endsWith(".manifest.json"));
const readManifests = async () => {
  while (unread.length > 0) await (await fetch(`${place.endpoint}/bench/${unread.pop()}`)).json();
};
const baseline = await seconds(() => Promise.all(Array.from({ length: PARALLEL_READS }, readManifests)));

const value = await withConsole([1], ({ api }) => seconds(async () => {
  const { id } = await api.post("/vaults", { name: "bench", place, secret_access_key: "bench", encryption: "none" });
  const scan = await until("the scan", 600, async () => (await api.get(`/vaults/${id}`)).last_scan, 250);
  if (scan.added !== SNAPSHOTS) throw new Error(`incomplete scan: ${JSON.stringify(scan)}`);
}));

report("catalog", [{ name: `Scan of ${SNAPSHOTS} snapshots`, unit: "s", value, goal: 60, baseline_name: "read the manifests", baseline }]);
