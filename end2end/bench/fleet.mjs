// fleet: many clusters and many browsers. All entries share the members of one real cluster; each has a poller and clients of its own, so
// the console works as for as many members. What it takes when nobody looks, how fast the page of all clusters comes with every browser's
// stream open, and that nothing piles up when all members fall silent. A second console then shows how it scales to a large fleet.

import { readFileSync, readdirSync } from "node:fs";
import { Agent, get, request } from "node:http";
import { alertDelivery } from "../lib/alerts.mjs";
import { median, quantile, report } from "../lib/bench.mjs";
import { sessionCookie, until } from "../lib/console.mjs";
import { startEtcd } from "../lib/etcd.mjs";
import { isHealthy, login, withFleet } from "../lib/fleet.mjs";

const CLUSTERS = Number(process.env.CLUSTERS ?? 200), BROWSERS = Number(process.env.BROWSERS ?? 50), MEMBERS = 3;
/** The size of the large fleet, and the browsers that have it open. */
const LARGE = Number(process.env.LARGE ?? 2000), LARGE_BROWSERS = 5;
/** The goals for CPU and memory are set for 200 clusters and grow linearly. */
const SCALE = Math.max(1, CLUSTERS / 200), PAGE_GOAL = SCALE > 1 ? 100 : 50;
/** Each browser loads the page this often. */
const EVERY = 5000;
/** So often something is changed to see when browsers hear of it. */
const CHANGES = 20;
const SECONDS = Number(process.env.SECONDS ?? 30);
const pause = (millis) => new Promise((resolve) => setTimeout(resolve, millis));

const rss = (pid) => Number(readFileSync(`/proc/${pid}/status`, "utf8").match(/VmRSS:\s+(\d+) kB/)[1]) * 1024 / 1e6;

/** How many descriptors a process has open, on average over some seconds: connections to silent members come and go in waves. */
async function descriptors(pid) {
  const counts = [];
  for (; counts.length < 40; await pause(150)) counts.push(readdirSync(`/proc/${pid}/fd`).length);
  return counts.reduce((sum, count) => sum + count) / counts.length;
}

