// A cluster as its admin sees it, through the console's API.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { expect } from "@playwright/test";
import { BINARY, TOP, until } from "../lib/console.mjs";
import { run } from "../lib/etcd.mjs";
import { addressOf } from "../lib/lab.mjs";

const NAME = "life";
const TICK_MILLIS = 500;

export class Cluster {
  /** Registers the lab hosts `numbers`, and installs or adopts the model's cluster. */
  static async create(api, numbers, model, adopted) {
    const registered = await api.addLabHosts(numbers);
    const hosts = new Map(numbers.map((number, index) => [number, registered[index]]));
    const members = model.members.map((number) => hosts.get(number));

    if (adopted) {
      run(`${TOP}end2end/lab/layouts.sh`, [`yaml+v${model.version}`, ...model.members.map(String)]);
      await api.run("adopt_cluster", { name: NAME, host: members[0].id, daily_backup: false });
    } else {
      await api.install(NAME, members, { version: model.version, quota: String(model.settings.quota) });
    }

    const { id } = await api.healthy(NAME, members.length);
    return Object.assign(new Cluster(), { api, id, hosts, configFile: `/etc/etcd/etcd.conf${adopted ? ".yaml" : ""}` });
  }

  call(method, path, body) {
    return this.api.call(method, `/clusters/${this.id}${path}`, body);
  }

  async memberId(host) {
    const { members } = await this.call("GET", "");
    return members.find((member) => member.client_urls.join().includes(addressOf(host))).id;
  }

  /** Plans an operation, whose failed checks must be `refusals`. A plan that passes must finish, and is returned with its ID. */
  async operate(kind, params = {}, { refusals = [], beforeStart } = {}) {
    const plan = await this.api.post("/plans", { kind, params: { cluster: this.id, ...params } });
    const failed = plan.checks.filter((check) => check.verdict === "fail");
    expect([...new Set(failed.map((check) => check.name))].sort(), `failed checks of ${kind}: ${JSON.stringify(failed)}`).toEqual(refusals);
    if (failed.length > 0) {
      console.log(`  ${kind} is refused: ${failed[0].answer}`);
      return undefined;
    }

    await beforeStart?.();
    const started = await this.api.post("/operations", { kind, params: plan.params, digest: plan.digest, confirm: plan.confirm });
    const id = started.operation ?? started.id;
    await until(`the end of ${kind}`, 900, async () => {
      const { state, current, reason } = (await this.api.get(`/operations/${id}`)).summary;
      assert.ok(["running", "waiting", "done"].includes(state), `${kind} is ${state} at "${current}": ${reason}`);
      if (state === "waiting") await this.api.post(`/operations/${id}/proceed`);
      if (state === "done") assert.equal(reason, "", `${kind} has left a problem`);
      return state === "done";
    }, TICK_MILLIS);
    return { ...plan, id };
  }

  /** Waits for a good snapshot that `matches`. */
  snapshot(description, matches) {
    return until(description, 120, async () => (await this.api.list(`/snapshots?cluster=${this.id}&state=good&limit=200`)).find(matches), TICK_MILLIS);
  }

  verified(id) {
    return this.snapshot(`the content check of ${id}`, (snapshot) => {
      if (snapshot.id !== id) return false;
      assert.equal(snapshot.problem, "");
      return snapshot.content;
    });
  }

  /** The snapshot that `quorate ctl` selects as `latest`. */
  latest() {
    const env = { ...process.env, QUORATE_URL: this.api.url, QUORATE_TOKEN: this.api.token };
    const plan = execFileSync(BINARY, ["ctl", "restore", NAME, "latest", "--dry-run"], { env, encoding: "utf8", stdio: "pipe" });
    return this.snapshot(`the snapshot of this plan: ${plan}`, ({ name }) => plan.includes(`from ${name}`));
  }

  /** Waits until the log ends with `revision`, and returns a time at which that was the current revision. */
  recorded(revision) {
    return until(`revision ${revision} in the log`, 60, async () => {
      const window = (await this.call("GET", "/continuous-backup")).windows.at(-1);
      return window?.to_revision === String(revision) && window.to_time;
    }, TICK_MILLIS);
  }

  /** Checks that the console can log in, and that no warning lasts. */
  async verify(model) {
    await this.api.healthy(NAME, model.members.length, 60);
    assert.equal((await this.call("GET", "/etcd-auth")).enabled, model.data.authentication);

    const warnings = async () => (await this.call("GET", "/findings")).map(({ finding }) => finding).filter(({ severity }) => severity !== "advice");
    await expect.poll(warnings, { timeout: 120_000 }).toEqual([]);
  }
}
