// A client of the cluster. It compares the members with the model, without the console.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { etcdBinaries, run } from "../lib/etcd.mjs";
import { addressOf, onHost } from "../lib/lab.mjs";

export const CONSOLE_USER = "quorate";

const decode = (text) => Buffer.from(text, "base64").toString();

export class Client {
  #tlsFlags = [];
  #certificates = new Map();
  /** The Raft index after the last step, if a client could get a token then. */
  #tokenIndex = 0;

  constructor(model, directory, configFile) {
    Object.assign(this, { model, directory, configFile });
  }

  useCertificate({ ca, certificate, key }) {
    this.#tlsFlags = Object.entries({ cacert: ca, cert: certificate, key }).flatMap(([flag, text]) => {
      const path = `${this.directory}/client-${flag}.pem`;
      writeFileSync(path, text);
      return [`--${flag}`, path];
    });
  }

  /** Returns the revision of the write. */
  put(key, value) {
    this.model.data.keys[key] = value;
    return this.#etcdctl(["put", key, value]).header.revision;
  }

  delete(key) {
    delete this.model.data.keys[key];
    this.#etcdctl(["del", key]);
  }

  verify({ renewed, lowersIndex }) {
    const { members, data } = this.model;
    const peers = this.#etcdctl(["member", "list"]).members.filter((member) => !member.isLearner).flatMap((member) => member.peerURLs);
    assert.deepEqual(peers.sort(), members.map((host) => this.#url(host, 2380)).sort());
    for (const host of members) this.#verifyMember(host, renewed);

    // etcd rejects an old token only when it has reached the token's index.
    const [{ Status: { raftIndex } }] = this.#etcdctl(["endpoint", "status"]);
    if (!lowersIndex) assert.ok(raftIndex > this.#tokenIndex, `the Raft index went back from ${this.#tokenIndex} to ${raftIndex}`);
    this.#tokenIndex = data.authentication ? raftIndex : 0;

    const users = (this.#etcdctl(["user", "list"]).users ?? []).filter((user) => user !== CONSOLE_USER);
    assert.deepEqual(users, Object.keys(data.passwords).sort());
    if (data.authentication) {
      // etcd takes a certificate without a Common Name for a user without roles.
      assert.throws(() => this.#etcdctl(["get", "/app/0"], { user: null }), this.model.tls ? /permission denied/ : /user name is empty/);
      this.#etcdctl(["get", "/app/0"], { user: "app" });
    }
  }

  #verifyMember(host, renewed) {
    const { data, settings, version, tls } = this.model;
    const { kvs = [] } = this.#etcdctl(["get", "", "--prefix"], { host });
    assert.deepEqual(Object.fromEntries(kvs.map(({ key, value }) => [decode(key), decode(value)])), data.keys);

    const metrics = run("curl", ["-fsS", "--noproxy", "*", "-m", "30", "-w", "%{certs}", ...this.#tlsFlags, `${this.#url(host)}/metrics`]);
    assert.equal(metrics.match(/server_version="(.*)"/)[1], version);
    assert.equal(Number(metrics.match(/^etcd_server_quota_backend_bytes (.*)/m)[1]), settings.quota, `the quota on lab${host}`);
    if (settings.snapshot_count) {
      assert.match(onHost(host, `cat ${this.configFile}`), new RegExp(`^snapshot-count: ${settings.snapshot_count}$`, "m"));
    }
    if (!tls) return;

    const [certificate] = metrics.match(/BEGIN CERTIFICATE[^]*?END CERTIFICATE/);
    const previous = this.#certificates.get(host);
    if (previous) assert.equal(certificate !== previous, renewed, `lab${host} must serve ${renewed ? "a new" : "the same"} certificate`);
    this.#certificates = new Map([...this.#certificates, [host, certificate]].filter(([member]) => this.model.members.includes(member)));
  }

  #url(host, port = 2379) {
    return `${this.model.tls ? "https" : "http"}://${addressOf(host)}:${port}`;
  }

  #etcdctl(args, { host = this.model.members[0], user = "root" } = {}) {
    const { authentication, passwords } = this.model.data;
    const login = authentication && user ? [`--user=${user}:${passwords[user]}`] : [];
    const flags = [`--endpoints=${this.#url(host)}`, "--dial-timeout=30s", "--command-timeout=30s", "--write-out=json"];
    return JSON.parse(run(`${etcdBinaries()}/etcdctl`, [...flags, ...this.#tlsFlags, ...login, ...args]));
  }
}
