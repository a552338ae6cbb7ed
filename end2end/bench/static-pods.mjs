// static-pods: the longest write gap during a rolling restart of three kubeadm static pods.

import { median, report, withConsole } from "../lib/bench.mjs";
import { addressOf, lab } from "../lib/lab.mjs";
import { longestGap } from "../lib/writer.mjs";
import { connect, etcdClient } from "./lib/clients.mjs";
import { kubeadmEtcdTls, labScript } from "./lib/hosts.mjs";

/** @typedef {import("../lib/console.mjs").Api} Api */

const ROUNDS = Number(process.env.ROUNDS ?? 3);
const MEMBERS = [1, 2, 3];

lab(["wipe", ...MEMBERS]);
await labScript("kubeadm.sh", "external", ...MEMBERS);
const tls = kubeadmEtcdTls(MEMBERS[0]);
const clients = MEMBERS.map((member) => etcdClient(connect(`https://${addressOf(member)}:2379`, tls)));
/** @type {(member: number) => Promise<boolean>} */
const write = (member) => clients[MEMBERS.indexOf(member)].write("writer").then(() => true, () => false);

/** @type {number[]} */
const gaps = [];
await withConsole(MEMBERS, async (/** @type {{api: Api, hosts: {id: string}[]}} */ { api, hosts }) => {
  await api.run("adopt_cluster", { name: "bench", host: hosts[0].id, credentials_from_host: true, daily_backup: false });
  const { id: cluster } = await api.healthy("bench", 3);
  const restart = () => api.run("rolling_restart", { cluster }, { seconds: 900 });
  for (let round = 1; round <= ROUNDS; round += 1) gaps.push(await longestGap(MEMBERS, write, restart));
});
report("static-pods", [{ name: "longest write gap: rolling restart", unit: "ms", value: median(gaps), samples: ROUNDS, goal: 200 }]);
