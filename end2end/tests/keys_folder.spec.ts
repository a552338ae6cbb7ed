// What is done with a folder beside the list: its changes are watched, its values searched and measured, and the list stays as it is.
import type { Page } from "@playwright/test";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, test } from "./fixtures";
import { live, logIn, open, shotsWideAndNarrow } from "./steps";

const base64 = (text: string) => Buffer.from(text).toString("base64");
const tree = (page: Page) => page.getByRole("tree", { name: "Keys" });
const row = (page: Page, name: string) => tree(page).getByTitle(name, { exact: true });
const detail = (page: Page) => page.getByRole("region", { name: "Selected key" });
const menu = async (page: Page, entry: string) => {
  await page.getByRole("button", { name: "More", exact: true }).click();
  await page.getByRole("menuitem", { name: entry, exact: true }).click();
};

test("a folder and the whole cluster are watched while the list stays, and a folder is searched and measured", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let cluster: string | undefined;
  const put = async (key: string, value: string) => {
    const answer = await fetch(`${etcd.client}/v3/kv/put`, { method: "POST", body: JSON.stringify({ key: base64(key), value: base64(value) }) });
    expect(answer.ok, key).toBe(true);
    return (await answer.json()).header.revision as string;
  };
  try {
    for (const key of ["/app/a", "/app/deep/b", "/other/c"]) await put(key, "a needle in it");
    await server.api.run("adopt_cluster", { name: "watched", endpoint: etcd.client });
    ({ id: cluster } = await server.api.healthy("watched", 1));
    await logIn(page, server.logins.operator);
    await open(page, `/clusters/${cluster}/keys`);
    await live(page);
    await expect(page.locator(".keys-state").getByRole("status")).toContainText("key index up to date");
    await row(page, "/app/").click();
    await expect(row(page, "/app/deep/")).toBeVisible();

    // From here on only the visible rows are refreshed. No watch reloads a whole page of 500 keys.
    let listed = 0;
    page.on("request", (request) => { listed += Number(request.url().endsWith("/rpc/keys_page") && request.postDataJSON().query.limit === 500); });
    await detail(page).getByRole("button", { name: "Watch changes" }).click();
    const status = detail(page).getByRole("status").filter({ visible: true });
    await expect(status).toContainText("Watching");
    await put("/app/deep/b", "seen below the folder");
    await put("/other/c", "not asked for");
    await put("/app/a", "seen, too");
    const changes = detail(page).getByRole("list", { name: "Changes, newest first" }).getByRole("listitem");
    await expect(changes).toHaveCount(2);
    await shotsWideAndNarrow(page, "keys-watch");

    // A key of them is looked at, and its own changes; the others are still there afterwards.
    await changes.filter({ hasText: "below the folder" }).getByRole("button", { name: "/app/deep/b" }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("seen below the folder");
    await detail(page).getByRole("button", { name: "Watch", exact: true }).click();
    await expect(status).toContainText("Watching");
    // The status says "Watching" as soon as the stream reopens. Only a newer revision shows that the folder's watch has started again.
    const revision = await put("/other/c", "not asked for");
    await detail(page).getByRole("button", { name: "← Changes" }).click();
    await expect(changes.filter({ hasText: "seen, too" })).toBeVisible();
    await expect(status).toHaveText(`Watching; up to date at rev ${revision}`);
    await put("/app/new", "after that");
    await expect(changes.filter({ hasText: "after that" })).toBeVisible();
    await expect(row(page, "/app/deep/")).toBeVisible();

    // Paused, the list stays as it is and says what came; then that is shown.
    await detail(page).getByRole("button", { name: "Pause" }).click();
    await put("/app/new", "while nobody read");
    await expect(status).toHaveText("Paused, 1 change since pausing");
    await expect(changes.filter({ hasText: "while nobody read" })).toHaveCount(0);
    await detail(page).getByRole("button", { name: "Resume" }).click();
    await expect(changes.filter({ hasText: "while nobody read" })).toBeVisible();
    await detail(page).getByRole("button", { name: "Stop watching" }).click();
    expect(listed, "the opened folder of the key at most").toBeLessThanOrEqual(1);

    await menu(page, "Watch all keys");
    await expect(detail(page).getByRole("heading", { name: "Changes to all keys" })).toBeVisible();
    await expect(status).toContainText("Watching");
    await put("/other/c", "seen everywhere");
    await expect(changes.filter({ hasText: "seen everywhere" })).toBeVisible();
    await detail(page).getByRole("button", { name: "Stop watching" }).click();

    // Searched in the folder at hand, with a total.
    await row(page, "/other/").click();
    await page.getByRole("searchbox", { name: "Search keys" }).focus();
    await page.getByLabel("Only in /other/").check();
    await page.getByLabel("Search values").check();
    await page.getByRole("searchbox", { name: "Search keys" }).fill("everywhere");
    const results = page.locator(".keys-results");
    // An answer that was not waited for is not shown when it comes.
    let come = () => {};
    const held = new Promise<void>((resolve) => (come = resolve));
    await page.route("**/rpc/search_keys", async (route) => {
      await held;
      await route.continue();
    }, { times: 1 });
    await page.getByRole("button", { name: "Search", exact: true }).click();
    await results.getByRole("button", { name: "Stop" }).click();
    const came = page.waitForResponse("**/rpc/search_keys");
    come();
    await came;
    await expect(results.getByRole("status")).toHaveText("0 found · searched 0 keys");
    await page.getByRole("button", { name: "Search", exact: true }).click();
    await expect(results.getByRole("status")).toHaveText(/^1 found · searched 1 of 1 keys, \d+ B read$/);
    await page.keyboard.press("Escape");

    // The page was opened after all of this was written.
    await page.getByRole("searchbox", { name: "Search keys" }).click();
    await page.getByText("Filters", { exact: true }).click();
    await page.getByLabel("Only in /other/").uncheck();
    await page.getByLabel("Search values").uncheck();
    await page.getByLabel("Modified", { exact: true }).selectOption({ label: "In the last hour" });
    await expect(page.getByText(/^Modification times are tracked from /)).toBeVisible();
    await page.getByRole("button", { name: "Search", exact: true }).click();
    await expect(results.getByRole("status")).toContainText("4 found");
    await page.keyboard.press("Escape");

    await menu(page, "Scan value sizes");
    await expect(page.getByText(/^Sizes scanned/)).toBeVisible();

    // Another page and back by the plain link: the same key, among the same open folders.
    await row(page, "/app/deep/b").click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("seen below the folder");
    await page.getByRole("link", { name: "Leases", exact: true }).click();
    await expect(page.getByRole("region", { name: "Leases" })).toBeVisible();
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("seen below the folder");
    for (const name of ["/app/deep/b", "/other/c"]) await expect(row(page, name)).toBeVisible();
  } finally {
    // The page must not ask for a cluster that is gone.
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});
