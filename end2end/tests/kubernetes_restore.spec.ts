// A deleted Kubernetes namespace or CRD is restored under a real API server and controller manager. The tests share one control plane.
import { execFile } from "node:child_process";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { BINARY, until } from "../lib/console.mjs";
import { FINALIZER, crdPath, customPath, shopPaths } from "../lib/kubernetes_objects.mjs";
import { expect } from "./fixtures";
import { BYSTANDER, CLUSTER, Shop, expectSameObjects, test, type Check, type Plan, type Site } from "./kubernetes_site";
import { expectOutcome, logIn, open, shotsWideAndNarrow, takeSnapshot } from "./steps";

const MANY_OBJECTS = 3000;

const failed = (plan: Plan): Check[] => plan.checks.filter(({ verdict }) => verdict === "fail");
const failedNames = (plan: Plan): string[] => [...new Set(failed(plan).map(({ name }) => name))];
const source = (plan: Plan): string | undefined => plan.notes.find((note) => note.startsWith("Source:"));
const textOf = (checks: Check[]): string => checks.map(({ subject, answer, advice }) => `${subject} ${answer} ${advice}`).join("\n");

/** Waits until the step `restore` has written a Namespace that was terminating. */
function namespaceWritten(site: Site, name: string): Promise<boolean> {
  return until(`the active Namespace ${name}`, 60, async () => (await site.stored(`/registry/namespaces/${name}`))?.includes("Active"), 10);
}

test("primary buttons restore a namespace from the Backups card within a minute @soak", async ({ page, console: server, site }) => {
  const shop = await site.createShop("shop-buttons");
  await logIn(page, server.logins.admin);
  await shop.delete();

  // The accessibility scans and the screenshots do not count.
  let elapsed = 0;
  const timed = async (screenshot: string, work: () => Promise<void>) => {
    const started = performance.now();
    await work();
    elapsed += performance.now() - started;
    await shotsWideAndNarrow(page, screenshot);
  };

  const row = page.getByRole("region", { name: "Deleted in Kubernetes", exact: true }).getByRole("row", { name: shop.name });
  const restore = row.getByRole("link", { name: "Restore…" });
  await timed("kubernetes-deleted", async () => {
    await site.listedDeletion(shop.name, false);
    await open(page, `/clusters/${site.cluster}/backups`);
    await expect(restore).toHaveClass(/button-primary/);
  });

  const run = page.locator(".button-primary:visible:not(:disabled)");
  await timed("kubernetes-restore-plan", async () => {
    await restore.click();
    const review = page.locator(".review");
    for (const resource of ["deployments", "statefulsets", "services", "secrets", "persistentvolumeclaims", "widgets"]) {
      await expect(review).toContainText(resource);
    }
    await expect(review).toContainText("Source:");
    await expect(run).toHaveCount(1);
  });

  await timed("kubernetes-restore-done", async () => {
    await run.click();
    await expectOutcome(page.locator(".note-title", { hasText: /^Done$/ }), 60_000);
  });
  expect(elapsed).toBeLessThan(60_000);
  await shop.expectRestored();
});

test("the log restores a namespace after etcd was compacted @soak", async ({ site }) => {
  const shop = await site.createShop("shop-log");
  await site.whileRecording(async (flush) => {
    // The base snapshot does not have this value.
    await site.objects.send("PATCH", shop.paths.settings, { data: { currency: "CHF" } });
    await shop.delete();
    await site.listedDeletion(shop.name, false);
    await flush();
    await site.compact();

    expect(source(await site.plan({ namespace: shop.name }))).toContain("continuous backup");
    await site.restore({ namespace: shop.name });
  });
  await shop.expectRestored();
});

test("a snapshot alone restores a namespace that a finalizer still holds @soak", async ({ site }) => {
  const shop = await site.createShop("shop-snapshot");
  const snapshot = await takeSnapshot(site.api, site.cluster);
  await shop.deleteUntilStuck();
  await site.listedDeletion(shop.name, true);
  await site.compact();

  const plan = await site.plan({ namespace: shop.name });
  expect(failedNames(plan), textOf(failed(plan))).toEqual(["earlier_backup"]);
  expect(source(plan)).toContain(snapshot.name);
  await site.restore({ namespace: shop.name, accept: ["earlier_backup"] });
  await shop.expectRestored();
});

