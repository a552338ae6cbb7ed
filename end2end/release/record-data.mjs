// record-data.mjs VERSION - writes data.tar.gz and expected.json in server/tests/releases/VERSION.
// Run it once per release, with a debug build of that release (QUORATE_BIN) and an unused lab host 1 (`make lab-up HOSTS=1`).
// Every address that the console would contact again is on loopback. The keys and passwords in the result protect nothing.

import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { Api, TOP, addUser, cli, sessionCookie, startConsole, until } from "../lib/console.mjs";
import { etcdBinaries, run } from "../lib/etcd.mjs";
import { MIRROR, addressOf, authorize, fingerprints } from "../lib/lab.mjs";
import { totp } from "../lib/totp.mjs";

const version = process.argv[2];
if (!version) throw new Error("usage: record-data.mjs VERSION");
const output = `${TOP}server/tests/releases/${version}`;
const directory = `/tmp/quorate-${version}`;
const scratch = mkdtempSync("/tmp/quorate-record-");
const password = "tide lamp orbit fig";
const AGE = {
  recipient: "age109fs9gwmpenl4rr605vd5p3ypjfcdc5wydykjysyscjvvj96a4dqcpepmt",
  identity: "AGE-SECRET-KEY-1584N78XGP7VTN6RUJXRNTUL3MLMD86FWREK92CXDR90K5E2FAG9QVDMF27",
};
const ADDRESS = "127.63.0.1"; // no other test uses 127.63.0.0/16
const [etcdUrl, peerUrl] = [`http://${ADDRESS}:21379`, `http://${ADDRESS}:21380`];
const etcdFlags = ["--name=m0", `--initial-cluster=m0=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`, "--initial-cluster-token=recorded"];
/** Fields that depend on the present moment, or whose wording may change. */
const NOT_RECORDED = new Set(["last_used", "last_source", "health", "runbook", "effects", "undo", "checks", "warnings", "contact"]);

let server, api, token;

/** Restarts the console. With `abortAfter`, it kills itself after that many operation log entries. */
async function restart(abortAfter) {
  await server?.stop();
  const env = abortAfter ? { QUORATE_TEST_ABORT_AFTER_LOG_ENTRIES: String(abortAfter) } : {};
  server = await startConsole({ dataDir: directory, port: server?.port, env, args: ["--log", "warn"] });
  api = new Api(server.url, token);
}

const createToken = (user) => cli(["token", "create", "--name", user, "--user", user, "--role", "admin", "--destructive", "--data-dir", directory]);

async function download(path) {
  const response = await fetch(`${server.url}/api/v1${path}`, { headers: { authorization: `Bearer ${token}` } });
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return Buffer.from(await response.arrayBuffer());
}

