// The Maintenance tab, and a Kubernetes object that is reached from its largest prefix.
import { readFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, shotsWideAndNarrow } from "./steps";

test("sizes, prefixes, the schedule, the consistency check and a compaction", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_defrag_schedule"));
  const etcdctl = (args: string, input?: Buffer) => onHost(cluster.hosts[0].number, `etcdctl ${args}`, input);
  etcdctl("put /registry/services/web", readFileSync(`${TOP}server/crates/keys/tests/kubernetes/service.pb`));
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

  await region("Largest prefixes, table").getByRole("link", { name: "/registry/services/" }).click();
  await page.getByText("web", { exact: true }).click();
  await expect(page.locator("pre.value")).toContainText("kind: Service");
  await shotsWideAndNarrow(page, "kubernetes-object");
  etcdctl("del /registry/services/web");

  await open(page, `/clusters/${cluster.id}/maintenance`);
  await page.getByRole("button", { name: "Compact…" }).click();
  await page.getByLabel("Revisions to keep").fill("1");
  await page.getByRole("button", { name: "Review the plan" }).click();
  await page.getByRole("button", { name: "Compact", exact: true }).click();
  await expectOutcome(page.getByText("Done and verified"), 60_000);
});
