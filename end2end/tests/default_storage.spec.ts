// The default backup storage: its setup, and restores while it fails.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Api, TOP, addUser, createToken, newPassword, until } from "../lib/console.mjs";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { fillLogin, live, open, shotsWideAndNarrow, takeSnapshot } from "./steps";

let s3: { port: number; bucket: string; key: string; secret: string };
let s3Process: ReturnType<typeof spawn>;

test.beforeEach(async () => {
  s3Process = spawn(`${TOP}target/debug/s3-server`);
  s3 = JSON.parse(String(await once(s3Process.stdout!, "data")));
});
test.afterEach(() => {
  s3Process.kill("SIGCONT");
  s3Process.stdin!.end();
});

test("Enable console backups opens the storage form, and the generated key is offered until it is saved", async ({ page, freshConsole: server, expectedTrouble }) => {
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const dialog = page.getByRole("dialog");
  const password = newPassword();
  addUser(server.dataDir, "ada", "admin", password);
  await open(page, `${server.url}/login`);
  await fillLogin(page, "ada", password);
  await live(page);

  // From another page, and from the page that has the form.
  await open(page, `${server.url}/settings/backups`);
  await button("Enable console backups").click();
  await expect(dialog.getByRole("textbox")).toHaveCount(5);
  await button("Cancel").click();
  await button("Enable console backups").click();

  expectedTrouble.push(...refusal(422, "/rpc/create_vault"));
  const fields = { "Bucket": s3.bucket, "Endpoint": `http://127.0.0.1:${s3.port}`, "Access key ID": s3.key, "Secret access key": "wrong" };
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
  await button("Test and save").click();
  await expect(dialog.getByText("enter both again")).toBeVisible();
  await shotsWideAndNarrow(page, "storage-form");
  await dialog.getByLabel("Secret access key").fill(s3.secret);
  await button("Test and save").click();

  const identity = dialog.getByRole("link", { name: "Download identity.txt" });
  const file = await identity.getAttribute("href");
  await expect(button("Mark all as saved")).toBeDisabled();
  await shotsWideAndNarrow(page, "storage-keys");

  await open(page, page.url());
  await expect(page.getByRole("row", { name: `${s3.bucket} (default)` })).toContainText("age, identity stored");
  await expect(button("Enable console backups")).toHaveCount(0);
  await shotsWideAndNarrow(page, "storage-key-not-saved");
  await button("Save keys…").click();
  await expect(identity).toHaveAttribute("href", file!);
  await identity.click();
  await button("Mark all as saved").click();
  await expect(dialog).toBeHidden();
  await expect(button("Save keys…")).toHaveCount(0);

  await button("Add backup storage").click();
  await expect(dialog.getByLabel("Use as the default storage")).not.toBeChecked();
});

test("a restore finishes while the default storage is full, hangs or refuses connections @soak", async ({ page, freshConsole: server, wipedHosts: [host] }) => {
  test.setTimeout(600_000);
  const password = newPassword();
  addUser(server.dataDir, "ada", "admin", password);
  const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
  await api.install("demo", await api.addLabHosts([host.number]));
  const { id: cluster } = await api.healthy("demo", 1);
  const { id: snapshot } = await takeSnapshot(api, cluster);

  await open(page, `${server.url}/login`);
  await fillLogin(page, "ada", password);
  await live(page);
  await open(page, `${server.url}/clusters/${cluster}`);
  await expect(page.locator("[data-step=backups]")).toHaveAttribute("data-status", "open");
  await shotsWideAndNarrow(page, "storage-finding");
  await open(page, `${server.url}/backups`);

  const restore = async (reason: string) => {
    await api.healthy("demo", 1, 60);
    onHost(host.number, "etcdctl put /bad write");
    const path = `/operations/${await api.begin("restore_in_place", { cluster, snapshot })}`;
    // Shorter than the timeout of one S3 request.
    const reaches = (state: string) => until(`the restore is ${state}`, 100, async () => (await api.get(path)).summary.state === state);
    await reaches("waiting");
    await api.post(`${path}/proceed`);
    await reaches("done");
    expect(onHost(host.number, "etcdctl get /bad")).toBe("");
    expect(JSON.stringify((await api.get(path)).output)).toMatch(new RegExp(`backup storage local as a fallback: [^"]*${reason}`));
  };

  const place = { kind: "s3", endpoint: `http://127.0.0.1:${s3.port}`, bucket: s3.bucket, access_key_id: s3.key };
  const { id: vault } = await api.post("/vaults", { name: "offsite", place, secret_access_key: s3.secret, budget: "1", encryption: "none" });
  await api.call("PUT", "/console/default-vault", { vault, move_schedules: true });
  await restore("size limit");

  // A snapshot that hangs in the bucket occupies the cluster's only slot.
  await api.call("PUT", `/vaults/${vault}`, { name: "offsite", place, budget: null });
  await api.healthy("demo", 1, 60);
  s3Process.kill("SIGSTOP");
  const stuck = await api.post(`/clusters/${cluster}/snapshots`);
  await restore("did not respond");
  expect(await api.get(`/snapshots/${stuck.id}`)).toMatchObject({ state: "failed", problem: "Backup storage offsite did not respond within 10 s" });

  s3Process.kill("SIGCONT");
  s3Process.stdin!.end();
  await once(s3Process, "exit");
  await restore("(is unreachable|did not respond)");
});

test("the master key and the CA key of a removed cluster are not lost without a word @soak", async ({ page, freshConsole: server, wipedHosts: [host], expectedTrouble }) => {
  test.setTimeout(300_000);
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const password = newPassword();
  addUser(server.dataDir, "ada", "admin", password);
  const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
  await api.install("demo", await api.addLabHosts([host.number]), { scheme: "https" });
  const { id: cluster } = await api.healthy("demo", 1);
  const { name } = await takeSnapshot(api, cluster);

  const place = { kind: "s3", endpoint: `http://127.0.0.1:${s3.port}`, bucket: s3.bucket, access_key_id: s3.key };
  const { id: vault } = await api.post("/vaults", { name: "offsite", place, secret_access_key: s3.secret, encryption: "none" });
  await api.call("PUT", "/console/default-vault", { vault });
  await open(page, `${server.url}/login`);
  await fillLogin(page, "ada", password);
  await live(page);
  await open(page, `${server.url}/settings/backups`);
  await button("Back up now").click();
  await expect(page.getByRole("row", { name: /console-\d{8}/ }).first()).toContainText("good");

  await open(page, `${server.url}/backups`);
  await expect(button("Mark as saved")).toBeVisible();
  await shotsWideAndNarrow(page, "master-key-not-saved");
  await button("Mark as saved").click();
  await expect(button("Mark as saved")).toHaveCount(0);

  await api.call("DELETE", `/clusters/${cluster}`);
  await open(page, `${server.url}/backups`);
  const dialog = page.getByRole("dialog", { name: "Delete this snapshot?" });
  await button("Actions…").click();
  await page.getByRole("dialog", { name }).getByRole("button", { name: "Delete…" }).click();
  expectedTrouble.push(...refusal(409, "/rpc/delete_snapshot"));
  await dialog.getByRole("button", { name: "Delete", exact: true }).click();
  await expect(dialog).toContainText("Only this snapshot keeps the CA key");
  await shotsWideAndNarrow(page, "last-snapshot-with-ca-key");

  await dialog.getByLabel("Accept the loss of the CA key").check();
  await dialog.getByRole("button", { name: "Delete", exact: true }).click();
  await expect(dialog).toBeHidden();
  expect(await api.list("/snapshots")).toEqual([]);
});
