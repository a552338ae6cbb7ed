// Continuous backup: enable it, find a deletion on the timeline, and build the snapshot from before that deletion.
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { onHost } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

test("a deletion is found on the timeline, and the snapshot before it is built", async ({ page, console: server, cluster }) => {
  const etcdctl = (command: string) => onHost(cluster.hosts[0].number, `etcdctl ${command}`);
  const panel = page.getByRole("region", { name: "Continuous backup", exact: true });
  const changes = page.getByRole("region", { name: "Recorded changes" });
  const dialog = page.getByRole("dialog");
  etcdctl("put /recorded/app/config original");
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster.id}/backups`);
    await panel.getByRole("button", { name: "Enable…" }).click();
    await dialog.getByLabel("Retention (hours)").fill("24");
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(panel.getByText(/^Recording .* retention 24 h/)).toBeVisible({ timeout: 60_000 });

    const deletedAt = JSON.parse(etcdctl("del -w json --prefix /recorded/")).header.revision;
    const timeline = panel.getByRole("slider", { name: "Activity timeline" });
    await expect(panel.getByText(/^Deletes per minute \(peak [1-9]/)).toBeVisible();
    for (const key of ["End", "Shift+ArrowLeft", "Shift+ArrowLeft", "Enter"]) await timeline.press(key);
    await changes.getByRole("row", { name: "/recorded/" }).getByRole("button", { name: "Show keys" }).click();
    await expect(changes.getByText("changed 1 key under /recorded/: 0 puts, 1 delete")).toBeVisible();
    const restore = changes.getByRole("link", { name: "Restore deleted keys" });
    await expect(restore).toHaveClass(/primary/);
    const onlyDeleted = async (name: string) => {
      const href = await changes.getByRole("link", { name }).getAttribute("href");
      return JSON.parse(new URL(href ?? "", page.url()).searchParams.get("params") ?? "").only_deleted;
    };
    expect([await onlyDeleted("Restore deleted keys"), await onlyDeleted("Undo all changes")]).toEqual([true, false]);
    await shotsWideAndNarrow(page, "point-in-time");

    const row = changes.getByRole("row", { name: "/recorded/app/config" });
    await row.getByRole("button", { name: "Compare values" }).click();
    await expect(dialog.locator(".diff-removed").first()).toContainText("original");
    await dialog.getByRole("button", { name: "Close" }).click();
    await row.getByRole("button", { name: "Before this change" }).click();
    await expect(dialog.getByText(`Built a snapshot of revision ${deletedAt - 1}`)).toBeVisible();
    await dialog.getByRole("button", { name: "Close" }).click();

    await panel.getByRole("button", { name: "Configure…" }).click();
    await dialog.getByLabel("Record every revision").uncheck();
    await dialog.getByRole("button", { name: "Save" }).click();
    await expect(panel.getByText(/^Off:/)).toBeVisible();

    await restore.click();
    const outcome = page.getByRole("region", { name: "Outcome", exact: true });
    await expect(outcome).toContainText("1 to recreate");
    await expect(outcome).toContainText("Source: the continuous backup");

    await open(page, `/clusters/${cluster.id}/maintenance`);
    await page.getByRole("button", { name: "Remove from console…" }).click();
    await expect(dialog).toContainText(/base snapshots are deleted at \d{4}-\d\d-\d\d/);
    await shotsWideAndNarrow(page, "log-expiry");
  } finally {
    // Later tests share this cluster, and expect no recording.
    await server.api.call("PUT", `/clusters/${cluster.id}/continuous-backup`, { enabled: false });
    etcdctl("del --prefix /recorded/");
  }
});

test("a log that a scan discovers is listed and can be deleted", async ({ page, console: server }) => {
  const directory = mkdtempSync(`${tmpdir()}/quorate-vault-`);
  const vault = await server.api.post("/vaults", { name: "lost-site", place: { kind: "local", directory }, encryption: "none" });
  const revision = "5".padStart(20, "0");
  const segment = `${directory}/log_tl-lost_${revision}_${revision}_1700000000000_1700000000000_1_0.seg`;
  try {
    await logIn(page, server.logins.admin);
    await open(page, "/backups");
    writeFileSync(segment, "a segment");
    const storage = page.getByRole("region", { name: "Backup storage", exact: true });
    await storage.getByRole("row", { name: "lost-site" }).getByRole("button", { name: "Scan" }).click();

    const row = page.getByRole("row", { name: "tl-lost" });
    await expect(row).toContainText(/discovered.*lost-site.*never/s);
    await shotsWideAndNarrow(page, "unattached-logs");
    await row.getByRole("button", { name: "Delete…" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete log" }).click();
    await expect(row).toHaveCount(0);
    expect(existsSync(segment)).toBe(false);
  } finally {
    await server.api.call("DELETE", `/vaults/${vault.id}`);
    rmSync(directory, { recursive: true });
  }
});
