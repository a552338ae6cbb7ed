// A Kubernetes control plane on loopback that the worker's console has adopted, and the accidents and checks of its tests.
import { isDeepStrictEqual } from "node:util";
import { until, type Api } from "../lib/console.mjs";
import { callKv, startEtcd } from "../lib/etcd.mjs";
import { startApiServer } from "../lib/kubernetes.mjs";
import { Objects, WIDGETS, shopPaths, type Inventory } from "../lib/kubernetes_objects.mjs";
import { test as base, expect } from "./fixtures";

export const CLUSTER = "kubernetes";
/** A namespace that no restore may change. */
export const BYSTANDER = "/api/v1/namespaces/bystander";
const STATE = `${BYSTANDER}/configmaps/state`;

export type Check = { name: string; subject: string; verdict: string; answer: string; advice: string };
export type Plan = { title: string; params: Record<string, unknown>; checks: Check[]; warnings: string[]; notes: string[] };
type Deletion = { scope: { kind: string; name: string }; from_revision: string; terminating: boolean };

/** Fails with the first objects that differ. A diff of whole inventories would be too long to read. */
export function expectSameObjects(found: Inventory, expected: Inventory, isCompared: (path: string) => boolean = () => true): void {
  const paths = Object.keys({ ...found, ...expected }).filter((path) => isCompared(path) && !isDeepStrictEqual(found[path], expected[path]));
  const sample = (objects: Inventory) => Object.fromEntries(paths.slice(0, 10).map((path) => [path, objects[path]]));
  expect(sample(found), `objects that differ: ${paths.length}`).toEqual(sample(expected));
}

export class Site {
  /** The namespaces and CRDs that have been restored, with the inventory of that moment. */
  readonly restored: { name: string; at: number; objects: Inventory }[] = [];
  readonly objects: Objects;

  constructor(
    readonly api: Api,
    readonly cluster: string,
    private readonly etcd: string,
    readonly apiServer: Awaited<ReturnType<typeof startApiServer>>,
  ) {
    this.objects = new Objects(apiServer);
  }

  async revision(): Promise<number> {
    return Number((await callKv(this.etcd, "range", { key: btoa("none") })).header.revision);
  }

  /** Reads a value from etcd, which also works while the API server is frozen. */
  async stored(key: string): Promise<string | undefined> {
    const { kvs } = await callKv(this.etcd, "range", { key: btoa(key) });
    return kvs && atob(kvs[0].value);
  }

  async count(folder: string): Promise<number> {
    const { count } = await callKv(this.etcd, "range", { key: btoa(`${folder}/`), range_end: btoa(`${folder}0`), count_only: true });
    return Number(count ?? 0);
  }

  async compact(): Promise<void> {
    await callKv(this.etcd, "compaction", { revision: await this.revision(), physical: true });
  }

  /** Runs `work` with continuous backup. `flush` waits until the log has the current revision. */
  async whileRecording(work: (flush: () => Promise<void>) => Promise<void>): Promise<void> {
    const path = `/clusters/${this.cluster}/continuous-backup`;
    const flush = async () => {
      const revision = await this.revision();
      await until(`revision ${revision} in the log`, 90, async () => Number((await this.api.get(path)).windows.at(-1)?.to_revision) >= revision);
    };

    await this.api.call("PUT", path, { enabled: true });
    try {
      await this.objects.send("PATCH", STATE, { data: { recorded: String(Date.now()) } });
      await flush();
      await work(flush);
    } finally {
      await this.api.call("PUT", path, { enabled: false });
    }
  }

  /** Waits until the console lists the deletion of a namespace or CRD in the given state. */
  listedDeletion(name: string, terminating: boolean): Promise<Deletion> {
    return until(`the deletion of ${name} in the console's list`, 60, async () => {
      const deletions: Deletion[] = await this.api.list(`/clusters/${this.cluster}/kubernetes/deletions`);
      return deletions.find((deletion) => deletion.scope.name === name && deletion.terminating === terminating);
    }, 500);
  }

  plan(params: object): Promise<Plan> {
    return this.api.post("/plans", { kind: "undo_changes", params: { cluster: this.cluster, ...params } });
  }

  begin(params: object): Promise<string> {
    return this.api.begin("undo_changes", { cluster: this.cluster, ...params });
  }

  async expectState(operation: string, state: string): Promise<void> {
    const { summary, output } = await until(`operation ${operation}`, 180, async () => {
      const detail = await this.api.get(`/operations/${operation}`);
      return !["running", "cancelling", "undoing"].includes(detail.summary.state) && detail;
    });
    expect(summary.state, [summary.reason, ...output.map(({ text }: { text: string }) => text)].join("\n")).toBe(state);
  }

  async restore(params: object): Promise<void> {
    await this.expectState(await this.begin(params), "done");
  }

