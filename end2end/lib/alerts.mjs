// Part of the fleet benchmark: the time from a power loss of two of three hosts to the webhook, with no browser open. Every second
// round also has a channel that never responds, which must delay neither polling nor the working channel.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";
import { median, quantile, withConsole } from "./bench.mjs";
import { until } from "./console.mjs";
import { lab, labAsync } from "./lab.mjs";

const ROUNDS = Number(process.env.ROUNDS ?? 20);
/** Requests for a cluster's status make the console poll faster for a while. */
const IDLE_MS = 20_000;
const POLL_MS = 5000;

async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return `http://127.0.0.1:${server.address().port}/`;
}

/** Returns the benchmark's rows. Wipes and uses three lab hosts. */
export async function alertDelivery(numbers = [1, 2, 3]) {
  const received = [];
  const working = await listen(async (request, response) => {
    received.push({ at: performance.now(), ...(await json(request)) });
    response.end();
  });
  const dead = await listen(() => {});
  const outages = (status) => received.filter((body) => body.status === status && body.alert.cluster_name === "alerts"
    && ["no_quorum", "unreachable"].includes(body.alert.finding.code));

  lab(["wipe", ...numbers]);
  const seconds = { alone: [], withDead: [] };
  await withConsole(numbers, async ({ api, hosts }) => {
    await api.install("alerts", hosts);
    const addChannel = (name, url) => api.post("/notification-channels", { name, kind: "webhook", url });
    await addChannel("working", working);
    for (let round = 0; round < ROUNDS; round += 1) {
      const blocked = round % 2 === 0 && await addChannel("dead", dead);
      await api.healthy("alerts", 3, 120);
      // The power losses are spread over the poll interval, and over the members.
      await pause(IDLE_MS + (round * POLL_MS) / ROUNDS);
      const victims = numbers.filter((_, index) => index !== round % 3);
      const lost = performance.now();
      await labAsync(["kill", ...victims]);
      const { at } = await until("the notification", 120, () => outages("firing")[round]);
      seconds[blocked ? "withDead" : "alone"].push((at - lost) / 1000);
      await labAsync(["start", ...victims]);
      await until("the resolution", 180, () => outages("resolved")[round]);
      if (blocked) await api.call("DELETE", `/notification-channels/${blocked.id}`);
    }
  });
  const all = [...seconds.alone, ...seconds.withDead];
  // The repeated outages also cause frequent elections, which is a separate incident.
  const fired = received.filter((body) => body.status === "firing" && body.alert.finding.code !== "frequent_elections");
  return [
    { name: "power loss to webhook, p95", unit: "s", value: quantile(all, 0.95), goal: 15, samples: all.length },
    {
      name: "power loss to webhook with a dead channel, median", unit: "s", value: median(seconds.withDead), goal: 15,
      samples: seconds.withDead.length, baseline_name: "no dead channel", baseline: median(seconds.alone) ?? null,
    },
    { name: "notifications per power loss", unit: "", value: fired.length / ROUNDS, goal: 1 },
  ];
}
