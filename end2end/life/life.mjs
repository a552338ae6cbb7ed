// Runs a sequence of steps on one cluster, and compares the cluster with the model after each.

import assert from "node:assert/strict";
import { Client } from "./client.mjs";
import { Cluster } from "./cluster.mjs";
import { Model, picker } from "./model.mjs";
import { STEPS } from "./steps.mjs";

const KEYS = ["/app/0", "/app/1", "/app/2", "/app/3", "/app/4"];

/** Yields each step as many times as its row says, in a random order that the model permits. */
function* randomSteps({ model, pick }) {
  const remaining = Object.entries(STEPS).flatMap(([name, { times }]) => Array(times).fill(name));
  while (remaining.length > 0) {
    const possible = remaining.filter((name) => STEPS[name].possible?.(model) ?? true);
    const name = pick(possible.flatMap((name) => Array(STEPS[name].weight?.(model) ?? 1).fill(name)));
    remaining.splice(remaining.indexOf(name), 1);
    yield name;
  }
}

export async function live({ api, hosts, directory, seed, members, release = 0, adopted = false, steps }) {
  for (const name of steps ?? []) assert.ok(name in STEPS, `unknown step "${name}"; the steps are: ${Object.keys(STEPS).join(", ")}`);

  const model = new Model(hosts.slice(0, members), release);
  const cluster = await Cluster.create(api, hosts, model, adopted);
  const client = new Client(model, directory, cluster.configFile);
  const life = { model, cluster, client, pick: picker(seed) };

  // The order has its own random numbers, so that a list of the same steps makes the same choices.
  let number = 0;
  for (const name of steps ?? randomSteps({ model, pick: picker(`order of ${seed}`) })) {
    console.log(`${new Date().toISOString()} seed ${seed}, step ${++number}: ${name}`);
    client.delete(life.pick(KEYS));
    client.put(life.pick(KEYS), `before step ${number}`);

    await STEPS[name].run(life);
    client.verify({ renewed: STEPS[name].renews ?? false, lowersIndex: STEPS[name].lowersIndex ?? false });

    if (model.recording) {
      const time = await cluster.recorded(client.put("/app/moment", `after step ${number}`));
      model.moments.push(model.capture({ time }));
    }
    await cluster.verify(model);
  }
}