  /** Compares the whole cluster with `expected`, and keeps the result for the last test. */
  async expectRestored(name: string, expected: Inventory): Promise<void> {
    const objects = await this.objects.inventory();
    expectSameObjects(objects, expected);
    const earlier = this.restored.find((restored) => restored.name === name);
    if (earlier) earlier.objects = objects;
    else this.restored.push({ name, at: Date.now(), objects });
  }

  async createShop(name: string): Promise<Shop> {
    const shop = new Shop(this, name);
    await this.objects.createShop(name);
    await this.objects.create(shop.obsolete);
    expect(await this.stored(`/registry/secrets/${name}/database`)).toMatch(/^k8s:enc:aescbc:/);
    return shop;
  }
}

/** The namespace of one test. */
export class Shop {
  readonly paths: ReturnType<typeof shopPaths>;
  /** A ConfigMap of another team, which deletes it on purpose during the accident. */
  readonly obsolete: string;
  /** All objects that the cluster must have after the restore. */
  expected: Inventory = {};
  private stateVersion = "";

  constructor(private readonly site: Site, readonly name: string) {
    this.paths = shopPaths(name);
    this.obsolete = `${BYSTANDER}/configmaps/obsolete-${name}`;
  }

  async beginDeletion(): Promise<void> {
    const { objects } = this.site;
    // No earlier snapshot can have the last revision before the deletion.
    await objects.send("PATCH", STATE, { data: { before: this.name } });
    this.expected = await objects.inventory();

    await objects.send("DELETE", this.paths.namespace);
    await objects.send("DELETE", this.obsolete);
    const { data, metadata } = await objects.send("PATCH", STATE, { data: { after: this.name } });
    delete this.expected[this.obsolete];
    this.expected[STATE].data = data;
    this.stateVersion = metadata.resourceVersion;
  }

  /** Deletes the namespace while the operator of its custom resource is absent. */
  async deleteUntilStuck(): Promise<void> {
    await this.beginDeletion();
    const isHeld = ({ type, status }: { type: string; status: string }) => type === "NamespaceFinalizersRemaining" && status === "True";
    await this.site.objects.waitFor(this.paths.namespace, ({ status }) => status.conditions?.some(isHeld));
    await this.site.objects.waitUntilGone(this.paths.claim);
  }

  async delete(): Promise<void> {
    const { objects } = this.site;
    await this.beginDeletion();
    await objects.finalize(this.paths.widget);
    await objects.waitUntilGone(this.paths.namespace);
    await objects.waitFor(this.paths.volume, ({ status }) => status.phase === "Released");
  }

  /** Expects the objects that `paths` have now, instead of those from before the deletion. */
  async expectToKeep(...paths: string[]): Promise<void> {
    const objects = await this.site.objects.inventory();
    for (const path of paths) {
      if (objects[path]) this.expected[path] = objects[path];
      else delete this.expected[path];
    }
  }

  async expectRestored(): Promise<void> {
    await this.site.expectRestored(this.name, this.expected);
    expect((await this.site.objects.find(STATE))?.metadata.resourceVersion, "another namespace was written").toBe(this.stateVersion);
    await this.expectWorking();
  }

  /** Checks the results of the controllers, which the inventory omits. */
  async expectWorking(): Promise<void> {
    const { objects } = this.site;
    expect(await objects.find(this.paths.namespace)).toMatchObject({ spec: { finalizers: ["kubernetes"] }, status: { phase: "Active" } });
    for (const path of [this.paths.volume, this.paths.claim]) await objects.waitFor(path, ({ status }) => status.phase === "Bound");
    await objects.waitFor(`${this.paths.namespace}/pods`, ({ items }) => items.length === 2);
    expect(atob((await objects.find(this.paths.secret))?.data.password)).toBe(`password of ${this.name}`);
  }
}

export const test = base.extend<object, { site: Site }>({
  site: [
    async ({ console: server }, use) => {
      const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
      let apiServer: Site["apiServer"] | undefined;
      try {
        apiServer = await startApiServer(etcd.client, { encryptSecrets: true });
        const objects = new Objects(apiServer);
        // The garbage collector would discover a later CRD only after 30 seconds.
        await objects.createCrd(WIDGETS);
        await apiServer.startControllerManager();
        await objects.createNamespace("bystander");
        await objects.create(STATE);

        await server.api.run("adopt_cluster", { name: CLUSTER, endpoint: etcd.client, daily_backup: false, continuous_backup: false });
        const { id } = await server.api.healthy(CLUSTER, 1);
        await use(new Site(server.api, id, etcd.client, apiServer));
      } finally {
        await apiServer?.stop();
        await etcd.stop();
      }
    },
    { scope: "worker", timeout: 300_000 },
  ],
});
