// certificates: the longest write gap that a client with mutual TLS sees during a renewal and during a CA rotation.

import { Agent, request } from "node:https";
import { median, report, withConsole } from "../lib/bench.mjs";
import { until } from "../lib/console.mjs";
import { addressOf, lab } from "../lib/lab.mjs";
import { PUT, longestGap } from "../lib/writer.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const MEMBERS = [1, 2, 3];
let agent = new Agent();

/** @type {(number: number) => Promise<boolean>} */
const write = (number) =>
  new Promise((resolve) => {
    const options = { method: "POST", agent, signal: AbortSignal.timeout(1000) };
    request(`https://${addressOf(number)}:2379/v3/kv/put`, options, (response) => resolve(response.resume().statusCode === 200))
      .on("error", () => resolve(false))
      .end(PUT);
  });

/** @type {{renewal: number[], rotation: number[]}} */
const gaps = { renewal: [], rotation: [] };

/** @param {{api: import("../lib/console.mjs").Api, hosts: {id: string, name: string}[]}} site */
async function measure({ api, hosts }) {
  await api.install("bench", hosts, { scheme: "https" });
  const { id: cluster } = await api.healthy("bench", 3);
  const newCertificate = async () => {
    const { ca, certificate, key } = await api.post(`/clusters/${cluster}/client-certificates`, { name: "bench" });
    agent = new Agent({ ca, cert: certificate, key, keepAlive: true });
  };
  /** @type {(operation: string, state: string) => Promise<unknown>} */
  const reaches = (operation, state) =>
    until(`operation ${operation} ${state}`, 180, async () => {
      const { summary } = await api.get(`/operations/${operation}`);
      if (summary.state === "stuck") throw new Error(summary.reason);
      return summary.state === state;
    }, 200);
  const rotate = async () => {
    const operation = await api.begin("rotate_ca", { cluster });
    await reaches(operation, "waiting");
    await newCertificate();
    await api.post(`/operations/${operation}/proceed`);
    await reaches(operation, "done");
  };
  await newCertificate();
  for (let round = 1; round <= ROUNDS; round += 1) {
    gaps.renewal.push(await longestGap(MEMBERS, write, () => api.run("renew_certificates", { cluster })));
    gaps.rotation.push(await longestGap(MEMBERS, write, rotate));
  }
}

lab(["wipe", ...MEMBERS]);
await withConsole(MEMBERS, measure);
report("certificates", [
  { name: "longest write gap: renewal", unit: "ms", value: median(gaps.renewal), samples: ROUNDS, goal: 200 },
  { name: "longest write gap: CA rotation", unit: "ms", value: median(gaps.rotation), samples: ROUNDS, goal: 200 },
]);
