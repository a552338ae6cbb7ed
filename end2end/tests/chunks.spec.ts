// The browser half comes in parts: the first pages need none, others bring theirs, and a part that does not come is no dead page.
import { expect, test } from "./fixtures";
import { expectSameDocument, hydrated, logIn, markDocument, open } from "./steps";
import type { Page } from "@playwright/test";

const PART = /\/pkg\/\w+\.[0-9a-f]{16}\.wasm$/;

/** The parts that a page asks for from now on. */
function partsOf(page: Page) {
  const asked: string[] = [];
  page.on("request", (request) => PART.test(request.url()) && asked.push(request.url()));
  return asked;
}

test("login and clusters need no part; the others' heads ask for theirs", async ({ page, console: server }) => {
  const asked = partsOf(page);
  await open(page, "/login");
  await logIn(page, server.logins.admin);
  await open(page, "/");
  expect(asked).toEqual([]);
  for (const path of ["/hosts", "/clusters/install", "/backups", "/audit", "/settings/users", "/operations"]) {
    const html = await (await page.request.get(path)).text();
    const early = [...html.matchAll(/<link[^>]*rel="preload"[^>]*>/g)].map(([link]) => /href="([^"]*)"/.exec(link)?.[1] ?? "").filter((to) => PART.test(to));
    expect(early.length, path).toBeGreaterThan(0);
    for (const part of early) {
      const answer = await page.request.get(part);
      expect(answer.headers()["content-type"]).toBe("application/wasm");
      expect(answer.headers()["cache-control"]).toContain("immutable");
    }
    asked.length = 0;
    await open(page, path);
    expect(new Set(asked.map((url) => new URL(url).pathname)), path).toEqual(new Set(early));
    // Asked for by the head and used by the page: one request each.
    expect(asked.length, path).toBe(early.length);
  }
});

test("a page whose part comes slowly says so and comes without a load", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/");
  await markDocument(page);
  let come = () => {};
  const held = new Promise<void>((resolve) => (come = resolve));
  await page.route(PART, async (route) => {
    await held;
    await route.continue();
  });
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Hosts" }).click();
  const main = page.locator("#main");
  await expect(main).toHaveAttribute("aria-busy", "true");
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  come();
  await expect(page.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();
  await expect(main).not.toHaveAttribute("aria-busy");
  await expect(main).toBeFocused();
  await expect(page).toHaveTitle("Hosts · Quorate");
  await expect(page).toHaveURL("/hosts");
  await expectSameDocument(page);
});

test("somebody who goes elsewhere while a part comes stays there", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/hosts");
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Clusters" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  await markDocument(page);
  let come = () => {};
  const held = new Promise<void>((resolve) => (come = resolve));
  const asked = page.waitForRequest(PART);
  await page.route(PART, async (route) => {
    await held;
    await route.continue();
  });
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Operations" }).click();
  await asked;
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Hosts" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();
  const came = page.waitForResponse(PART);
  come();
  await came;
  await expect(page.locator("#main")).not.toHaveAttribute("aria-busy");
  await expect(page.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();
  await expect(page).toHaveURL("/hosts");
  await expectSameDocument(page);
});

test("a tab of an older console loads the page that it was asked for whole", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(/^answer: 404 .*\/pkg\/\w+\.[0-9a-f]{16}\.wasm$/, /^console: .*(status of 404|WebAssembly).*\/pkg\//);
  await logIn(page, server.logins.admin);
  await open(page, "/");
  await markDocument(page);
  // What its parts were called is no longer there, until everything is loaded anew.
  let old = true;
  page.on("request", (request) => {
    if (request.isNavigationRequest()) old = false;
  });
  await page.route(PART, (route) => (old ? route.fulfill({ status: 404, contentType: "text/html", body: "Not found" }) : route.continue()));
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Hosts" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();
  await hydrated(page);
  expect(old).toBe(false);
  await expect(page).toHaveURL("/hosts");
  // It is a live page, and the way back is a page, too.
  await markDocument(page);
  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Settings" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Settings" })).toBeVisible();
  await expectSameDocument(page);
  await page.goBack();
  await expect(page.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();
  await page.goBack();
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
});
