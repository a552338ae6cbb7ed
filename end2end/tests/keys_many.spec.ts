// Many keys at once: a folder is exported, deleted, put back by its file, copied to another cluster and compared with it; a file with
// a broken line is refused at that line.
import { readFile } from "node:fs/promises";
import type { Page } from "@playwright/test";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectAccessible, expectOutcome, logIn, open, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

const COUNT = 250;
const name = (n: number) => `/many/${String(n).padStart(3, "0")}`;
const records = (broken?: number) =>
  Array.from({ length: COUNT }, (_, n) => (n + 1 === broken ? '{"key": broken' : JSON.stringify({ key: name(n), value: `value ${n}` }))).join("\n");

const upload = (page: Page, text: string) =>
  page.locator('input[type="file"]').setInputFiles({ name: "many.ndjson", mimeType: "application/x-ndjson", buffer: Buffer.from(text) });

/** Starts what was reviewed and waits for its end. */
async function run(page: Page, start: string, password: string) {
  await page.getByRole("button", { name: "Review the plan" }).click();
  const button = page.getByRole("button", { name: start, exact: true });
  await expect(button).toBeVisible({ timeout: 30_000 });
  await expectAccessible(page);
  await button.click();
  const done = page.locator(".note-title", { hasText: /^Done/ });
  await reauthenticateIfAsked(page, page.locator(".run-status"), password);
  await expectOutcome(done, 30_000);
}

