// A member that only the console cannot reach, and the choice between members whose data differs.
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

test("a member behind a broken route is working, and a user chooses the source of a repair @soak", async ({ page, console: server, cluster, expectedTrouble }) => {
  test.setTimeout(300_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  // The next test needs a new cluster.
  server.standing = undefined;
  const [first, second, third] = cluster.hosts;
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}`);

  onHost(third.number, "ip route add blackhole 10.77.0.1/32");
  await expect(region("Members")).toContainText(`Working, according to ${first.name} and ${second.name}. The console cannot reach it.`, { timeout: 60_000 });
  await expect(region("Findings")).toContainText("Member unreachable from the console");
  await shotsWideAndNarrow(page, "member-unreachable");
  onHost(third.number, "ip route del blackhole 10.77.0.1/32");

  onHost(first.number, "etcdctl put account balance=1000 && etcdctl put later yes");
  for (const { number } of [second, third]) {
    onHost(number, `systemctl stop etcd && LC_ALL=C sed -i s/balance=1000/balance=900${number}/g /var/lib/etcd/member/snap/db && systemctl start etcd`);
  }
  await server.api.healthy(cluster.name);
  await server.api.post(`/clusters/${cluster.id}/consistency-check`);
  await expect(region("Findings")).toContainText("Members' data differs");
  await shotsWideAndNarrow(page, "data-divergence");

  await page.getByRole("link", { name: "Choose the source…" }).click();
  await page.getByRole("button", { name: "Check consistency" }).click();
  await expect(page.getByRole("link", { name: /^Keep the data of/ })).toHaveCount(3);
  await shotsWideAndNarrow(page, "source-choice");
  await page.getByRole("link", { name: `Keep the data of ${first.name}…` }).click();
  await page.getByLabel("Name", { exact: true }).fill(cluster.name);
  await page.getByRole("button", { name: "Repair", exact: true }).click();
  const done = page.getByText("Done and verified");
  await reauthenticateIfAsked(page, done, server.logins.admin.password);
  await expectOutcome(done, 120_000);
  for (const { number } of cluster.hosts) expect(onHost(number, "etcdctl get account --print-value-only").trim()).toBe("balance=1000");
});
