// The steps of a life. Each changes the cluster and the model in the same way.

import assert from "node:assert/strict";
import { newPassword, until } from "../lib/console.mjs";
import { restartWithoutData, stopAndDeleteData } from "../lib/data_loss.mjs";
import { onHost } from "../lib/lab.mjs";
import { CONSOLE_USER } from "./client.mjs";
import { VERSIONS } from "./model.mjs";

/** Far more than the writes of a life, and far less than a revision bump. */
const MAX_WRITES = 10_000;

/** `times` is the number of such steps in a random life, and `possible` says when one may be selected. `weight` makes it likelier. */
export const STEPS = {
  tls: { times: 1, possible: (model) => !model.tls, run: (life) => changeCa(life, "enable_tls") },
  renew: { times: 1, possible: (model) => model.tls, renews: true, run: ({ cluster }) => cluster.operate("renew_certificates") },
  rotate: { times: 1, possible: (model) => model.tls, renews: true, run: (life) => changeCa(life, "rotate_ca") },
  authentication: { times: 3, run: toggleAuthentication },
  password: { times: 2, run: changePasswords },
  settings: { times: 2, run: changeSettings },
  mistake: { times: 1, run: revertMistake },
  upgrade: { times: 1, possible: (model) => model.release + 1 < VERSIONS.length, run: (life) => changeVersion(life, "upgrade_cluster", 1) },
  downgrade: { times: 1, possible: (model) => model.release > 0, run: downgrade },
  move: { times: 1, run: moveMember },
  relocate: { times: 1, run: relocateMember },
  disk: { times: 1, run: moveData },
  reboot: { times: 1, run: reboot },
  record: { times: 1, possible: (model) => !model.recording, weight: () => 2, run: startRecording },
  snapshot: { times: 2, run: takeSnapshot },
  restore: { times: 2, possible: (model) => model.snapshots.length > 0, run: (life) => restore(life, life.pick(life.model.snapshots)) },
  moment: { times: 2, possible: (model) => model.moments.length > 0, run: restoreMoment },
  latest: { times: 1, run: restoreLatestTwice },
  recover: { times: 1, possible: (model) => restorable(model).length > 0, run: recover },
  wipe: { times: 1, run: loseData },
  // Many steps rule a revert out, so most would be refused without the weight.
  revert: { times: 2, possible: (model) => model.wasRestored, weight: (model) => (model.revertRefusals().length > 0 ? 1 : 5), lowersIndex: true, run: revert },
};

const restorable = (model) => model.snapshots.filter((source) => model.restoreRefusals(source).length === 0);

/** A moment has the users and the version of its base snapshot, so a new base must follow a change of those. */
async function expectBase({ cluster, model }, since) {
  if (!model.recording) return;
  await cluster.snapshot("a new base snapshot", ({ origin, at, version }) => origin.from === "continuous" && at >= since && version === model.version);
}

async function changeCa({ cluster, model, client }, kind) {
  await cluster.operate(kind);
  model.tls = true;
  client.useCertificate(await cluster.call("POST", "/client-certificates", { name: "app" }));
}

async function toggleAuthentication(life) {
  const enabled = !life.model.data.authentication;
  // The application gets its first user only afterwards, so that the operation also has to create root.
  await life.cluster.operate("set_authentication", { enabled, ignore_client_checks: !life.model.data.passwords.app });
  life.model.setAuthentication(enabled);
  await setUsers(life);
}

async function changePasswords(life) {
  if (life.model.data.authentication) await life.cluster.call("PUT", `/etcd-users/${CONSOLE_USER}`, { password: newPassword() });
  await setUsers(life);
}

async function setUsers(life) {
  const { cluster, model } = life;
  const [root, app] = [newPassword(), newPassword()];
  await cluster.call("PUT", "/etcd-roles/app", { permissions: [{ key: "/app/", access: "readwrite" }] });
  await cluster.call("PUT", "/etcd-users/app", { password: app, roles: ["app"] });
  await cluster.call("PUT", "/etcd-users/root", { password: root });

  model.data.passwords = { root, app };
  await expectBase(life, Date.now());
}

async function changeSettings({ cluster, model }) {
  const { quota, snapshot_count = 20_000 } = model.settings;
  model.settings = { quota: quota + 2 ** 28, snapshot_count: snapshot_count + 1000 };
  await cluster.operate("edit_settings", { settings: { ...model.settings, quota: String(model.settings.quota) } });
}

/** A playbook breaks the file of every member. Whatever came before, the revert must bring the cluster back. */
async function revertMistake({ cluster, model }) {
  const { members } = await cluster.call("GET", "");
  const params = { cluster: cluster.id, members: members.map(({ name }) => name) };
  await until("known-good files", 120, async () => {
    await cluster.call("POST", "/diagnosis", {});
    const { checks } = await cluster.api.post("/plans", { kind: "revert_change", params });
    return !JSON.stringify(checks).includes("has not seen it work");
  });

  for (const host of model.members) onHost(host, `echo 'not: [yaml' >>${cluster.configFile} && systemctl stop etcd`);
  await cluster.operate("revert_change");
}

async function changeVersion(life, kind, direction) {
  const { cluster, model } = life;
  const [before, since] = [model.capture(), Date.now()];
  model.release += direction;

  await rememberSafetySnapshot(life, await cluster.operate(kind, { version: model.version }), before);
  await expectBase(life, since);
}

