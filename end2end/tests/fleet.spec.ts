// Journey: a cluster is labelled, found by a filter that is kept and is a link, put under maintenance, which keeps others off and silences
// alarms.
import { expect, refusal, test } from "./fixtures";
import { live, logIn, open, shotsWideAndNarrow } from "./steps";
import { labAsync } from "../lib/lab.mjs";

test("labels, a filter that is kept, and maintenance", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_labels"), ...refusal(422, "/rpc/set_maintenance"));
  await logIn(page, server.logins.operator);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);

  await page.getByRole("button", { name: "Actions", exact: true }).click();
  await page.getByRole("menuitem", { name: "Edit labels…" }).click();
  const labels = page.getByRole("dialog", { name: "Labels" });
  await labels.getByLabel("Labels").fill("env");
  await labels.getByRole("button", { name: "Save" }).click();
  await expect(labels.getByText("use key=value")).toBeVisible();
  await labels.getByLabel("Labels").fill("team=db env=prod");
  await labels.getByRole("button", { name: "Save" }).click();
  await expect(page.getByRole("list", { name: "Labels" })).toHaveText("env=prodteam=db");

  await open(page, "/");
  const row = page.getByRole("row", { name: new RegExp(`^${cluster.name}`) });
  await expect(row).toContainText("env=prod");
  const field = page.getByRole("searchbox", { name: "Filter clusters" });
  await field.fill("env=test");
  await expect(row).toHaveCount(0);
  await expect(page.getByText("1 cluster hidden by the filter.")).toBeVisible();
  await field.fill("env=prod");
  await field.press("Enter");
  await expect(row).toHaveCount(1);
  await expect(page).toHaveURL(/\?q=env%3Dprod$/);

  await page.getByRole("button", { name: "Saved filters…" }).click();
  const saved = page.getByRole("dialog", { name: "Saved filters" });
  await saved.getByLabel("Name").fill("production");
  await expect(saved.getByLabel("Filter", { exact: true })).toHaveValue("env=prod");
  await saved.getByRole("button", { name: "Save", exact: true }).click();
  await expect(saved).toBeHidden();
  const link = page.getByRole("list", { name: "Saved filters" }).getByRole("link", { name: "production" });
  await expect(link).toHaveAttribute("aria-current", "true");
  await shotsWideAndNarrow(page, "fleet-filtered");
  await open(page, "/");
  await expect(field).toHaveValue("");
  await link.click();
  await expect(field).toHaveValue("env=prod");
  await page.reload();
  await expect(field).toHaveValue("env=prod");
  await expect(row).toHaveCount(1);

  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  await page.getByRole("button", { name: "Actions", exact: true }).click();
  await page.getByRole("menuitem", { name: "Maintenance window…" }).click();
  const maintenance = page.getByRole("dialog", { name: "Maintenance window" });
  await maintenance.getByRole("button", { name: "Schedule" }).click();
  await expect(maintenance.getByText("Enter a reason")).toBeVisible();
  await maintenance.getByLabel("Reason").fill("new disks");
  await maintenance.getByLabel("Duration").selectOption({ label: "2 h" });
  await maintenance.getByRole("button", { name: "Schedule" }).click();
  await expect(page.getByText(/Maintenance window by e2e-operator until .* left\): new disks/)).toBeVisible();
  await shotsWideAndNarrow(page, "cluster-maintenance");

  const other = server.api.begin("rolling_restart", { cluster: cluster.id });
  await expect(other).rejects.toThrow(/409.*has a maintenance window on .* until .*: new disks/);

  const lost = cluster.hosts[2];
  try {
    await labAsync(["exec", lost.number, "systemctl", "stop", "etcd"]);
    await open(page, "/");
    await live(page);
    const silenced = page.getByRole("region", { name: "Silenced" });
    await expect(silenced).toContainText("Member down", { timeout: 20_000 });
    // The console can have findings of its own, which a cluster's window does not silence.
    const clusterLink = page.getByRole("link", { name: cluster.name, exact: true });
    await expect(silenced.locator(clusterLink).first()).toBeVisible();
    await expect(page.getByRole("region", { name: "Needs attention" }).locator(clusterLink)).toHaveCount(0);
    await expect(row).toContainText("Silenced: At risk");
    await expect(row).toContainText(/maintenance window, \d+ (h|min) left/);
    await shotsWideAndNarrow(page, "fleet-silenced");
  } finally {
    await labAsync(["exec", lost.number, "systemctl", "start", "etcd"]);
  }
  await server.api.healthy(cluster.name);
  await open(page, `/clusters/${cluster.id}`);
  await page.getByRole("button", { name: "End maintenance window…" }).click();
  await page.getByRole("dialog", { name: "End the maintenance window?" }).getByRole("button", { name: "End window" }).click();
  await expect(page.getByText(/Maintenance window by/)).toHaveCount(0);
});
