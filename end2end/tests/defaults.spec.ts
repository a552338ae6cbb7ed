// For every operation kind, a page with only the required input must request the plan that the API gives for that input.
import { isDeepStrictEqual } from "node:util";
import { labAsync } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow, takeSnapshot } from "./steps";

test("every operation kind has the same defaults on its page and in the API @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(900_000);
  expectedTrouble.push(...[404, 409, 422].flatMap((status) => refusal(status, "/rpc/plan")));
  const { api } = server;
  const [first, second, spare] = await api.addLabHosts(wipedHosts.map((host) => host.number));
  await logIn(page, server.logins.admin);

  const compared: string[] = [];
  /** The completed parameters and the steps, without the values that each plan generates. */
  const plan = async (kind: string, params: object) => {
    const { params: completed, steps } = await api.post("/plans", { kind, params });
    return JSON.parse(JSON.stringify({ completed, steps: steps.map(({ key }: { key: string }) => key) }, (name, value) => (name === "token" ? undefined : value)));
  };
  /** `fill` enters the required input. A page without it requests its plan at once. */
  const compare = (kind: string, required: object, path: string, fill?: () => Promise<unknown>) => test.step(kind, async () => {
    const requested = page.waitForResponse("**/rpc/plan", { timeout: 120_000 });
    await open(page, path);
    if (fill) {
      await fill();
      await page.getByRole("button", { name: "Review the plan" }).click();
    }
    const sent = (await requested).request().postDataJSON().plan;
    expect(sent.kind).toBe(kind);
    // Some kinds need a fault that this cluster does not have. Their pages send nothing but the required input.
    if (!isDeepStrictEqual(sent.params, required)) expect.soft(await plan(kind, sent.params), kind).toEqual(await plan(kind, required));
    compared.push(kind);
  });
  const nothing = async () => {};
  const pick = (host: { name: string }) => page.getByRole("checkbox", { name: host.name }).last().check();
  const name = (text: string) => page.getByLabel("Cluster name").fill(text);

  const install = { name: "demo", members: [{ host: first.id }] };
  await compare("install_cluster", install, "/clusters/install", async () => {
    await name("demo");
    await pick(first);
    await shotsWideAndNarrow(page, "install-defaults");
  });
  await api.run("install_cluster", install);
  const { id: cluster, members: [{ id: member, peer_urls: [peerUrl] }] } = await api.healthy("demo", 1);
  const [at, only] = [`/clusters/${cluster}`, { cluster }];
  await api.call("PUT", `${at}/keys/value`, { key: "/a/key", value: "value", seen: "0" });
  const { id: snapshot } = await takeSnapshot(api, cluster);

  await compare("move_members", { cluster, members: [{ host: spare.id }] }, `${at}/move`, () => pick(spare));
  await compare("add_member", { cluster, members: [{ host: second.id }] }, `${at}/add-member`, () => pick(second));
  await api.run("add_member", { cluster, members: [{ host: second.id }] });
  await api.healthy("demo", 2);

  const reviewed = [
    "compact", "defragment", "enable_tls", "move_leader", "promote_member", "reboot_hosts", "reclaim_space", "renew_certificates",
    "repair_corruption", "repair_drift", "return_from_restore", "revert_change", "rolling_restart", "rotate_ca", "start_members", "uninstall_cluster",
  ];
  for (const kind of reviewed) await compare(kind, only, `${at}/change/${kind}/all`);
  await compare("remove_member", { cluster, member }, `${at}/change/remove_member/${member}`);
  await compare("maintain_host", { cluster, host: first.id }, `${at}/change/maintain_host/${first.id}`);
  await compare("set_authentication", { cluster, enabled: true }, `${at}/change/set_authentication/on`);
  await compare("finish_removal", { task: "ht-aaaaaaaaaaaaaaaa" }, `/hosts/${spare.id}/change/finish_removal/ht-aaaaaaaaaaaaaaaa`);
  const undo = { cluster, from_revision: "2", to_revision: "2" };
  await compare("undo_changes", undo, `${at}/change/undo_changes/all?params=${encodeURIComponent(JSON.stringify(undo))}`);
  await compare("rotate_ssh_key", {}, "/settings/ssh-key/rotate");

  await compare("shrink_cluster", only, `${at}/shrink`, nothing);
  await compare("replace_member", { cluster, member, replacement: { host: spare.id } }, `${at}/replace/${member}`, () => pick(spare));
  await compare("move_data", { cluster, data_dir: "/srv/etcd" }, `${at}/move-data`, () => page.getByLabel("New data directory").fill("/srv/etcd"));
  const peer_url = peerUrl.replace("2380", "2390");
  await compare("update_member_urls", { cluster, member, peer_url }, `${at}/addresses/${member}`, () => page.getByLabel("Peer URL").fill(peer_url));
  await compare("edit_settings", { cluster, settings: { election_millis: 2000 } }, `${at}/settings`, () => page.getByLabel("Election timeout (ms)").fill("2000"));
  await compare("restore_in_place", { cluster, snapshot }, `${at}/restore?snapshot=${snapshot}`, nothing);
  await compare("restore_new", { snapshot, purpose: "copy", install: { name: "demo-restored", members: [{ host: spare.id }] } }, `/snapshots/${snapshot}/restore-new`, async () => {
    await pick(spare);
    await shotsWideAndNarrow(page, "restore-new-defaults");
    await page.getByRole("radio", { name: "Separate copy" }).check();
  });

  await compare("delete_keys", { cluster, prefix: "/a/" }, `${at}/delete-keys?prefix=/a/`, nothing);
  const copy = { cluster, from: cluster, prefix: "/a/", to_prefix: "/b/", mode: "skip" };
  await compare("copy_keys", copy, `${at}/copy-keys?prefix=/a/`, () => page.getByLabel("Destination prefix").fill("/b/"));
  const imported = { cluster, mode: "skip", file: "" };
  await compare("import_keys", imported, `${at}/import-keys`, async () => {
    await page.locator('input[type="file"]').setInputFiles({ name: "keys.json", mimeType: "application/json", buffer: Buffer.from('{"/c/key": "value"}') });
    await expect(page.getByText("1 to create")).toBeVisible();
    imported.file = (await api.list(`${at}/keys/files`))[0].id;
  });

  const target = async (version: string) => {
    await page.getByLabel("Target version").selectOption("other");
    await page.getByLabel("Other version").fill(version);
  };
  await compare("upgrade_cluster", { cluster, version: "3.6.18" }, `${at}/upgrade`, () => target("3.6.18"));
  await api.run("upgrade_cluster", { cluster, version: "3.6.18" });
  await compare("downgrade_cluster", { cluster, version: "3.5.37" }, `${at}/downgrade`, () => target("3.5.37"));

  const cleanup = { cluster, items: [] as string[] };
  await compare("clean_up", cleanup, `${at}/cleanup`, async () => {
    await page.getByRole("checkbox", { name: "Select all" }).check();
    const items: { id: string; blocked?: string }[] = (await api.get(`/leftovers?cluster=${cluster}`)).items;
    cleanup.items = items.filter(({ blocked }) => !blocked).map(({ id }) => id);
  });

  await labAsync(["kill", wipedHosts[1].number]);
  try {
    await open(page, at);
    await expect(page.locator(".cluster-health")).toHaveText(/^No quorum/, { timeout: 60_000 });
    await compare("rescue_cluster", { cluster, unfenced: [second.id] }, `${at}/rescue`, () => page.getByRole("checkbox", { name: /is powered off/ }).check());
  } finally {
    await labAsync(["start", wipedHosts[1].number]);
  }
  await api.healthy("demo", 2, 120);

  await page.goto("about:blank");
  await api.call("DELETE", at);
  await compare("adopt_cluster", { name: "demo", host: first.id }, "/clusters/adopt", async () => {
    await name("demo");
    await page.getByLabel("Or a member's host").selectOption(first.id);
  });

  const { components } = await api.get("/openapi.json");
  expect(compared.sort()).toEqual(components.schemas.OperationKind.enum.sort());
});