test("a namespace is restored in the middle of deleting thousands of objects @soak", async ({ site }) => {
  const shop = await site.createShop("shop-thousands");
  const pages = Array.from({ length: MANY_OBJECTS }, (_, n) => `${shop.paths.namespace}/configmaps/page-${n}`).values();
  await Promise.all(Array.from({ length: 8 }, async () => {
    for (const path of pages) await site.objects.create(path, { data: { path } });
  }));
  const remaining = () => site.count(`/registry/configmaps/${shop.name}`);
  await shop.beginDeletion();
  await until("the first deletions", 60, async () => (await remaining()) < MANY_OBJECTS - 100, 10);

  // The pass would end before the operation starts. It continues as soon as the console has written the Namespace.
  let operation: string;
  site.apiServer.child.kill("SIGSTOP");
  try {
    operation = await site.begin({ namespace: shop.name });
    await namespaceWritten(site, shop.name);
  } finally {
    site.apiServer.child.kill("SIGCONT");
  }
  const atStart = await remaining();
  expect(atStart, "the objects that are not deleted yet").toBeGreaterThan(MANY_OBJECTS / 3);
  await until("the pass to continue", 30, async () => (await remaining()) < atStart, 10);

  await site.expectState(operation, "done");
  await shop.expectRestored();
});

for (const state of ["deleted", "terminating"]) {
  test(`a ${state} CRD is restored with its objects @soak`, async ({ site }) => {
    const { objects } = site;
    const crd = `widgets.${state}.example.com`, obsolete = `${BYSTANDER}/configmaps/obsolete-${crd}`;
    const [held, plain] = [`${customPath(crd, "default")}/held`, `${customPath(crd, "bystander")}/plain`];
    await objects.createCrd(crd);
    await objects.createWidget(held, [FINALIZER]);
    await objects.createWidget(plain);
    const expected = await objects.inventory();
    expect(Object.keys(expected)).toEqual(expect.arrayContaining([crdPath(crd), held, plain]));
    await objects.create(obsolete);

    await objects.send("DELETE", crdPath(crd));
    await objects.send("DELETE", obsolete);
    await objects.waitUntilGone(plain);
    await objects.waitFor(held, ({ metadata }) => metadata.deletionTimestamp);
    if (state === "deleted") {
      await objects.finalize(held);
      await objects.waitUntilGone(crdPath(crd));
    }

    expect((await site.plan({ crd })).title).toBe(`${CLUSTER}: restore a Kubernetes CRD`);
    await site.restore({ crd });
    // A terminating CRD refuses new objects.
    await objects.createWidget(`${plain}-new`);
    await objects.send("DELETE", `${plain}-new`);
    await site.expectRestored(`${state}.example.com`, expected);
  });
}

test("a restore continues after the console is killed halfway @soak", async ({ console: server, site }) => {
  const shop = await site.createShop("shop-killed");
  await shop.deleteUntilStuck();
  const operation = await site.begin({ namespace: shop.name });
  await namespaceWritten(site, shop.name);
  await server.stop("SIGKILL");

  try {
    expect(await site.objects.find(shop.paths.deployment), "the console was killed too late").toBeUndefined();
    // A controller uses the interruption to create the default account, but gives up if admission still sees the deletion.
    await until("a new default account", 60, async () => {
      const { status } = await site.objects.call("POST", `${shop.paths.namespace}/serviceaccounts`, { metadata: { name: "default" } });
      return status === 201 || status === 409;
    });
  } finally {
    await server.start();
  }
  await site.expectState(operation, "done");
  await shop.expectRestored();
});

