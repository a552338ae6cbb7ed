// The Maintenance tab, and a Kubernetes object that is reached from the Space page.
import { readFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticateIfAsked, shots, shotsWideAndNarrow } from "./steps";

test("sizes, space, the schedule, the consistency check and a compaction", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_defrag_schedule"));
  const etcdctl = (args: string, input?: Buffer) => onHost(cluster.hosts[0].number, `etcdctl ${args}`, input);
  const service = readFileSync(`${TOP}server/crates/keys/tests/kubernetes/service.pb`);
  etcdctl("put /registry/services/web", service);
  etcdctl("put /registry/services/web", Buffer.from(service.toString("latin1").replaceAll("10.96.0.95", "10.96.0.96"), "latin1"));
  etcdctl("put /registry/services/vault k8s:enc:aescbc:v1:key1:0123");
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  await logIn(page, server.logins.operator);
  await open(page, `/clusters/${cluster.id}`);
  await page.getByRole("link", { name: "Maintenance", exact: true }).click();
  await expect(region("Database size").getByRole("row", { name: /iB \/ 2 GiB/ })).toHaveCount(3);

  await page.getByRole("button", { name: "Add schedule…" }).click();
  await page.getByLabel("Cron expression").fill("weekly");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByText("Enter minute, hour")).toBeVisible();
  await page.getByLabel("Cron expression").fill("0 4 * * 0");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(region("Scheduled defragmentation")).toContainText("Every Sunday at 04:00 (UTC)");
  await page.getByRole("button", { name: "Check consistency" }).click();
  await expect(region("Consistency")).toContainText("All voting members have the same hash");
  await shotsWideAndNarrow(page, "maintenance");
  await page.getByRole("button", { name: "Delete…" }).click();
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await expect(region("Scheduled defragmentation")).toContainText("No schedule");

  await region("Database size").getByRole("link", { name: "View space usage" }).click();
  await page.getByRole("button", { name: "Analyze now" }).click();
  await page.getByRole("link", { name: "By folder" }).click();
  for (const name of ["/registry/", "services/", "web"]) await region("Parts, table").getByRole("link", { name, exact: true }).click();
  await expect(page.getByRole("textbox", { name: "Value", exact: true })).toContainText("kind: Service");
  await shotsWideAndNarrow(page, "kubernetes-object");
  await page.getByRole("button", { name: "History" }).click();
  await page.getByRole("button", { name: "Compare" }).last().click();
  await expect(region("Comparison")).toContainText("clusterIP: 10.96.0.95");
  await shotsWideAndNarrow(page, "kubernetes-history");
  await page.getByText("vault", { exact: true }).click();
  await expect(page.getByText("Encrypted by kube-apiserver")).toBeVisible();
  await shots(page, "kubernetes-encrypted");
  etcdctl("del --prefix /registry/services/");

  await open(page, `/clusters/${cluster.id}/maintenance`);
  await page.getByRole("button", { name: "Compact…" }).click();
  await page.getByLabel("Revisions to keep").fill("1");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await page.getByRole("button", { name: "Compact", exact: true }).click();
  await expectOutcome(page.getByText("Done and verified"), 60_000);
});

test("a full cluster gets space back, and a member with altered data is repaired @soak", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  // The next test needs a new cluster.
  server.standing = undefined;
  const [first, victim] = cluster.hosts;
  const region = (name: string) => page.getByRole("region", { name, exact: true });
  const run = async (button: string) => {
    await page.getByRole("button", { name: button, exact: true }).click();
    const done = page.getByText("Done and verified");
    await reauthenticateIfAsked(page, done, server.logins.admin.password);
    await expectOutcome(done, 120_000);
    await open(page, `/clusters/${cluster.id}/maintenance`);
  };
  onHost(first.number, "etcdctl put account balance=1000");
  for (const { number } of cluster.hosts) {
    onHost(number, "sed -i 's/^quota-backend-bytes:.*/quota-backend-bytes: 16777216/' /etc/etcd/etcd.conf && systemctl restart etcd");
  }
  onHost(first.number, "for i in $(seq 60); do head -c 1000000 /dev/zero | tr '\\0' x | etcdctl put /app/history || break; done");
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}`);
  await expect(region("Findings")).toContainText("NOSPACE");
  await shotsWideAndNarrow(page, "findings-nospace");
  await page.getByRole("link", { name: "Maintenance", exact: true }).click();
  await expect(region("Database size")).toContainText("NOSPACE alarm");
  await shotsWideAndNarrow(page, "maintenance-nospace");
  await region("Database size").getByRole("link", { name: "Reclaim space…" }).click();
  await run("Reclaim space");
  await expect(region("Database size").getByRole("row", { name: /No alarms/ })).toHaveCount(3);

  await region("Database size").getByRole("row", { name: victim.name }).getByRole("button", { name: "Defragment…" }).click();
  await run("Defragment");

  onHost(first.number, "etcdctl put later yes");
  onHost(victim.number, "systemctl stop etcd && LC_ALL=C sed -i s/balance=1000/balance=9000/g /var/lib/etcd/member/snap/db && systemctl start etcd");
  await server.api.healthy(cluster.name);
  await page.getByRole("button", { name: "Check consistency" }).click();
  await expect(region("Consistency").getByRole("row", { name: victim.name })).toContainText("Differs");
  await shotsWideAndNarrow(page, "maintenance-inconsistent");
  await region("Consistency").getByRole("link", { name: "Repair corruption…" }).click();
  await page.getByLabel("Name", { exact: true }).fill(cluster.name);
  await run("Repair");
  expect(onHost(victim.number, "etcdctl get account --consistency=s --print-value-only").trim()).toBe("balance=1000");
});
