// keys: pages, folders and searches over an etcd of 10k, 100k and 1M keys, how smoothly the page scrolls, what the index takes to be
// built and kept, and what etcd and its other clients feel of it. KEYS=10000,100000 narrows it. Baselines are etcdctl and a bare client's
// loop in the same run.

import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { hasListedKeys, median, quantile, report } from "../lib/bench.mjs";
import { longestTask, withPage } from "../lib/browser.mjs";
import { Api, addUser, createToken, newPassword, startConsole, until } from "../lib/console.mjs";
import { etcdBinaries, benchTools, run, startEtcd } from "../lib/etcd.mjs";

const COUNTS = (process.env.KEYS ?? "10000,100000,1000000").split(",").map(Number);
const ROUNDS = Number(process.env.ROUNDS ?? 5);
const IDLE_SECONDS = 20;
/** Sizes of a page, in keys, among which the best bare listing is looked for; keys of 40 B take about 80 B in an answer. */
const PAGES = [50_000, 200_000];
const tool = benchTools("release");
const agent = new Agent({ keepAlive: true });
const pause = (millis) => new Promise((resolve) => setTimeout(resolve, millis));
const label = (count) => (count >= 1e6 ? `${count / 1e6}M` : `${count / 1e3}k`);

const memory = (pid, line = "VmRSS") => (Number(readFileSync(`/proc/${pid}/status`, "utf8").match(new RegExp(`${line}:\\s+(\\d+) kB`))[1]) * 1024) / 1e6;

/** Seconds of a processor that a process has used (at 100 ticks a second, which is Linux' for programs everywhere). */
function used(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return (Number(fields[11]) + Number(fields[12])) / 100;
}

/** Percent of a core that a process uses while nobody asks for anything. */
async function idle(pid) {
  const [begun, before] = [performance.now(), used(pid)];
  await pause(IDLE_SECONDS * 1000);
  return ((used(pid) - before) / ((performance.now() - begun) / 1000)) * 100;
}

/** Sends one request and answers its milliseconds to the last byte and its JSON, which is read after the clock was stopped. */
function timed(api, method, path, body) {
  return new Promise((resolve, reject) => {
    const headers = { authorization: `Bearer ${api.token}`, ...(body ? { "content-type": "application/json" } : {}) };
    const begun = performance.now();
    const asked = request(`${api.url}/api/v1${path}`, { method, agent, headers }, (answer) => {
      const parts = [];
      answer.on("data", (part) => parts.push(part)).on("end", () => {
        const took = performance.now() - begun;
        const text = Buffer.concat(parts).toString();
        if (answer.statusCode !== 200) reject(new Error(`${method} ${path}: ${answer.statusCode} ${text}`));
        else resolve({ took, answer: JSON.parse(text) });
      });
    });
    asked.on("error", reject).end(body && JSON.stringify(body));
  });
}

/** Milliseconds of so many requests, one after another. */
async function samples(count, ask) {
  const took = [];
  for (let n = 0; n < count; n += 1) took.push(await ask(n));
  return took;
}

/** A console that was started anew on the same data, so that it has no index; ended after `use`. */
async function fresh(site, use) {
  const server = await startConsole({ dataDir: site.dataDir, log: "ignore" });
  const api = new Api(server.url, site.token);
  try {
    const { id } = await api.healthy("bench", site.size);
    return await use({ api, pid: server.child.pid, keys: `/clusters/${id}/keys`, login: site.login });
  } finally {
    await server.stop();
  }
}

