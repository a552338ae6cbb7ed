// What a cluster must look like after each step of its life, and which plans must be refused. It does no I/O.

import { createHash } from "node:crypto";

export const VERSIONS = ["3.5.37", "3.6.18", "3.7.5"];

/** Returns a function that picks an item of a list. The same seed gives the same choices. */
export function picker(seed) {
  let count = 0;
  return (items) => items[createHash("sha256").update(`${seed}/${count++}`).digest().readUInt32BE() % items.length];
}

export class Model {
  /** The contents of the database. `passwords` omits the console's user, whose login must always work. */
  data = { keys: {}, authentication: false, passwords: {} };
  settings = { quota: 2 ** 31, snapshot_count: undefined };
  dataDir = "/var/lib/etcd";
  /** The separate WAL directory of each host that has one. A new member has none. */
  walDirs = new Map();
  tls = false;
  recording = false;
  wasRestored = false;

  snapshots = [];
  moments = [];
  /** The state before each restore or recovery that has not been reverted, oldest first. */
  replaced = [];

  /** `members` are numbers of lab hosts, and `release` is an index in `VERSIONS`. */
  constructor(members, release) {
    Object.assign(this, { members, release });
  }

  get version() {
    return VERSIONS[this.release];
  }

  capture(details) {
    return { data: structuredClone(this.data), release: this.release, tls: this.tls, ...details };
  }

  /** The names of the checks that must fail in a plan to restore `source`. */
  restoreRefusals(source) {
    return source.release > this.release ? ["version"] : [];
  }

  /** `keptOn` are the hosts that have data to move aside. */
  restore(source, keptOn = this.members) {
    this.wasRestored = true;
    this.replaced.push(this.capture({ keptOn }));
    const { authentication, passwords } = this.data;
    this.data = structuredClone(source.data);
    this.data.authentication ||= authentication;
    if (keptOn.length > 0 && passwords.root) this.data.passwords = passwords;
  }

  revertRefusals() {
    const { keptOn = [], tls, release } = this.replaced.at(-1) ?? {};
    const kept = this.members.map((host) => keptOn.includes(host));

    const refusals = [];
    if (kept.includes(false) || tls !== this.tls) refusals.push("kept");
    if (kept.includes(true) && release !== this.release) refusals.push("version");
    return refusals;
  }

  revert() {
    this.data = this.replaced.pop().data;
  }

  move(from, to) {
    this.members = [...this.members.filter((host) => host !== from), to];
    this.walDirs.delete(from);
    for (const state of this.replaced) state.keptOn = state.keptOn.filter((host) => host !== from);
  }

  moveData(directory) {
    this.dataDir = directory;
    for (const state of this.replaced) state.keptOn = [];
  }

  setAuthentication(enabled) {
    this.data.authentication = enabled;
  }
}
