// The demo's sample data, written through the console's API.

import { until } from "../lib/console.mjs";

const json = (value) => JSON.stringify(value, null, 2);

/** Keys and values in several folders and formats. */
export const SAMPLE_KEYS = new Map([
  ["/config/billing/database", json({ host: "db1.example.net", port: 5432, name: "billing", pool_size: 20 })],
  ["/config/billing/log-level", "info"],
  ["/config/gateway/routes.yaml", "routes:\n  - path: /invoices\n    service: billing\n  - path: /orders\n    service: orders\n"],
  ["/config/gateway/timeout", "30s"],
  ["/config/orders/database", json({ host: "db2.example.net", port: 5432, name: "orders", pool_size: 50 })],
  ["/config/orders/log-level", "warn"],
  ["/features/dark-mode", "true"],
  ["/features/new-checkout", json({ enabled: true, rollout_percent: 25 })],
  ["/services/billing/instance-1", json({ address: "192.0.2.11:8080", zone: "a" })],
  ["/services/billing/instance-2", json({ address: "192.0.2.12:8080", zone: "b" })],
  ["/services/orders/instance-1", json({ address: "192.0.2.21:8080", zone: "a" })],
  ["/services/orders/instance-2", json({ address: "192.0.2.22:8080", zone: "b" })],
]);

/** Creates the sample keys in an empty cluster. */
export async function addSampleKeys(api, cluster) {
  for (const [key, value] of SAMPLE_KEYS) await api.call("PUT", `/clusters/${cluster}/keys/value`, { key, value, seen: "0" });
}

/** Takes a snapshot and waits until the console has verified its content. */
export async function takeSnapshot(api, cluster) {
  const { id } = await api.post(`/clusters/${cluster}/snapshots`);
  await until("snapshot verification", 120, async () => {
    const snapshot = await api.get(`/snapshots/${id}`);
    if (snapshot.problem) throw new Error(`snapshot ${snapshot.name} failed: ${snapshot.problem}`);
    return snapshot.content;
  });
}
