// Clients of etcd's JSON gateway and of the Kubernetes API, and the data that they write and read back.

import { createHash, randomBytes } from "node:crypto";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";

/** @typedef {(path: string, body?: object, timeoutMillis?: number) => Promise<any>} Call Sends a POST, or a GET without a body. */
/**
 * @typedef {object} Client
 * @property {(name: string) => Promise<number>} write Creates an object, and returns its revision.
 * @property {() => Promise<string[]>} list Returns the names of the objects.
 */

const [VALUE_BYTES, VALUES_PER_TRANSACTION, TRANSACTIONS_AT_ONCE] = [8000, 16, 4];
const KEYS_PER_PAGE = 500;
const WRITE_TIMEOUT_MILLIS = 1000;
const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";

/**
 * @param {string} url
 * @param {https.AgentOptions} [tls]
 * @returns {Call}
 */
export function connect(url, tls) {
  const protocol = tls ? https : http;
  const agent = new protocol.Agent({ ...tls, keepAlive: true });
  const headers = { "content-type": "application/json" };
  return async (path, body, timeoutMillis = 120_000) => {
    const options = { method: body ? "POST" : "GET", agent, headers, signal: AbortSignal.timeout(timeoutMillis) };
    /** @type {http.IncomingMessage} */
    const response = await new Promise((resolve, reject) => protocol.request(url + path, options, resolve).on("error", reject).end(JSON.stringify(body)));
    const content = await text(response);
    if (Number(response.statusCode) >= 300) throw new Error(`${url}${path}: ${response.statusCode} ${content}`);
    return JSON.parse(content);
  };
}

/** @type {(etcd: Call) => Client} */
export const etcdClient = (etcd) => ({
  write: async (name) => Number((await etcd("/v3/kv/put", { key: btoa(`/writes/${name}`), value: btoa("x") }, WRITE_TIMEOUT_MILLIS)).header.revision),
  async list() {
    /** @type {{ kvs?: { key: string }[] }} */
    const { kvs = [] } = await etcd("/v3/kv/range", { key: btoa("/writes/"), range_end: btoa("/writes0"), keys_only: true });
    return kvs.map(({ key }) => atob(key).slice("/writes/".length));
  },
});

/** @type {(apiServer: Call) => Client} */
export const kubernetesClient = (apiServer) => ({
  write: async (name) => Number((await apiServer(CONFIG_MAPS, { metadata: { name } }, WRITE_TIMEOUT_MILLIS)).metadata.resourceVersion),
  list: async () => (await apiServer(CONFIG_MAPS)).items.map((/** @type {{ metadata: { name: string } }} */ item) => item.metadata.name),
});

/** @type {(etcd: Call) => Promise<number>} */
export const databaseMib = async (etcd) => Number((await etcd("/v3/maintenance/status", {})).dbSize) / 2 ** 20;

/**
 * Writes random values under `/data/` until the database has the size, and returns their number and the checksum of keys and values.
 * @param {Call} etcd
 * @param {number} mib
 */
export async function fill(etcd, mib) {
  const hash = createHash("sha256");
  let keys = 0;
  const nextPut = () => {
    const [key, value] = [btoa(`/data/${String(keys++).padStart(9, "0")}`), randomBytes(VALUE_BYTES).toString("base64")];
    hash.update(key).update(value);
    return { requestPut: { key, value } };
  };
  const transaction = () => etcd("/v3/kv/txn", { success: Array.from({ length: VALUES_PER_TRANSACTION }, nextPut) });

  while ((await databaseMib(etcd)) < mib) await Promise.all(Array.from({ length: TRANSACTIONS_AT_ONCE }, transaction));
  return { keys, checksum: hash.digest("hex") };
}

/**
 * Reads all keys under `/data/`, and calculates the checksum as `fill` does.
 * @param {Call} etcd
 */
export async function readChecksum(etcd) {
  const hash = createHash("sha256");
  for (let from = "/data/"; ; ) {
    const { kvs = [], more } = await etcd("/v3/kv/range", { key: btoa(from), range_end: btoa("/data0"), limit: KEYS_PER_PAGE });
    for (const { key, value } of kvs) hash.update(key).update(value);
    if (!more) return hash.digest("hex");
    from = `${atob(kvs.at(-1).key)}\0`;
  }
}

/**
 * @param {Call[]} members
 * @param {Call} target
 */
export async function transferLeadership(members, target) {
  const targetID = (await target("/v3/maintenance/status", {})).header.member_id;
  for (const member of members.filter((member) => member !== target)) {
    const { header, leader } = await member("/v3/maintenance/status", {});
    if (leader === header.member_id) await member("/v3/maintenance/transfer-leadership", { targetID });
  }
}