async function downgrade(life) {
  const { cluster, model } = life;
  const since = Date.now();
  await changeVersion(life, "downgrade_cluster", -1);

  const isNew = ({ origin, at, version }) => origin.from !== "continuous" && at >= since && version === model.version;
  const { id } = await cluster.snapshot("a snapshot after the downgrade", isNew);
  model.snapshots.push(model.capture({ id }));
}

/** A member's host and a free one. */
const chooseMove = ({ cluster, model, pick }) => [pick(model.members), [...cluster.hosts.keys()].find((host) => !model.members.includes(host))];

async function moveMember(life) {
  const { cluster, model } = life;
  const [from, to] = chooseMove(life);
  await cluster.operate("add_member", { members: [{ host: cluster.hosts.get(to).id }] });
  await cluster.operate("remove_member", { member: await cluster.memberId(from) });
  model.move(from, to);
}

async function relocateMember(life) {
  const { cluster, model } = life;
  const [from, to] = chooseMove(life);
  await cluster.operate("move_members", { members: [{ host: cluster.hosts.get(to).id }], leaving: [await cluster.memberId(from)] });
  model.move(from, to);
}

async function moveData({ cluster, model }) {
  model.moveData("/srv/etcd");
  await cluster.operate("move_data", { data_dir: model.dataDir });

  const walDir = "/srv/etcd-wal";
  model.walDirs = new Map(model.members.map((host) => [host, walDir]));
  await cluster.operate("move_data", { wal_dir: walDir });
  if (model.members.length >= 3) await cluster.operate("repair_corruption", { members: [await cluster.memberId(model.members[0])] });
}

async function reboot({ cluster, model }) {
  const refusals = model.members.length < 3 ? ["outage"] : [];
  if (!(await cluster.operate("reboot_hosts", {}, { refusals }))) await cluster.operate("reboot_hosts", { accept: refusals });
}

async function startRecording({ cluster, model }) {
  await cluster.call("PUT", "/continuous-backup", { enabled: true });
  model.recording = true;
}

async function takeSnapshot({ cluster, model }) {
  const { id } = await cluster.call("POST", "/snapshots", {});
  await cluster.verified(id);
  model.snapshots.push(model.capture({ id }));
}

async function rememberSafetySnapshot({ cluster, model }, operation, state) {
  const { id } = await cluster.snapshot(`the safety snapshot of ${operation.kind}`, ({ origin }) => origin.operation === operation.id);
  model.snapshots.push({ ...state, id });
}

async function restore(life, source, beforeStart) {
  const { cluster, model } = life;
  const operation = await cluster.operate("restore_in_place", { snapshot: source.id }, { refusals: model.restoreRefusals(source), beforeStart });
  if (!operation) return;

  const loss = operation.warnings.find((warning) => warning.startsWith("Everything written"));
  assert.ok(Number(loss.match(/(\d+) revision/)?.[1] ?? 0) < MAX_WRITES, `the plan counts a revision bump: ${loss}`);

  await rememberSafetySnapshot(life, operation, model.capture());
  model.restore(source);
}

async function restoreMoment(life) {
  const moment = life.pick(life.model.moments);
  const { id } = await life.cluster.call("POST", "/point-in-time", { time: moment.time });

  // The content check ends while the admin reviews the plan.
  await restore(life, { ...moment, id }, () => life.cluster.verified(id));
}

/** The first restore saves the bad write in its safety snapshot. The second must not bring it back. */
async function restoreLatestTwice(life) {
  await takeSnapshot(life);
  const good = life.model.capture();
  life.client.put("/app/bad", "write");

  await restore(life, { ...good, id: (await life.cluster.latest()).id });
  await restore(life, { ...good, id: (await life.cluster.latest()).id });
}

/** All members but one lose their data, or the only member does. */
async function recover(life) {
  const { cluster, model, pick } = life;
  const survivors = model.members.length > 1 ? [pick(model.members)] : [];
  for (const host of model.members.filter((member) => !survivors.includes(member))) {
    onHost(host, stopAndDeleteData(model.dataDir, model.walDirs.get(host)));
  }

  const snapshot = pick(restorable(model));
  const [way, source] = pick([
    [{ from: "snapshot", snapshot: snapshot.id }, snapshot],
    ...survivors.map((host) => [{ from: "survivor", host: cluster.hosts.get(host).id }, model.capture()]),
  ]);
  const { authentication } = model.data;
  await cluster.operate("rescue_cluster", { way });
  model.restore(source, survivors);
  // The users were lost with the data, and the snapshot is older than they were.
  if (authentication && !model.data.passwords.root) await setUsers(life);
}

/** All members start over behind the console's back, and the finding's fix brings the data back. */
async function loseData(life) {
  const { cluster, model } = life;
  await takeSnapshot(life);
  const source = model.snapshots.at(-1);
  restartWithoutData(model.members, cluster.configFile, model.dataDir, model.walDirs);
  model.data = { keys: {}, authentication: false, passwords: {} };

  const isOffered = ({ finding }) => finding.code === "data_lost" && finding.fix;
  const { finding } = await until("the finding data_lost", 120, async () => (await cluster.call("GET", "/findings")).find(isOffered));
  assert.equal(finding.fix_params.snapshot, source.id);
  await restore(life, source);
}

async function revert(life) {
  const { cluster, model } = life;
  const disable_authentication = model.replaced.at(-1)?.data.authentication === false;
  const accept = ["earlier_users", "hanging_logins"];
  const operation = await cluster.operate("return_from_restore", { disable_authentication, accept }, { refusals: model.revertRefusals() });
  if (!operation) return;

  await rememberSafetySnapshot(life, operation, model.capture());
  model.revert();
}
