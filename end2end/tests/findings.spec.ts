// Journey: an operator dismisses advice and changes a threshold on a cluster's overview.
import { expect, refusal, test } from "./fixtures";
import { live, logIn, open, shotsWideAndNarrow } from "./steps";

test("advice is dismissed and shown again, and a threshold is changed", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_thresholds"));
  const settings = `/clusters/${cluster.id}/finding-settings`;
  await logIn(page, server.logins.operator);
  await open(page, `/clusters/${cluster.id}`);
  await live(page);
  const panel = page.getByRole("region", { name: "Findings" });
  const version = panel.getByRole("listitem").filter({ hasText: "Known issues in this etcd version" });
  try {
    await expect(version).toContainText("Advice");
    await shotsWideAndNarrow(page, "findings-advice");
    await version.getByRole("button", { name: "Dismiss" }).click();
    await expect(version).toHaveCount(0);
    await panel.getByRole("button", { name: "Show dismissed (1)" }).click();
    await version.getByRole("button", { name: "Show again" }).click();
    await expect(version).toContainText("Advice");

    await panel.getByRole("button", { name: "Thresholds…" }).click();
    const dialog = page.getByRole("dialog", { name: "Thresholds" });
    const fsync = dialog.getByLabel("WAL fsync p99 (ms)");
    await expect(fsync).toHaveValue("500");
    await fsync.fill("fast");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog.getByText("Enter a whole number from 1 to 60000")).toBeVisible();
    await shotsWideAndNarrow(page, "findings-thresholds");
    await fsync.fill("800");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(dialog).toBeHidden();
    expect(await server.api.get(settings)).toMatchObject({ thresholds: { fsync_millis: 800 }, dismissed: [] });

    // A change by someone else reaches the open page.
    await server.api.call("PUT", settings, { dismissed: ["version_issues"] });
    await expect(version).toContainText("Dismissed");
  } finally {
    await server.api.call("PUT", settings, {});
  }
});