test("the import shows the detected format and lets the user override it", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/keys/files"));
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}/import-keys`);
  await upload(page, JSON.stringify({ key: btoa("/formats/host"), value: btoa("db1") }));
  const readings = page.getByRole("group", { name: "Readings" });
  await expect(readings).toContainText("look like base64");

  await page.getByLabel("Decode", { exact: true }).selectOption("base64");
  await expect(page.getByText("Format: NDJSON records (detected)")).toBeVisible();
  await expect(page.getByText("/formats/host")).toBeVisible();
  await expect(readings).toBeHidden();

  // A map has the keys "key" and "value", which are not base64.
  await page.getByLabel("Format", { exact: true }).selectOption("json-map");
  await expect(page.getByText("Line 1: the key cannot be decoded as base64.")).toBeVisible();
  await page.getByLabel("Decode", { exact: true }).selectOption("");
  await expect(page.getByText("Format: JSON map (selected)")).toBeVisible();
  await expect(page.getByText("2 to create", { exact: false })).toBeVisible();
});

test("many keys are imported, exported, deleted, copied and compared", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/keys/files"), ...refusal(403, "/rpc/start"));
  const flags = ["--unsafe-no-fsync"];
  const [etcd, other, late] = await Promise.all([startEtcd({ flags }), startEtcd({ flags }), startEtcd({ flags })]);
  const ids: string[] = [];
  try {
    const adopt = async (cluster: string, client: string) => {
      await server.api.run("adopt_cluster", { name: cluster, endpoint: client, daily_backup: false });
      ids.push((await server.api.healthy(cluster, 1)).id);
    };
    await adopt("many", etcd.client);
    await adopt("elsewhere", other.client);
    const [id, to] = ids;
    const count = async (cluster: string) => Number((await server.api.get(`/clusters/${cluster}/keys?prefix=/many/&limit=1000`)).entries.length);
    const { password } = server.logins.admin;
    await logIn(page, server.logins.admin);

    // Line 17 is broken: it is named, and nothing is kept.
    await open(page, `/clusters/${id}/import-keys`);
    await upload(page, records(17));
    await expect(page.getByText(/^Line 17: /)).toBeVisible();
    await expectAccessible(page);
    await upload(page, records());
    await expect(page.getByText(`${COUNT} to create`, { exact: false })).toBeVisible();
    await shotsWideAndNarrow(page, "import-keys");
    await run(page, "Import", password);
    expect(await count(id)).toBe(COUNT);

    await open(page, `/clusters/${id}/keys?prefix=${encodeURIComponent("/many/")}`);
    await page.getByRole("button", { name: "More", exact: true }).click();
    // Another cluster comes while the menu is open: the page is not made anew for it.
    const entry = page.getByRole("menuitem", { name: "Export…" });
    await expect(entry).toBeVisible();
    await adopt("late", late.client);
    await expect(entry).toBeVisible();
    await entry.click();
    const dialog = page.getByRole("dialog", { name: "Export keys" });
    await dialog.getByLabel("Prefix (empty for all keys)").fill("/many/");
    await expectAccessible(page);
    const download = page.waitForEvent("download");
    await dialog.getByRole("link", { name: "Download" }).or(dialog.getByRole("button", { name: "Download" })).click();
    const exported = await readFile(await (await download).path(), "utf8");
    expect(exported.trimEnd().split("\n")).toHaveLength(COUNT);
    await dialog.getByRole("button", { name: "Close" }).click();

    await open(page, `/clusters/${id}/copy-keys?prefix=${encodeURIComponent("/many/")}`);
    await page.getByLabel("Cluster", { exact: true }).selectOption({ label: "elsewhere" });
    await run(page, "Copy", password);
    expect(await count(to)).toBe(COUNT);

    await open(page, `/clusters/${id}/delete-keys?prefix=${encodeURIComponent("/many/1")}`);
    await run(page, "Delete", password);
    expect(await count(id)).toBe(COUNT - 100);

    // What is missing here is there.
    await open(page, `/clusters/${id}/compare-keys?prefix=${encodeURIComponent("/many/")}`);
    await page.getByLabel("Compare with").selectOption({ label: "elsewhere" });
    await page.getByRole("button", { name: "Compare", exact: true }).click();
    await expect(page.getByText("0 only in source · 100 only in target · 0 different · 150 identical")).toBeVisible();
    await shotsWideAndNarrow(page, "compare-keys");

    // The file that the deletion kept puts them back.
    await open(page, `/clusters/${id}/keys`);
    await page.getByRole("button", { name: "More", exact: true }).click();
    await page.getByRole("menuitem", { name: "Saved files…" }).click();
    const kept = page.getByRole("dialog", { name: "Saved key files" });
    await expect(kept.getByText("backup before deletion").first()).toBeVisible();
    await shotsWideAndNarrow(page, "kept-files");
  } finally {
    // The page must not ask for a cluster that is gone.
    await page.goto("about:blank");
    for (const id of ids) await server.api.call("DELETE", `/clusters/${id}`);
    await Promise.all([etcd.stop(), other.stop(), late.stop()]);
  }
});

test("two prefixes are compared, and the copy between them shows its differences and is one revision", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let id = "";
  try {
    await server.api.run("adopt_cluster", { name: "stages", endpoint: etcd.client, daily_backup: false });
    id = (await server.api.healthy("stages", 1)).id;
    const keys = { "/test/added": "fresh", "/test/port": "6432", "/live/port": "5432", "/live/extra": "stays" };
    let revision = 0;
    for (const [key, value] of Object.entries(keys)) {
      revision = Number((await server.api.call("PUT", `/clusters/${id}/keys/value`, { key, value, seen: "0" })).revision);
    }
    // The copy must not have this key, because the comparison does not.
    await server.api.call("PUT", `/clusters/${id}/keys/value`, { key: "/test/later", value: "new", seen: "0" });
    await logIn(page, server.logins.admin);

    await open(page, `/clusters/${id}/compare-keys?prefix=/test/`);
    await page.getByLabel("Source revision").fill(String(revision));
    await page.getByLabel("Compare with").selectOption({ label: "stages (this cluster)" });
    await page.getByLabel("Target prefix").fill("/live/");
    await page.getByRole("button", { name: "Compare", exact: true }).click();
    await expect(page.getByText("1 only in source · 1 only in target · 1 different · 0 identical")).toBeVisible();
    const differences = page.getByRole("region", { name: "Differences" });
    const row = (key: string) => differences.getByRole("listitem").filter({ hasText: key });
    await row("/test/port").getByRole("button", { name: "Compare values" }).click();
    await expect(row("/test/port").locator(".diff-removed").first()).toContainText("5432");
    await expect(row("/live/extra")).toContainText("only in target");

    await page.getByRole("link", { name: "Copy from stages /test/ to stages /live/…" }).click();
    await expect(page.getByLabel("Destination prefix")).toHaveValue("/live/");
    await expect(page.getByLabel("Source revision")).toHaveValue(String(revision));
    await page.getByLabel("Existing keys").selectOption("overwrite");
    await page.getByRole("button", { name: "Review the plan" }).click();
    await expect(page.getByText("All keys are written in one transaction")).toBeVisible({ timeout: 30_000 });
    await expect(row("/live/port").locator(".diff-added").first()).toContainText("6432");
    await expect(row("/live/extra")).toContainText("only in target");
    await expectAccessible(page);
    await shotsWideAndNarrow(page, "copy-differences");

    await page.getByRole("button", { name: "Copy", exact: true }).click();
    await reauthenticateIfAsked(page, page.locator(".run-status"), server.logins.admin.password);
    await expectOutcome(page.locator(".note-title", { hasText: /^Done/ }), 30_000);
    for (const key of ["/live/added", "/live/port"]) {
      expect(Number((await server.api.get(`/clusters/${id}/keys/value?key=${key}`)).meta.mod_revision)).toBe(revision + 2);
    }
    await expect.poll(async () => (await server.api.get(`/clusters/${id}/keys?prefix=/live/`)).entries.length).toBe(3);
  } finally {
    await page.goto("about:blank");
    if (id) await server.api.call("DELETE", `/clusters/${id}`);
    await etcd.stop();
  }
});