async function enrolSecondFactor(user) {
  const cookies = new Map();
  const keep = (pairs) => pairs.forEach((pair) => cookies.set(pair.split("=")[0], pair));
  keep((await sessionCookie(server.url, user, password)).split("; "));
  const rpc = async (name, body) => {
    const headers = { cookie: [...cookies.values()].join("; "), origin: server.url, accept: "application/json", "content-type": "application/json" };
    const response = await fetch(`${server.url}/rpc/${name}`, { method: "POST", headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${name}: ${response.status} ${await response.text()}`);
    keep(response.headers.getSetCookie().map((line) => line.split(";")[0]));
    return response.json();
  };
  await rpc("reauthenticate", { password });
  const { key } = await rpc("enrol", {});
  await rpc("confirm_enrolment", { code: totp(key) });
  return key;
}

async function snapshot(cluster, body) {
  const { id } = await api.post(`/clusters/${cluster}/snapshots`, body);
  await until("a verified snapshot", 60, async () => (await api.get(`/snapshots/${id}`)).content);
  return id;
}

/** Records puts, a lease and a deletion in encrypted segments, and builds a snapshot of the last revision. */
async function continuousBackup(cluster, vault) {
  const path = `/clusters/${cluster}/continuous-backup`;
  const lastRevision = async () => (await api.get(path)).windows[0]?.to_revision;
  const etcd = (call, body) => fetch(`${etcdUrl}/v3/${call}`, { method: "POST", body: JSON.stringify(body) }).then((response) => response.json());
  await api.call("PUT", path, { enabled: true, vault });
  await until("a base snapshot", 60, lastRevision);
  const first = Number(await lastRevision()) + 1;

  const { ID: lease } = await etcd("lease/grant", { TTL: 86400 });
  await etcd("kv/put", { key: btoa("/log/leased"), value: btoa("one day"), lease });
  await etcd("kv/put", { key: btoa("/log/deleted"), value: btoa("deleted") });
  const { revision } = (await etcd("kv/deleterange", { key: btoa("/log/deleted") })).header;
  await until("a segment", 60, async () => (await lastRevision()) === revision);

  const { id } = await api.post(`/clusters/${cluster}/point-in-time`, { revision });
  await until("a verified snapshot", 60, async () => (await api.get(`/snapshots/${id}`)).content);
  const { content } = await api.get(`/snapshots/${id}`);
  await api.call("DELETE", `/snapshots/${id}`);
  return { revision, content, changes: `/clusters/${cluster}/changes?from_revision=${first}&to_revision=${revision}` };
}

async function importCa(cluster) {
  const [certificate, key] = [`${scratch}/ca.crt`, `${scratch}/ca.key`];
  run("openssl", [
    "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "3650", "-subj", "/CN=orders CA",
    "-addext", "keyUsage=critical,keyCertSign", "-out", certificate, "-keyout", key,
  ]);
  await api.call("PUT", `/clusters/${cluster}/ca`, { certificate: readFileSync(certificate, "utf8"), key: readFileSync(key, "utf8") });
  return readFileSync(certificate, "utf8");
}

async function addWebhook() {
  const webhook = { address: `${ADDRESS}:21080`, path: "/hooks/recorded", signing_secret: "recorded signing secret" };
  // No cluster has this label, so the channel's queue stays empty.
  const request = { name: "pager", kind: "webhook", url: `http://${webhook.address}${webhook.path}`, labels: ["env=none"] };
  const { id } = await api.post("/notification-channels", { ...request, signing_secret: webhook.signing_secret });
  return { id, ...webhook };
}

/** The points of the last hour as `[metric, member, time, value]`. */
async function metricPoints(cluster) {
  const { from, step_seconds: step, series } = await api.get(`/clusters/${cluster}/metrics`);
  const points = series.flatMap(({ metric, member, values }) => values.map((value, index) => [metric, member, from + index * step * 1000, value]));
  return points.filter((point) => point[3] !== null);
}

/** Starts an operation, lets the console die in it, takes away what the operation needs, and waits until it has paused. */
async function pause(kind, params, abortAfter, takeAway) {
  await restart(abortAfter);
  // The console may die before it responds.
  await api.begin(kind, params).catch((error) => { if (error.message !== "fetch failed") throw error; });
  await server.ended;
  await takeAway();
  await restart();
  const { id } = (await api.list("/operations")).find((operation) => operation.kind === kind);
  await until(`${kind} pauses`, 180, async () => (await api.get(`/operations/${id}`)).summary.state === "stuck");
  return id;
}

async function pausedInstall() {
  const sockets = [];
  const relay = createServer((near) => {
    const far = connect(22, addressOf(1));
    sockets.push(near, far);
    for (const [from, to] of [[near, far], [far, near]]) from.on("error", () => to.destroy()).pipe(to);
  }).listen(21022, ADDRESS).unref();
  authorize([1], (await api.get("/ssh-key")).public_key);
  const [{ id }] = await api.post("/hosts", { hosts: [{ target: `opspw@${ADDRESS}:21022`, name: "db1", elevation: "sudo_password", labels: ["rack=a"] }] });
  await api.call("PUT", `/hosts/${id}/sudo-password`, { password: "lab-opspw" });
  await until("host keys", 30, async () => (await api.get(`/hosts/${id}`)).trust.offered.length > 0);
  await api.post(`/hosts/${id}/trust`, { fingerprints: fingerprints(1) });
  await api.post(`/hosts/${id}/facts`);
  const params = { name: "billing", members: [{ host: id, address: addressOf(1) }], version: "3.5.16", download_url: MIRROR, scheme: "http", daily_backup: false };
  return pause("install_cluster", params, 4, () => {
    relay.close();
    // The console's ssh connection outlives it.
    for (const socket of sockets) socket.destroy();
  });
}

rmSync(directory, { recursive: true, force: true });
mkdirSync(`${directory}/etcd`, { recursive: true, mode: 0o700 });
symlinkSync(etcdBinaries(), `${directory}/etcd/3.5.16-test`);
const etcd = spawn(`${etcdBinaries()}/etcd`, [
  ...etcdFlags, `--data-dir=${scratch}/etcd`, `--listen-peer-urls=${peerUrl}`, `--listen-client-urls=${etcdUrl}`, `--advertise-client-urls=${etcdUrl}`,
], { stdio: "ignore" });

try {
  for (const [name, role] of [["admin", "admin"], ["approver", "admin"], ["operator", "operator"], ["viewer", "viewer"]]) addUser(directory, name, role, password);
  token = createToken("admin");
  const approverToken = createToken("approver");
  await restart();
  const totpKey = await enrolSecondFactor("operator");
  await until("etcd", 30, () => fetch(`${etcdUrl}/health`).then((response) => response.ok, () => false));
  await api.run("adopt_cluster", { name: "orders", endpoint: etcdUrl, daily_backup: false });
  const { id: cluster } = await api.healthy("orders", 1);
  const keys = `/clusters/${cluster}/keys`;

  const put = (key, value, seen = "0") => api.call("PUT", `${keys}/value`, { key, value, seen });
  await put("/app/config", "first value");
  await put("/app/config", "second value", "2");
  for (const key of ["/old/a", "/old/b"]) await put(key, "välue\n");
  const keyExport = (await download(`${keys}/export`)).toString();
  const imported = await fetch(`${server.url}/api/v1${keys}/files?name=import.txt&line_pairs=true`, {
    method: "POST", headers: { authorization: `Bearer ${token}` }, body: "/imported/a\nimported value\n",
  }).then((response) => response.json());

  const viewer = (await api.list("/users")).find((user) => user.name === "viewer").id;
  await api.call("PUT", `/users/${viewer}/cluster-roles`, [{ cluster, role: "operator" }]);
  await api.call("PUT", `/users/${viewer}/key-rules`, [{ cluster, prefix: "/app/", read: true }]);
  await api.call("PUT", `/clusters/${cluster}/labels`, ["env=prod"]);
  await api.post("/credentials", { user: "root", password });
  await api.call("PUT", `/clusters/${cluster}/finding-settings`, { dismissed: ["no_backup"] });
  await api.call("PUT", `/clusters/${cluster}/defrag-schedule`, { cron: "0 4 1 1 *" });
  const [ca, webhook] = [await importCa(cluster), await addWebhook()];
  await until("metric history", 120, async () => (await metricPoints(cluster)).length > 0, 1000);

  const vault = await api.post("/vaults", { name: "encrypted", place: { kind: "local", directory: `${directory}/encrypted` }, ...AGE });
  await api.post(`/clusters/${cluster}/schedules`, { vault: vault.id, cron: "0 3 1 1 *", time_zone: "Europe/Berlin", retention: {}, enabled: false });
  const { changes, ...continuous } = await continuousBackup(cluster, vault.id);
  const [plain, encrypted] = [await snapshot(cluster, {}), await snapshot(cluster, { vault: vault.id })];

  await api.call("PUT", `/clusters/${cluster}/two-person-rule`, { on: true, reason: "production" });
  const plan = await api.post("/plans", { kind: "delete_keys", params: { cluster, prefix: "/old/" } });
  const { request: approval } = await api.post("/operations", { kind: "delete_keys", params: plan.params, digest: plan.digest, confirm: plan.confirm, reason: "unused keys" });

  const install = await pausedInstall();
  const paused = await pause("import_keys", { cluster, file: imported.id, mode: "skip" }, 1, () => etcd.kill("SIGKILL") && once(etcd, "exit"));

  const { head } = await api.get("/audit/verify");
  await api.post("/console/backups");
  await until("a console backup", 30, async () => (await api.get("/console/backups")).backups[0]?.state === "good");
  const downloads = {};
  for (const path of [`/snapshots/${plain}/file`, `/snapshots/${encrypted}/file`, `${keys}/files/${imported.id}`]) {
    downloads[path] = createHash("sha256").update(await download(path)).digest("hex");
  }
  const responses = {};
  for (const path of [
    `/audit?limit=200&before=${Number(head.split(":")[1]) + 1}`, "/users", `/users/${viewer}/key-rules`, "/tokens", "/ssh-key", "/hosts", "/vaults", "/snapshots",
    `/clusters/${cluster}/schedules`, `${keys}/undos`, `${keys}/files`, "/console/backups", "/approvals", "/operations", `/operations/${paused}`, `/operations/${install}`,
    `/clusters/${cluster}/ca`, `/clusters/${cluster}/finding-settings`, `/clusters/${cluster}/defrag-schedule`, "/notification-channels", changes,
  ]) responses[path] = await api.get(path);
  const points = await metricPoints(cluster);
  delete Object.values(responses)[0].head;
  await server.stop();

  rmSync(`${directory}/etcd`, { recursive: true });
  mkdirSync(output, { recursive: true });
  run("tar", ["-czf", `${output}/data.tar.gz`, "--owner=0", "--group=0", "--numeric-owner", "-C", directory, "."]);
  const expected = {
    directory, now: Date.now(), password, totp_key: totpKey, token, approver_token: approverToken, audit_head: head,
    encrypted_values: Number(/\d+/.exec(cli(["secrets", "rotate", "--data-dir", directory]))[0]),
    etcd_flags: etcdFlags, etcd_url: etcdUrl, cluster, snapshot: plain,
    console_backup: `${directory}/${readdirSync(directory, { recursive: true }).find((file) => /console-[^/]*\.db\.gz$/.test(file))}`,
    key_export: keyExport, key_undo: responses[`${keys}/undos`].find((undo) => undo.before).id,
    paused_import: paused, paused_install: install, approval, ca, webhook, metric_points: points,
    continuous_backup: continuous, responses, downloads,
  };
  writeFileSync(`${output}/expected.json`, `${JSON.stringify(expected, (name, value) => (NOT_RECORDED.has(name) ? undefined : value), 1)}\n`);
} finally {
  await server?.stop();
  etcd.kill("SIGKILL");
  for (const folder of [scratch, directory]) rmSync(folder, { recursive: true, force: true });
}
