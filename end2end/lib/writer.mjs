// A client that writes continuously, for measuring how long an operation interrupts writes.

import { setTimeout as pause } from "node:timers/promises";

/** The body of a request to etcd's /v3/kv/put. */
export const PUT = JSON.stringify({ key: btoa("bench/writer"), value: btoa("x") });

/**
 * Writes every 20 ms while `work` runs, and moves to the next member when a write fails. Returns the longest gap in ms.
 * @param {number[]} members
 * @param {(member: number) => Promise<boolean>} write
 * @param {() => Promise<unknown>} work
 */
export async function longestGap(members, write, work) {
  const over = new AbortController();
  let longest = 0, last = performance.now(), through = 0;
  const writer = (async () => {
    while (!over.signal.aborted) {
      const begun = performance.now();
      if (await write(members[through % members.length])) {
        longest = Math.max(longest, performance.now() - last);
        last = performance.now();
      } else {
        through += 1;
      }
      await pause(Math.max(0, begun + 20 - performance.now()));
    }
  })();
  try {
    await work();
  } finally {
    over.abort();
    await writer;
  }
  return Math.max(longest, performance.now() - last);
}
