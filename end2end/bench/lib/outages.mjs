// Records a client's acknowledged writes, finds the gaps between them, and attributes the gaps to steps.

import { until } from "../../lib/console.mjs";
import { longestGap } from "../../lib/writer.mjs";

/** @typedef {import("./clients.mjs").Client} Client */
/** @typedef {{ name: string, revision: number, at: number }} Write */
/** @typedef {{ from: number, to: number }} Span Unix milliseconds. */
/** @typedef {Span & { title: string }} Step */

/** A shorter gap is latency, not a stall. */
const STALL_MILLIS = 1000;

let attempts = 0;

/**
 * Writes from before `work` until after it, and returns the acknowledged writes with the result of `work`.
 * @template T
 * @param {Client[]} clients One for each member.
 * @param {() => Promise<T>} work
 * @returns {Promise<{ writes: Write[], result: T }>}
 */
export async function writeDuring(clients, work) {
  /** @type {Write[]} */
  const writes = [];
  let lastError, result;
  const write = async (/** @type {number} */ index) => {
    const name = `write-${attempts++}`;
    try {
      const revision = await clients[index].write(name);
      writes.push({ name, revision, at: Date.now() });
      return true;
    } catch (error) {
      lastError = error;
      return false;
    }
  };
  const nextWrite = (count = writes.length) =>
    until("an acknowledged write", 300, () => writes.length > count).catch((error) => {
      throw new Error(error.message, { cause: lastError });
    });

  await longestGap([...clients.keys()], write, async () => {
    await nextWrite();
    result = await work();
    await nextWrite();
  });
  return { writes, result };
}

/** @type {(span: Span) => number} */
export const seconds = ({ from, to }) => (to - from) / 1000;

/**
 * The times without an acknowledged write, in order, from `since` on.
 * @param {Write[]} writes
 * @returns {Span[]}
 */
export function gaps(writes, since = writes[0].at) {
  const times = [since, ...writes.map(({ at }) => at).filter((at) => at > since)];
  return times.slice(1).map((to, index) => ({ from: times[index], to }));
}

/** @type {(spans: Span[]) => Span} */
export const longest = (spans) => spans.reduce((a, b) => (seconds(b) > seconds(a) ? b : a));

/**
 * @param {{ plan: { steps: { key: string, title: string }[] }, log: { at: number, step: number, kind: string }[] }} operation
 * @returns {Step[]}
 */
export function operationSteps({ plan, log }) {
  return log.flatMap(({ at, step, kind }, index) => {
    if (kind !== "started" && kind !== "paused") return [];
    const title = kind === "paused" ? "Wait for the confirmation" : `${plan.steps[step].key}: ${plan.steps[step].title}`;
    return [{ title, from: at, to: log[index + 1].at }];
  });
}

/**
 * Parses the lines `FROM TO STEP` that the restore scripts print.
 * @param {string} output
 * @returns {Step[]}
 */
export const scriptSteps = (output) => [...output.matchAll(/^(\d+) (\d+) (\w+)$/gm)].map(([, from, to, title]) => ({ title, from: Number(from), to: Number(to) }));

/**
 * A table of each step's duration, its part of the outage, and its part of the client's other stalls.
 * @param {Step[]} steps
 * @param {Span} outage One of `allGaps`.
 * @param {Span[]} allGaps
 */
export function profile(steps, outage, allGaps) {
  const stalls = allGaps.filter((gap) => gap !== outage && gap.to - gap.from >= STALL_MILLIS);
  /** @type {(spans: Span[], others: Span[]) => number} */
  const overlap = (spans, others) =>
    spans.flatMap((a) => others.map((b) => Math.max(0, Math.min(a.to, b.to) - Math.max(a.from, b.from)))).reduce((sum, millis) => sum + millis, 0);
  /** @type {(cells: string[], title: string) => string} */
  const line = (cells, title) => `${cells.map((cell) => cell.padStart(13)).join("")}  ${title}`;
  /** @type {(millis: number[], title: string) => string} */
  const row = (millis, title) => line(millis.map((value) => (value > 0 ? `${(value / 1000).toFixed(2)} s` : "-")), title);
  const outsideSteps = (/** @type {Span[]} */ spans) => overlap(spans, spans) - overlap(spans, steps);

  return [
    line(["Duration", "In outage", "Other stalls"], "Step"),
    ...steps.map((step) => row([step.to - step.from, overlap([step], [outage]), overlap([step], stalls)], step.title)),
    row([0, outsideSteps([outage]), outsideSteps(stalls)], "Outside the steps"),
  ].join("\n");
}