/** Milliseconds of processor time that a process took so far; the kernel counts in hundredths of a second. */
function busy(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** Percent of one core during some seconds. */
async function share(pid, seconds) {
  const [before, begun] = [busy(pid), performance.now()];
  await pause(seconds * 1000);
  return ((busy(pid) - before) / (performance.now() - begun)) * 100;
}

const agent = new Agent({ keepAlive: true, maxSockets: Infinity });

/** Milliseconds from a request to the last byte of its answer. */
function page(url, cookie) {
  return new Promise((resolve, reject) => {
    const begun = performance.now();
    get(url, { agent, headers: { cookie, accept: "text/html" } }, (answer) => {
      const ended = () =>
        answer.statusCode === 200 ? resolve(performance.now() - begun) : reject(new Error(`${url}: ${answer.statusCode}`));
      answer.resume().on("end", ended);
    }).on("error", reject);
  });
}

/**
 * A stream that is read as it comes and only counted; reading it as a browser does would take the processor that is measured. `heard`
 * has the words that are waited for; what they come to is called with the moment at which they came.
 */
function stream(url, cookie, counted, heard) {
  return new Promise((resolve, reject) => {
    const asked = get(`${url}/events?deltas=true`, { agent: new Agent(), headers: { cookie, accept: "text/event-stream" } }, (answer) => {
      if (answer.statusCode !== 200) return reject(new Error(`events: ${answer.statusCode}`));
      let last = "";
      answer.on("data", (chunk) => {
        counted.bytes += chunk.length;
        if (!heard.word) return;
        // Words may lie across two chunks.
        const text = last + chunk.toString("latin1");
        last = text.slice(-heard.word.length);
        if (text.includes(heard.word)) heard.came(asked, performance.now());
      }).on("error", () => {});
      resolve(() => asked.destroy());
    });
    asked.on("error", reject);
  });
}

/** Milliseconds from a change until each browser has heard of it, over some changes. `next` answers the words that say so, and what makes it. */
async function delays(heard, changes, next) {
  const all = [];
  for (let n = 0; n < changes; n += 1) {
    const [word, change] = await next(n);
    const came = new Map();
    const everybody = new Promise((resolve) => {
      heard.came = (stream, at) => {
        if (!came.has(stream)) came.set(stream, at);
        if (came.size === BROWSERS) resolve();
      };
    });
    heard.word = word;
    const begun = performance.now();
    await change();
    await Promise.race([everybody, pause(20_000)]);
    heard.word = "";
    // Who never heard of it counts as the whole wait.
    for (let n = came.size; n < BROWSERS; n += 1) all.push(20_000);
    all.push(...[...came.values()].map((at) => at - begun));
  }
  return all;
}

/** Somebody gives a cluster another label: the console itself makes the change. */
const labels = (api, cluster) => (n) => {
  const label = `bench=${Date.now()}x${n}`;
  return [label, () => api.call("PUT", `/clusters/${cluster}/labels`, [label])];
};

/**
 * Another member leads, which the console has to find out. All clusters share it, so each of them has a new view to tell. Members are asked
 * once a second: the moves are spread over that second, so that their delays are those of any moment.
 */
const leaders = (api, cluster, changes) => async (n) => {
  const led = ({ id, leader }) => id === cluster && leader;
  const { leader, members } = await until("a leader", 20, async () => (await api.list("/clusters")).find(led));
  const at = members.findIndex(({ id }) => id === leader);
  const { id } = members[(at + 1) % members.length];
  await pause(1000 + (n * 1000) / changes);
  // A view's fields come in the order of the alphabet; members have a leader, too, but not beside the cluster's id.
  return [`"id":"${cluster}","leader":"${id}"`, async () => {
    const body = JSON.stringify({ targetID: BigInt(`0x${id}`).toString() });
    const answer = await fetch(`${members[at].client_urls[0]}/v3/maintenance/transfer-leadership`, { method: "POST", body });
    if (!answer.ok) throw new Error(`leadership transfer failed: ${answer.status} ${await answer.text()}`);
  }];
};

/** Sends a wrong password for a name from an address of this machine; answers the status. */
function guess(url, localAddress, name) {
  return new Promise((resolve, reject) => {
    const headers = { origin: url, "content-type": "application/x-www-form-urlencoded" };
    request(`${url}/rpc/login`, { method: "POST", agent, localAddress, headers }, (answer) => {
      answer.resume().on("end", () => resolve(answer.statusCode));
    }).on("error", reject).end(new URLSearchParams({ name, password: "wrong password" }).toString());
  });
}

/** Answers what `work` does while four send one guess after another, each of which has to be answered with `status`. */
async function whileGuessed(status, next, work) {
  let guessing = true;
  const guesses = Promise.all([1, 2, 3, 4].map(async () => {
    while (guessing) {
      const answered = await next();
      if (answered !== status) throw new Error(`a wrong password returned status ${answered}, expected ${status}`);
    }
  }));
  const [result] = await Promise.all([work().finally(() => (guessing = false)), guesses]);
  return result;
}

/** Rows of what a right login takes while others guess, against what it takes alone. */
async function loginsUnderGuesses(url, login, tries) {
  const [here, elsewhere] = ["127.0.0.1", "127.0.0.2"];
  const logins = async () => {
    const took = [];
    for (let n = 0; n < tries; n += 1) {
      const begun = performance.now();
      await sessionCookie(url, login.name, login.password);
      took.push(performance.now() - begun);
    }
    return median(took);
  };
  const baseline = await logins();
  const row = (name, value, ratio_goal) => ({ name, unit: "ms", value, samples: tries, baseline_name: "undisturbed login", baseline, ratio_goal });
  // Pauses grow with each guess that is looked at: after eight, one outlasts the logins.
  for (let n = 0; n < 8; n += 1) await until("an unthrottled login attempt", 120, async () => (await guess(url, here, "throttled")) === 401);
  const throttled = await whileGuessed(429, () => pause(20).then(() => guess(url, here, "throttled")), logins);
  // New names are not throttled: each costs a hash, as fast as answers come.
  let names = 0;
  const flooded = (from) => whileGuessed(401, () => guess(url, from, `guessed${(names += 1)}`), logins);
  return [
    row("login, another name throttled", throttled, 1.2),
    // Two hashes at a time share the machine's memory.
    row("login, flood from another address", await flooded(elsewhere), 2),
    // Each of the four has one turn before it.
    row("login, flood from the same address", await flooded(here), 6),
  ];
}

/** What loading the page takes while every browser loads it now and then, for some seconds. */
async function load(url, cookie, seconds) {
  const running = [];
  const begun = performance.now();
  for (let sent = 0; sent < (BROWSERS * seconds * 1000) / EVERY; sent += 1) {
    await pause(Math.max(0, begun + (sent * EVERY) / BROWSERS - performance.now()));
    // Whatever goes wrong is thrown below, when nothing runs any more.
    running.push(page(`${url}/`, cookie).catch((error) => error));
  }
  const times = await Promise.all(running);
  const failed = times.filter((time) => time instanceof Error);
  if (failed.length > 0) throw new Error(`${failed.length} of ${times.length} page requests failed: ${failed[0].message}`);
  return times;
}

const etcd = await startEtcd({ size: MEMBERS, flags: ["--unsafe-no-fsync"] });

/** Runs `measure` on an idle console with so many healthy clusters. */
function withIdleFleet(clusters, measure) {
  return withFleet(etcd, clusters, async (running) => {
    // Metrics are read once a minute, and twice in the first one.
    await pause(2500 * SECONDS);
    const idle = await share(running.pid, 2 * SECONDS);
    return measure({ ...running, idle, idleMemory: rss(running.pid) });
  });
}

async function historyRows(url, cookie, { charted, history_bytes }) {
  const times = [];
  for (let n = 0; n < 40; n += 1) times.push(await page(`${url}/clusters/${charted}/metrics?range=30d`, cookie));
  return [
    { name: "30-day chart page p95", unit: "ms", value: quantile(times, 0.95), goal: 100, samples: times.length },
    { name: "history of one cluster", unit: "MB", value: history_bytes / 1e6, goal: 2 },
  ];
}

/** CPU and memory are compared with those of the smaller fleet, whose rows are given. */
async function largeFleet({ server, startup, idle, idleMemory }, [cpu, memory]) {
  const cookie = await sessionCookie(server.url, login.name, login.password);
  const streams = [];
  for (let n = 0; n < LARGE_BROWSERS; n += 1) streams.push(await stream(server.url, cookie, { bytes: 0 }, { word: "" }));
  await pause(5000);
  const times = await load(server.url, cookie, SECONDS);
  streams.forEach((end) => end());
  const linear = ({ value }) => ({ baseline_name: `${CLUSTERS} clusters`, baseline: value, ratio_goal: LARGE / CLUSTERS });
  return [
    { name: `start until all are healthy, ${LARGE} clusters`, unit: "s", value: startup },
    { name: `idle CPU, ${LARGE} clusters`, unit: "% core", value: idle, ...linear(cpu) },
    { name: `idle memory, ${LARGE} clusters`, unit: "MB", value: idleMemory, ...linear(memory) },
    { name: `page p95, ${LARGE} clusters`, unit: "ms", value: quantile(times, 0.95), goal: 100, samples: times.length },
  ];
}

async function fleet({ server, pid, api, all, seeded, idle, idleMemory }) {
  const cookie = await sessionCookie(server.url, login.name, login.password);
  await page(`${server.url}/`, cookie);
  const history = await historyRows(server.url, cookie, seeded);
  const [counted, heard] = [{ bytes: 0 }, { word: "" }];
  const streams = [];
  for (let n = 0; n < BROWSERS; n += 1) streams.push(await stream(server.url, cookie, counted, heard));
  await pause(3000);
  const bytes = counted.bytes;
  const watched = await share(pid, SECONDS);
  const told = (counted.bytes - bytes) / SECONDS / 1e6;
  const [{ id }] = await api.list("/clusters");
  const late = await delays(heard, CHANGES, labels(api, id));
  const led = await delays(heard, CHANGES, leaders(api, id, CHANGES));
  const times = await load(server.url, cookie, SECONDS);
  const watchedMemory = rss(pid);

  for (const { pid } of etcd.members) process.kill(pid, "SIGSTOP");
  await all("all clusters unresponsive", (view) => view.tolerance.healthy === 0);
  // The kernel takes connections for a stopped member until its backlog is full. Only then is it as silent as a host without power, where
  // each try holds a descriptor for three seconds.
  await pause(45_000);
  const [before, opened] = [rss(pid), await descriptors(pid)];
  const [silentTimes, silent] = await Promise.all([load(server.url, cookie, SECONDS), share(pid, SECONDS)]);
  const [silentMemory, left] = [rss(pid), await descriptors(pid)];
  for (const { pid } of etcd.members) process.kill(pid, "SIGCONT");
  const woken = performance.now();
  await all("all clusters healthy again", isHealthy);
  const recovery = (performance.now() - woken) / 1000;
  streams.forEach((end) => end());
  const logins = await loginsUnderGuesses(server.url, login, 15);
  const many = `${CLUSTERS} clusters`;
  return [
    { name: `idle CPU, ${many}`, unit: "% core", value: idle, goal: 10 * SCALE },
    { name: `idle memory, ${many}`, unit: "MB", value: idleMemory, goal: 200 * SCALE },
    ...history,
    { name: `page p95, ${BROWSERS} browsers`, unit: "ms", value: quantile(times, 0.95), goal: PAGE_GOAL, samples: times.length },
    { name: "page median", unit: "ms", value: median(times), samples: times.length },
    { name: `event delivery p95, ${BROWSERS} browsers`, unit: "ms", value: quantile(late, 0.95), goal: 1000, samples: late.length },
    { name: `leader change p95, ${BROWSERS} browsers`, unit: "ms", value: quantile(led, 0.95), goal: 1000, samples: led.length },
    { name: `CPU, ${BROWSERS} browsers`, unit: "% core", value: watched, goal: 50 * SCALE },
    { name: "memory with browsers", unit: "MB", value: watchedMemory, goal: 200 * SCALE },
    { name: "event traffic, all browsers", unit: "MB/s", value: told, goal: SCALE },
    ...logins,
    { name: "unresponsive: page p95", unit: "ms", value: quantile(silentTimes, 0.95), goal: PAGE_GOAL, samples: silentTimes.length },
    { name: "unresponsive: CPU", unit: "% core", value: silent },
    { name: "unresponsive: memory", unit: "MB", value: silentMemory, goal: 200 * SCALE },
    { name: "unresponsive: memory growth", unit: "MB", value: Math.max(0, silentMemory - before), goal: 20 },
    { name: "unresponsive: file descriptors per member", unit: "", value: left / (CLUSTERS * MEMBERS), goal: 3 },
    { name: "unresponsive: file descriptor growth", unit: "", value: Math.max(0, left - opened), goal: 100 },
    { name: "unresponsive: recovery time", unit: "s", value: recovery, goal: 10 },
  ];
}

const rows = [];
try {
  rows.push(...await withIdleFleet(CLUSTERS, fleet));
  if (LARGE > CLUSTERS) rows.push(...await withIdleFleet(LARGE, (running) => largeFleet(running, rows)));
} finally {
  await etcd.stop();
}
rows.push(...await alertDelivery());
report("fleet", rows);
process.exit();
