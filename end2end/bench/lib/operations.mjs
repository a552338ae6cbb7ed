// Waits for operations and verifications that can take many minutes.

import { until } from "../../lib/console.mjs";

/** @typedef {import("../../lib/console.mjs").Api} Api */

const TIMEOUT_SECONDS = 3600;

/**
 * Runs an operation, confirms the step that opens the cluster to clients, and returns the operation's details.
 * @param {Api} api
 * @param {string} kind
 * @param {object} params
 */
export async function operate(api, kind, params) {
  const path = `/operations/${await api.begin(kind, params)}`;
  return until(kind, TIMEOUT_SECONDS, async () => {
    const operation = await api.get(path);
    const { state, title, reason } = operation.summary;
    if (state === "done") return operation;

    if (state !== "waiting" && state !== "running") throw new Error(`${title} is ${state}: ${reason}`);
    if (state === "waiting") await api.post(`${path}/proceed`);
  }, 100);
}

/**
 * Waits until a temporary etcd has read all keys of a snapshot or a drill.
 * @param {Api} api
 * @param {string} path
 */
export function verified(api, path) {
  return until(path, TIMEOUT_SECONDS, async () => {
    const row = await api.get(path);
    if (row.problem) throw new Error(`${path}: ${row.problem}`);
    return row.content && row;
  }, 500);
}
