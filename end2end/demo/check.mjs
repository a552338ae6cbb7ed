// What `make demo DEMO_CHECK=1` holds the demo to: facts from the API, the same facts from the hosts themselves, and the page.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { sessionCookie } from "../lib/console.mjs";
import { onHost } from "../lib/lab.mjs";
import { SAMPLE_KEYS } from "./sample.mjs";

const TLS = "/etc/etcd/tls";
const ETCDCTL = `etcdctl --endpoints=https://localhost:2379 --cacert=${TLS}/ca.crt`;
/** Runs etcdctl on a member's host with that member's certificate. */
const etcdctl = (number, words) => onHost(number, `${ETCDCTL} --cert=${TLS}/member.crt --key=${TLS}/member.key ${words}`);

/** Checks the running demo and prints each fact; throws at the first that is not so. */
export async function check(api, url, login) {
  const fact = (text) => console.log(`  ✔ ${text}`);
  console.log("demo: checking");

  const hosts = await api.list("/hosts");
  assert.deepEqual(hosts.map((host) => host.name).sort(), ["lab1", "lab2", "lab3", "lab4", "lab5", "lab6", "lab7"]);
  assert(hosts.every((host) => host.trust.state === "trusted" && host.contact.state === "ok"), "all hosts are trusted and reachable");
  fact("7 hosts are registered, trusted and reachable");

  const view = await api.healthy("demo");
  const leader = view.members.find((member) => member.id === view.leader);
  assert.equal(view.members.length, 3);
  for (const member of view.members) {
    assert.equal(member.role, "voter");
    assert.equal(member.reachability.state, "answering");
    assert.equal(member.status.version, "3.5.37");
  }
  fact(`cluster demo: 3 healthy voting members run etcd 3.5.37, and ${leader.name} is the leader`);

  const listed = JSON.parse(etcdctl(1, "member list -w json --hex"));
  assert.deepEqual(listed.members.map((m) => m.ID).sort(), view.members.map((m) => m.id).sort());
  fact("etcdctl on lab1 lists the same three members");
  assert.throws(() => onHost(1, `${ETCDCTL} --command-timeout=1s member list 2>&1`));
  fact("etcd refuses a client without a certificate");
  etcdctl(1, "put quorate-demo-check yes");
  for (const number of [1, 2, 3]) {
    assert.match(etcdctl(number, "get --print-value-only quorate-demo-check"), /yes/);
    assert.match(onHost(number, "systemctl is-enabled etcd"), /enabled/);
  }
  etcdctl(1, "del quorate-demo-check");
  fact("a key written on lab1 is readable on lab2 and lab3, and etcd is enabled on all three");

  const { kvs = [] } = JSON.parse(etcdctl(2, "get / --prefix -w json"));
  const decode = (base64) => Buffer.from(base64, "base64").toString();
  assert.deepEqual(new Map(kvs.map(({ key, value }) => [decode(key), decode(value)])), SAMPLE_KEYS);
  fact(`etcdctl on lab2 returns the ${SAMPLE_KEYS.size} sample keys and their values`);

  const [snapshot] = await api.list(`/snapshots?cluster=${view.id}`);
  assert.equal(snapshot?.state, "good");
  assert.equal(Number(snapshot.content?.keys), SAMPLE_KEYS.size);
  const file = await fetch(`${url}/api/v1/snapshots/${snapshot.id}/file`, { headers: { authorization: `Bearer ${api.token}` } });
  assert.equal(file.status, 200);
  assert.equal(createHash("sha256").update(Buffer.from(await file.arrayBuffer())).digest("hex"), snapshot.sha256);
  fact(`snapshot ${snapshot.name} is verified with ${SAMPLE_KEYS.size} keys, and its download matches the checksum`);

  const operations = await api.list("/operations");
  assert(operations.some((operation) => operation.kind === "install_cluster" && operation.state === "done"));
  fact("the cluster was created by an install_cluster operation");

  const page = await fetch(`${url}/login`);
  assert.equal(page.status, 200);
  const wasm = await fetch(`${url}/pkg/quorate.wasm`, { headers: { "accept-encoding": "br" } });
  assert.equal(wasm.status, 200);
  assert.equal(wasm.headers.get("content-encoding"), "br");
  await sessionCookie(url, login.name, login.password);
  fact(`the login page loads, its WebAssembly is compressed, and user ${login.name} can log in`);
  assert.equal((await fetch(`${url}/api/v1/hosts`)).status, 401);
  fact("the API returns 401 without a token");
}