test("a taken Service address fails a check, and a deleted volume is named @soak", async ({ page, console: server, site }) => {
  const { objects } = site;
  const shop = await site.createShop("shop-conflict");
  const [claim, volume] = [`${shop.paths.namespace}/persistentvolumeclaims/scratch`, `/api/v1/persistentvolumes/${shop.name}-scratch`];
  await objects.createClaim(shop.name, "scratch", "Delete");
  await shop.delete();

  // A CSI provisioner deletes the released volume.
  await objects.waitFor(volume, ({ status }) => status.phase === "Released");
  await objects.send("DELETE", volume);
  await objects.waitUntilGone(volume);
  const successor = `${BYSTANDER}/services/successor`, { clusterIP } = shop.expected[shop.paths.service].spec;
  await objects.create(successor, { spec: { clusterIP, ports: [{ port: 80 }] } });
  await shop.expectToKeep(claim, volume, successor, shop.paths.service);

  const plan = await site.plan({ namespace: shop.name });
  expect(failedNames(plan), textOf(failed(plan))).toEqual(["object_conflict"]);
  expect(textOf(failed(plan))).toContain(clusterIP);
  expect(plan.warnings.join("\n")).toContain("scratch");

  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${site.cluster}/backups`);
  await page.getByRole("row", { name: shop.name }).getByRole("link", { name: "Restore…" }).click();
  const accept = page.getByRole("button", { name: "Restore without these objects" });
  await expect(accept).toBeVisible();
  await shotsWideAndNarrow(page, "kubernetes-restore-conflict");
  await accept.click();
  await page.getByRole("button", { name: "Restore", exact: true }).click();
  await expectOutcome(page.locator(".note-title", { hasText: /^Done$/ }), 60_000);
  await shop.expectRestored();
  expect((await objects.find(`/apis/networking.k8s.io/v1/ipaddresses/${clusterIP}`))?.spec.parentRef.name).toBe("successor");
});

test("a recreated object is kept, unless the user replaces it @soak", async ({ site }) => {
  const shop = await site.createShop("shop-recreated");
  await shop.delete();
  const original = { ...shop.expected };
  await site.objects.createNamespace(shop.name);
  await site.objects.create(shop.paths.settings, { data: { currency: "USD" } });
  await shop.expectToKeep(shop.paths.namespace, shop.paths.settings);

  const plan = await site.plan({ namespace: shop.name });
  expect(textOf(plan.checks.filter(({ name, verdict }) => name === "recreated" && verdict === "warn"))).toContain("settings");
  await site.restore({ namespace: shop.name });
  await shop.expectRestored();

  await site.restore({ namespace: shop.name, from_revision: plan.params.from_revision, replace_recreated: true });
  shop.expected = original;
  await shop.expectRestored();
});

test("a plain restore of deleted keys lasts or fails a check @soak", async ({ site }) => {
  const shop = await site.createShop("shop-plain");
  await site.whileRecording(async (flush) => {
    const first = (await site.revision()) + 1;
    await shop.delete();
    const params = { from_revision: String(first), to_revision: String(await site.revision()), prefix: "/registry/", only_deleted: true };
    await flush();

    const refusals = failed(await site.plan(params));
    if (refusals.length > 0) {
      // The check must lead to a restore that works.
      expect(textOf(refusals)).toMatch(/namespace/i);
      await site.restore({ namespace: shop.name });
    } else {
      await site.restore(params);
      // The namespace controller begins after 5 seconds.
      await sleep(15_000);
      // A range of revisions includes the other team's deletion, and no rule replaces the objects that controllers recreate.
      await shop.expectToKeep(shop.obsolete, shop.paths.account, `${shop.paths.namespace}/configmaps/kube-root-ca.crt`);
    }
  });
  await shop.expectRestored();
});

test("a rollback that deletes a claim needs its own acceptance @soak", async ({ site }) => {
  const shop = await site.createShop("shop-rollback");
  await shop.delete();
  const withoutShop = await site.objects.inventory();

  const operation = await site.begin({ namespace: shop.name });
  for (const path of Object.values(shop.paths)) await site.objects.waitFor(path);
  await site.api.post(`/operations/${operation}/cancel`);
  await site.expectState(operation, "stuck");

  await expect(site.api.post(`/operations/${operation}/undo`)).rejects.toMatchObject({ status: 409, body: expect.stringMatching(/claim/i) });
  await site.expectState(operation, "stuck");
  expectSameObjects(await site.objects.inventory(), shop.expected);

  await site.api.post(`/operations/${operation}/undo`, { accept: ["rollback_loss"] });
  await site.expectState(operation, "unwound");
  await site.objects.waitFor(shop.paths.volume, ({ status }) => status.phase === "Released");
  expectSameObjects(await site.objects.inventory(), withoutShop);
});

test("ctl deleted prints the command that restores a namespace @soak", async ({ console: server, site }) => {
  const shop = await site.createShop("shop-ctl");
  await shop.delete();
  await site.listedDeletion(shop.name, false);
  const env = { ...process.env, PATH: `${dirname(BINARY)}:${process.env.PATH}`, QUORATE_URL: server.url, QUORATE_TOKEN: server.api.token };
  const shell = async (command: string) => (await promisify(execFile)("sh", ["-c", command], { env })).stdout;

  const listed = await shell(`quorate ctl deleted ${CLUSTER}`);
  const command = listed.match(new RegExp(`quorate ctl .*${shop.name}.*`))?.[0];
  expect(command, listed).toBeDefined();
  expect(await shell(`${command} --dry-run`)).toMatch(/deployments.*1 to recreate/);
  await shell(`${command} --yes`);
  await shop.expectRestored();
});

test("everything that was restored is unchanged five minutes later @soak", async ({ site }) => {
  test.setTimeout(600_000);
  const { objects } = site;
  const findOldest = () => site.restored.find(({ name, objects }) => objects[shopPaths(name).service]);
  // A filter can select this test alone.
  if (!findOldest()) {
    const shop = await site.createShop("shop-later");
    await shop.delete();
    await site.restore({ namespace: shop.name });
    await shop.expectRestored();
  }
  const oldest = findOldest()!;
  await sleep(Math.max(0, oldest.at + 300_000 - Date.now()));

  const now = await objects.inventory();
  for (const { name, objects: then } of site.restored) {
    expectSameObjects(now, then, (path) => path.includes(name));
    if (then[shopPaths(name).namespace]) await new Shop(site, name).expectWorking();
  }

  // The API server repairs its record of node ports every three minutes.
  const { clusterIP, ports } = now[shopPaths(oldest.name).service].spec;
  for (const spec of [{ clusterIP, ports: [{ port: 80 }] }, { type: "NodePort", ports }]) {
    const { body } = await objects.call("POST", `${BYSTANDER}/services`, { metadata: { name: "duplicate" }, spec });
    expect(body).toContain("already allocated");
  }
});
