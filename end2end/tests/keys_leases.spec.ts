// A key that had a lease loses it only if the user asks for that.
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test, type Cluster } from "./fixtures";
import { expectOutcome, logIn, open } from "./steps";

const etcdctl = (cluster: Cluster, args: string) => onHost(cluster.hosts[0].number, `etcdctl ${args}`);
const stored = (cluster: Cluster, key: string) => JSON.parse(etcdctl(cluster, `get ${key} -w json`)).kvs?.[0];

function putLeased(cluster: Cluster, key: string) {
  const lease = etcdctl(cluster, "lease grant 600").split(" ")[1];
  etcdctl(cluster, `put ${key} held --lease=${lease}`);
  return lease;
}

test.beforeEach(({ page, console: server }) => logIn(page, server.logins.admin));
test.afterEach(({ cluster }) => void etcdctl(cluster, "del --prefix /leased/"));

test("the editor asks before it recreates a key whose lease is gone", async ({ page, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/put_key"));
  const button = (name: string) => page.getByRole("region", { name: "Selected key" }).getByRole("button", { name, exact: true });
  const lease = putLeased(cluster, "/leased/lock");
  await open(page, `/clusters/${cluster.id}/keys?key=/leased/lock`);
  await button("Edit").click();
  await page.locator("form").getByRole("textbox", { name: "Value", exact: true }).fill("mine");
  etcdctl(cluster, `lease revoke ${lease}`);
  await button("Save").click();
  await button("Recreate key").click();
  await expect(page.getByText("The key was not recreated")).toBeVisible();
  expect(stored(cluster, "/leased/lock")).toBeUndefined();

  await button("Recreate without a lease").click();
  await expect(page.getByText(/^Saved \/leased\/lock/)).toBeVisible();
  expect(stored(cluster, "/leased/lock").lease).toBeUndefined();
});

test("the plan of an import offers to create keys whose lease is gone", async ({ page, cluster }) => {
  await open(page, `/clusters/${cluster.id}/import-keys`);
  const buffer = Buffer.from('{"key":"/leased/lock","value":"held","lease":"7d"}\n');
  await page.locator("input[type=file]").setInputFiles({ name: "lock.ndjson", mimeType: "application/json", buffer });
  await page.getByRole("button", { name: "Review the plan" }).click();
  await expect(page.getByText("1 key with an expired or unknown lease will be skipped")).toBeVisible();
  const start = page.getByRole("button", { name: "Import", exact: true });
  await expect(start).toBeDisabled();

  await page.getByRole("button", { name: "Create these keys without a lease" }).click();
  await start.click();
  await expectOutcome(page.getByText(/^Done/).first(), 60_000);
  expect(stored(cluster, "/leased/lock").lease).toBeUndefined();
});
