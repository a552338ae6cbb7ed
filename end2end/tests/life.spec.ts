// The life of a cluster: operations in sequence, checked against a model. See "Lives of a cluster" in docs/testing.md.
// A life opens no page and leases its own hosts, so it uses none of the shared fixtures.
import { test } from "@playwright/test";
import { Api, addUser, createToken, newPassword } from "../lib/console.mjs";
import { lab, lease, noteUsed } from "../lib/lab.mjs";
import { live } from "../life/life.mjs";
import { TestConsole } from "./fixtures";

type Life = { seed: number; members: number; release?: number; adopted?: boolean; steps?: string[] };

const LONG_LIVES: Record<string, Omit<Life, "seed">> = {
  "three members": { members: 3 },
  "an adopted cluster with a YAML file": { members: 3, adopted: true },
  "a cluster that starts on etcd 3.6": { members: 3, release: 1 },
  "two members": { members: 2 },
  "one member": { members: 1, release: 1 },
  "a raised Raft index": { members: 3, steps: ["authentication", "disk", "snapshot", "restore", "upgrade", "move", "recover", "upgrade"] },
};

const cleanups: (() => unknown)[] = [];

async function run(life: Life, hostsPerWorker: number) {
  const first = Number(process.env.FIRST_HOST ?? 1) + hostsPerWorker * test.info().parallelIndex;
  const hosts = Array.from({ length: Math.min(life.members + 1, hostsPerWorker) }, (_, index) => first + index);
  cleanups.push(await lease(hosts));
  lab(["wipe", ...hosts]);
  noteUsed(hosts);

  const server = new TestConsole();
  addUser(server.dataDir, "admin", "admin", newPassword());
  const token = createToken(server.dataDir, "life", "admin");
  await server.start();
  cleanups.push(() => server.stop());

  console.log(`seed ${life.seed}: the console's log is ${server.logFile}`);
  await live({ ...life, hosts, api: new Api(server.url, token), directory: server.dataDir });
  await server.remove();
}

// Unlike a `finally` block, this also runs after a timeout or an interruption.
test.afterEach(async () => {
  while (cleanups.length > 0) await cleanups.pop()!();
});

test.describe.configure({ mode: "parallel" });

test("a restore survives a password change, and its revert keeps later settings @smoke", async () => {
  test.setTimeout(600_000);
  await run({ seed: 0, members: 3, steps: ["authentication", "snapshot", "password", "restore", "settings", "revert"] }, 3);
});

for (const [index, [name, life]] of Object.entries(LONG_LIVES).entries()) {
  test(`the life of ${name} @soak-lives`, async () => {
    test.setTimeout(3_600_000);
    await run({ ...life, seed: Number(process.env.SEED ?? index + 1), steps: process.env.STEPS?.split(",") ?? life.steps }, 4);
  });
}
