// A console with many clusters for the benchmarks. All entries share the members of one real cluster.

import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { Api, addUser, createToken, newPassword, startConsole, until } from "./console.mjs";
import { benchTools, etcdBinaries } from "./etcd.mjs";

const PROFILE = process.env.PROFILE ?? "release";

export const login = { name: "bench", password: newPassword() };
export const isHealthy = (view) => view.leader && view.tolerance.healthy === view.members.length;

/** Enables continuous backup, as an installation or adoption does, and waits for the verified base snapshots. */
async function recordAll(api) {
  for (const { id } of await api.list("/clusters")) {
    await api.call("PUT", `/clusters/${id}/continuous-backup`, { enabled: true });
    await until(`the base snapshot of ${id}`, 60, async () => (await api.list(`/snapshots?cluster=${id}`))[0]?.content, 50);
  }
}

/** Runs `measure` on a new console with `clusters` healthy entries for `etcd`. */
export async function withFleet(etcd, clusters, measure) {
  const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
  addUser(dataDir, login.name, "admin", login.password);
  const token = createToken(dataDir, "bench", "admin");
  const seeded = await benchTools(PROFILE)("many_clusters", dataDir, clusters, Date.now(), ...etcd.members.map(({ client }) => client));
  // The console verifies each snapshot with a temporary etcd. The link saves the download.
  mkdirSync(`${dataDir}/etcd`, { recursive: true });
  symlinkSync(etcdBinaries(), `${dataDir}/etcd/3.5.16-bench`);

  const begun = performance.now();
  const server = await startConsole({ dataDir, log: process.env.BENCH_LOG ? "inherit" : "ignore" });
  const api = new Api(server.url, token);
  const all = (what, holds) => until(what, 120, async () => (await api.list("/clusters")).filter(holds).length === clusters, 500);
  try {
    await all("all clusters healthy", isHealthy);
    const startup = (performance.now() - begun) / 1000;
    await recordAll(api);
    return await measure({ server, pid: server.child.pid, api, all, seeded, startup });
  } finally {
    // A process that received SIGSTOP cannot exit until it is resumed.
    for (const { pid } of etcd.members) process.kill(pid, "SIGCONT");
    await server.stop();
    rmSync(dataDir, { recursive: true, force: true });
  }
}
