// Requests that overlap, and requests of a page whose session has ended.
import type { Page } from "@playwright/test";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { logIn, open } from "./steps";

const selectedKey = (page: Page) => page.getByRole("region", { name: "Selected key" });

test.beforeEach(async ({ page, console: server, cluster }) => {
  onHost(cluster.hosts[0].number, "etcdctl put /requests/key hello");
  await page.clock.install();
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}/keys?key=/requests/key`);
  await expect(selectedKey(page)).toContainText("hello");
});
test.afterEach(({ cluster }) => void onHost(cluster.hosts[0].number, "etcdctl del /requests/key"));

test("a page stops polling when its session ends, and can be used after a login in another tab", async ({ page, context, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/"));
  // The event stream stays open, so only the refused polls show the end.
  await context.clearCookies();
  await expect(page.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });

  const calls = await page.evaluateHandle(() => {
    const paths: string[] = [];
    const send = window.fetch;
    window.fetch = (path, options) => {
      paths.push(String(path));
      return send(path, options);
    };
    return paths;
  });
  await page.clock.runFor(30_000);
  expect((await calls.jsonValue()).filter((path) => path !== "/rpc/current_session")).toEqual([]);

  const other = await context.newPage();
  await logIn(other, server.logins.admin);
  await other.close();
  onHost(cluster.hosts[0].number, "etcdctl put /requests/key welcome");
  await selectedKey(page).getByRole("button", { name: "Refresh" }).click();
  await expect(selectedKey(page)).toContainText("welcome");
});

test("a format that is chosen during a reload is shown", async ({ page }) => {
  let release = () => {};
  const released = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/rpc/value", (route) => released.then(() => route.continue()));

  await Promise.all([page.waitForRequest("**/rpc/value"), selectedKey(page).getByRole("button", { name: "Refresh" }).click()]);
  await selectedKey(page).getByRole("button", { name: "Base64" }).click();
  release();
  await expect(selectedKey(page)).toContainText(btoa("hello"));
});
