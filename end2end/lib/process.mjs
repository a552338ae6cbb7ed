// Reads the resource use of a process.

import { readFileSync } from "node:fs";

/**
 * Returns the CPU time of a process. The kernel counts it in hundredths of a second.
 * @param {number} pid
 */
export function cpuSeconds(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return (Number(fields[11]) + Number(fields[12])) / 100;
}