async function adopted(etcd, size, use) {
  const dataDir = mkdtempSync(`${tmpdir()}/quorate-bench-`);
  const login = { name: "bench", password: newPassword() };
  addUser(dataDir, login.name, "admin", login.password);
  const token = createToken(dataDir, "bench", "admin");
  try {
    const server = await startConsole({ dataDir, log: "ignore" });
    try {
      await new Api(server.url, token).run("adopt_cluster", { name: "bench", endpoint: etcd.client, daily_backup: false });
      await until("the first listing of the keys", 120, () => hasListedKeys(dataDir), 1000);
    } finally {
      await server.stop();
    }
    return await use({ dataDir, token, login, size });
  } finally {
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/** Asks for the index, `every` so many milliseconds, until it follows; answers the seconds that took. */
async function built({ api, keys }, count, every = 2) {
  const begun = performance.now();
  await until("the index", 300, async () => {
    const index = await api.get(`${keys}/index`);
    if (index.phase === "too_large") throw new Error(`no index: ${index.why}`);
    return index.phase === "live" && Number(index.keys) >= count;
  }, every);
  return (performance.now() - begun) / 1000;
}

/** The first page of a console that knows nothing yet, against etcdctl, in turns. */
async function withoutIndex(site, etcd, home) {
  const ours = [], theirs = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    await fresh(site, async ({ api, keys }) => {
      const { took, answer } = await timed(api, "GET", `${keys}?limit=1000`);
      if (answer.source !== "etcd") throw new Error("the first page was served from the index, expected etcd");
      ours.push(took);
    });
    const begun = performance.now();
    run(`${home}/etcdctl`, ["--endpoints", etcd.client, "get", "", "--prefix", "--keys-only", "--limit", "1000"]);
    theirs.push(performance.now() - begun);
  }
  return { ours, theirs };
}

/** The best listing that a bare client does, in seconds. */
async function bareListing(etcd) {
  const each = [];
  for (const page of PAGES) {
    const runs = await samples(3, async () => (await tool("list", etcd.client, page)).seconds);
    each.push(median(runs));
  }
  return Math.min(...each);
}

/**
 * How long writers wait at 200 writes a second, before and while the index is built. With `apart` the console has the processor of the
 * member that is asked, and `busy` is how long they wait while some other program has it: that member is as slow to confirm writes then.
 */
async function writers(site, etcd, count, seconds, apart = false) {
  const lasting = Math.max(1, seconds);
  return fresh(site, async (console_) => {
    if (apart) pin(console_.pid, 1);
    const p99 = async () => (await tool("put", etcd.client, 200, lasting, 1)).p99_ms;
    const before = await p99();
    const other = apart ? spawn("taskset", ["--cpu-list", "1", "sh", "-c", "while :; do :; done"], { stdio: "ignore" }) : undefined;
    const busy = other && (await p99().finally(() => other.kill("SIGKILL")));
    const writing = p99();
    // As often as a page does: this process shares the leader's processor, and asking all the time would be what writers wait for.
    await built(console_, count, 1000);
    return { before, busy, during: await writing };
  });
}

/** What pages, folders and searches take once the index is there. */
async function reading({ api, keys }, count) {
  const folders = Math.ceil(count / 1000);
  const page = await samples(100, async () => {
    const { took, answer } = await timed(api, "GET", `${keys}?limit=1000`);
    if (answer.source !== "index") throw new Error("a page was served from etcd, expected the index");
    return took;
  });
  const folder = await samples(200, async (n) => {
    const prefix = n % 4 === 0 ? "/bench/" : `/bench/${String((n * 7919) % folders).padStart(4, "0")}/`;
    return (await timed(api, "GET", `${keys}?limit=1000&separator=/&prefix=${prefix}`)).took;
  });
  const search = await samples(40, async (n) => {
    // From the middle to the end: what has to be gone through before the first result.
    const pattern = `/${String(count - 1 - ((n * 7919) % Math.floor(count / 2))).padStart(8, "0")}-`;
    const begun = performance.now();
    for (let after = null; ;) {
      const { answer } = await timed(api, "POST", `${keys}/search`, { pattern, after });
      if (answer.hits.length > 0) return performance.now() - begun;
      if (!answer.next) throw new Error(`no key matches ${pattern}`);
      after = answer.next;
    }
  });
  return { page, folder, search };
}

/** The longest task of the page while somebody scrolls: folders with the wheel, then the flat list on and on, then from place to place. */
function scrolling({ api, keys, login }) {
  return withPage(api.url, login, async (page) => {
    const list = page.getByRole("tree", { name: "Keys" });
    const row = (name) => list.getByTitle(name, { exact: true });
    const drag = (share) => list.evaluate((list, share) => new Promise((done) => {
      list.scrollTop = list.scrollHeight * share;
      requestAnimationFrame(() => requestAnimationFrame(done));
    }), share);
    await page.goto(`${api.url}${keys}`);
    await page.locator("html[data-hydrated]").waitFor({ state: "attached" });
    await row("/bench/").click();
    await row("/bench/0000/").hover();
    return longestTask(page, async () => {
      for (let n = 0; n < 60; n += 1) {
        await page.mouse.wheel(0, 400);
        await pause(16);
      }
      await page.getByRole("button", { name: "Flat list" }).click();
      for (let pages = 1; pages <= 20; pages += 1) {
        await until("the next page", 10, async () => (await drag(1), list.evaluate((list, rows) => list.scrollHeight >= rows * 28, 500 * pages)), 10);
      }
      for (let n = 0; n < 40; n += 1) await drag(((n * 7919) % 100) / 100);
    });
  });
}

/** How long after the last of 2,000 changes a second the index shows it. */
async function following({ api, keys }, etcd) {
  const written = await tool("put", etcd.client, 200, 10, 10);
  const done = performance.now();
  const rate = written.changes / written.seconds;
  if (rate < 1900) throw new Error(`etcd accepted only ${rate.toFixed(0)} changes per second`);
  await until("the index to catch up", 60, async () => Number((await api.get(`${keys}/index`)).revision) >= written.revision, 5);
  return performance.now() - done;
}

/** Lets all threads of a process, and those it starts, run on one processor only. */
const pin = (pid, processor) => run("taskset", ["--all-tasks", "--cpu-list", "--pid", String(processor), String(pid)]);

/** How many ranges a member has been asked for. */
async function ranges({ client }) {
  const metrics = await fetch(`${client}/metrics`).then((answer) => answer.text());
  return Number(metrics.match(/^etcd_mvcc_range_total (\S+)/m)?.[1] ?? 0);
}

/**
 * Writers at the leader of three members, while the index is built from a follower. Members have machines of their own; here the two that
 * are not asked get one processor and the one that is asked shares the other with the console, so that what is measured is what the asking does
 * to etcd's writers and not what any busy program does to its neighbours. Nor have they one disk: a file system has one journal, in which
 * a member that lacks its processor for a moment holds up all others, so the data lies in memory.
 */
async function writersOfThree(count) {
  const etcd = await startEtcd({ size: 3, below: "/dev/shm" });
  try {
    await tool("seed", etcd.client, count);
    return await adopted(etcd, 3, async (site) => {
      const before = await Promise.all(etcd.members.map(ranges));
      const seconds = await fresh(site, (console_) => built(console_, count));
      const asked = (await Promise.all(etcd.members.map(ranges))).map((all, n) => all - before[n]);
      const most = asked.indexOf(Math.max(...asked));
      if (etcd.members[most].client === etcd.client) throw new Error("the index was built from the leader, expected a follower");
      etcd.members.forEach(({ pid }, n) => pin(pid, n === most ? 1 : 0));
      // The writer, which this process starts, is no neighbour of the console either.
      pin(process.pid, 0);
      // Now and then etcd's own housekeeping takes 30 ms, asked or not: the median of some rounds tells what asking does.
      const rounds = [];
      for (let n = 0; n < 7; n += 1) rounds.push(await writers(site, etcd, count, seconds, true));
      const of = (when) => median(rounds.map((round) => round[when]));
      return { before: of("before"), busy: of("busy"), during: of("during") };
    });
  } finally {
    pin(process.pid, "0,1");
    await etcd.stop();
  }
}

async function measure(count, home) {
  const trio = await writersOfThree(count);
  const etcd = await startEtcd();
  try {
    const seeded = await tool("seed", etcd.client, count);
    console.log(`keys: ${label(count)} written in ${seeded.seconds.toFixed(1)} s`);
    // Nobody has listed these keys yet, so etcd's memory is what writing them took.
    const etcdRss = memory(etcd.pid);
    return await adopted(etcd, 1, async (site) => {
      const builds = [await fresh(site, (console_) => built(console_, count))];
      const etcdAfter = memory(etcd.pid);
      const { ours, theirs } = await withoutIndex(site, etcd, home);
      const bare = await bareListing(etcd);
      builds.push(...(await samples(ROUNDS - 2, () => fresh(site, (console_) => built(console_, count)))));
      const puts = await writers(site, etcd, count, median(builds));
      const rest = await fresh(site, async (console_) => {
        const quiet = await idle(etcd.pid);
        const rss = memory(console_.pid);
        builds.push(await built(console_, count));
        const peak = memory(console_.pid, "VmHWM") - rss;
        await pause(2000); // jemalloc gives back within half a second
        const grew = memory(console_.pid) - rss;
        const read = await reading(console_, count);
        const scrolled = await scrolling(console_);
        const lag = await following(console_, etcd);
        await pause(3000);
        const kept = (await idle(etcd.pid)) - quiet;
        return { peak, grew, read, scrolled, lag, kept };
      });
      const name = (what) => `${label(count)}: ${what}`;
      return [
        { name: name("first page, index, p95"), unit: "ms", value: quantile(rest.read.page, 0.95), goal: 50, samples: rest.read.page.length },
        {
          name: name("first page, no index"), unit: "ms", value: median(ours), samples: ROUNDS,
          baseline_name: "etcdctl get --prefix --keys-only --limit 1000", baseline: median(theirs), ratio_goal: 1.3,
        },
        {
          name: name("index build"), unit: "s", value: median(builds), samples: builds.length,
          // Where a bare listing takes less than a page may, what is asked is that, and not what beginning costs in multiples of it.
          ...(bare < 0.025 ? { goal: 0.05 } : { baseline_name: "listing by a minimal client", baseline: bare, ratio_goal: 2 }),
        },
        { name: name("index memory"), unit: "MB", value: rest.grew, goal: 150 },
        { name: name("peak memory during index build"), unit: "MB", value: rest.peak, goal: 150 },
        // Go lets a heap double between two collections, and whoever lists a million keys first makes etcd use that room: less than half of
        // it is what is asked for.
        {
          name: name("etcd memory after index build"), unit: "MB", value: etcdAfter, baseline_name: "etcd memory before index build", baseline: etcdRss,
          ratio_goal: 1.5,
        },
        // Told, and without a goal, because no client can meet one: etcd 3.5 counts all keys of a range before it tells the first of them,
        // under the lock of its writers, so that the first page of any listing (etcdctl's, too) stops the writers of a cluster of one member
        // for as long as that takes. With more members a follower is asked, and the leader's writers go on: that row has the goal.
        { name: name("put p99 during index build, one member"), unit: "ms", value: puts.during, baseline_name: "put p99 before", baseline: puts.before },
        { name: name("put p99 during index build, three members"), unit: "ms", value: trio.during, baseline_name: "put p99 before", baseline: trio.before, ratio_goal: 2 },
        { name: name("put p99 during index build, busy baseline"), unit: "ms", value: trio.during, baseline_name: "put p99 before, with CPU load on that member", baseline: trio.busy, ratio_goal: 2 },
        { name: name("open a folder, p95"), unit: "ms", value: quantile(rest.read.folder, 0.95), goal: 50, samples: rest.read.folder.length },
        { name: name("search to first result, p95"), unit: "ms", value: quantile(rest.read.search, 0.95), goal: 100, samples: rest.read.search.length },
        { name: name("longest task while scrolling"), unit: "ms", value: rest.scrolled.longest, goal: 50, samples: rest.scrolled.tasks },
        { name: name("highest CPU time of a scrolling task"), unit: "ms", value: rest.scrolled.processor, samples: rest.scrolled.tasks },
        { name: name("index lag at 2,000 changes/s"), unit: "ms", value: rest.lag, goal: 200 },
        { name: name("etcd CPU for an idle index"), unit: "%", value: Math.max(0, rest.kept), goal: 1 },
      ];
    });
  } finally {
    await etcd.stop();
  }
}

const home = etcdBinaries();
const rows = [];
for (const count of COUNTS) rows.push(...(await measure(count, home)));
report("keys", rows);
