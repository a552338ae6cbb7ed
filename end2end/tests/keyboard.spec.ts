// Journeys without a mouse: skip link, order of focus, palette, dialogs, tables.
import { expect, refusal, test } from "./fixtures";
import { expectAccessible, expectOutcome, logIn, open } from "./steps";
import type { Page } from "@playwright/test";

/** Presses Tab once for each name and expects the focus to be on it. */
async function tabsThrough(page: Page, names: RegExp[]) {
  for (const name of names) {
    await page.keyboard.press("Tab");
    await expect(page.locator(":focus")).toHaveAccessibleName(name);
  }
}

test("the login form by keyboard alone @smoke", async ({ page, console: server }) => {
  await open(page, "/login");
  await tabsThrough(page, [/^Skip to content$/, /^Name$/]);
  await page.keyboard.type(server.logins.viewer.name);
  await tabsThrough(page, [/^Password$/]);
  await page.keyboard.type(server.logins.viewer.password);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
});

test("the skip link comes first, shows itself, and leads past the rail", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/hosts");
  await page.keyboard.press("Tab");
  const skip = page.getByRole("link", { name: "Skip to content" });
  await expect(skip).toBeFocused();
  await expect(skip).toBeInViewport();
  await page.keyboard.press("Enter");
  await expect(page.locator("#main")).toBeFocused();
  await page.keyboard.press("Tab");
  await expect(page.locator("main :focus")).toHaveCount(1);
});

test("the rail is walked in the order of the eye", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/");
  await tabsThrough(page, [
    /^Skip to content$/, /^Quorate$/, /^Clusters$/, /^Alerts$/, /^Hosts$/, /^Operations/, /^Backups$/, /^Audit log$/, /^Settings$/, /^Manual$/,
    /^Go to$/, new RegExp(server.logins.admin.name),
  ]);
  // The account menu opens, closes with Esc, and gives the focus back.
  await page.keyboard.press("Enter");
  await expect(page.getByRole("menuitem", { name: "Log out" })).toBeVisible();
  await page.keyboard.press("Escape");
  await expect(page.getByRole("menu")).toHaveCount(0);
  await expect(page.getByRole("button", { name: server.logins.admin.name })).toBeFocused();
});

test("Ctrl-K goes anywhere that the user may go", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await page.keyboard.press("Control+k");
  const palette = page.getByRole("dialog", { name: "Go to" });
  const input = palette.getByRole("combobox", { name: "Go to" });
  await expect(input).toBeFocused();
  await expectAccessible(page);
  await page.keyboard.type("install");
  await expect(palette.getByRole("option")).toHaveCount(0);
  await input.fill("");
  await page.keyboard.type("o");
  await page.keyboard.press("ArrowDown");
  const second = palette.getByRole("option").nth(1);
  await expect(second).toHaveAttribute("aria-selected", "true");
  await input.fill("api tok");
  await expect(palette.getByRole("option")).toHaveCount(1);
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/\/settings\/tokens$/);
  await expect(palette).toBeHidden();
  // A new page takes the focus to its content.
  await expect(page.locator("#main")).toBeFocused();

  const goTo = page.getByRole("button", { name: "Go to" });
  await goTo.focus();
  await page.keyboard.press("Enter");
  await expect(input).toBeFocused();
  await page.keyboard.press("Escape");
  await expect(palette).toBeHidden();
  await expect(goTo).toBeFocused();
});

test("the palette begins what may be begun on a cluster", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.admin);
  const palette = page.getByRole("dialog", { name: "Go to" });
  const options = async (typed: string) => {
    await page.keyboard.press("Control+k");
    await palette.getByRole("combobox", { name: "Go to" }).fill(typed);
  };
  await options(`${cluster.name} rolling`);
  await expect(palette.getByRole("option")).toHaveText([new RegExp(`${cluster.name}: rolling restart.*Action`)]);
  await page.keyboard.press("Enter");
  const restart = new RegExp(`/clusters/${cluster.id}/change/rolling_restart/all$`);
  await expect(page).toHaveURL(restart);

  // Also from a page that differs by its path alone: what was planned there does not stay under the new one.
  await open(page, `/clusters/${cluster.id}/change/uninstall_cluster/all`);
  await expect(page.getByRole("heading", { level: 1, name: "Uninstall a cluster" })).toBeVisible();
  await options(`${cluster.name} rolling`);
  await expect(palette.getByRole("option")).toHaveCount(1);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1, name: "Restart members" })).toBeVisible();
  await expect(page).toHaveURL(restart);
});

/** Presses Tab until the focus is on what has this name. */
async function tabTo(page: Page, name: RegExp) {
  const focused = () => page.evaluate(() => document.activeElement?.getAttribute("aria-label") ?? document.activeElement?.textContent ?? "");
  for (let presses = 0; presses < 100; presses += 1) {
    await page.keyboard.press("Tab");
    if (name.test((await focused()).trim())) return;
  }
  throw new Error(`Tab never came to ${name}`);
}

test("an operation is found, reviewed, run and left without a mouse, and nothing moves for whoever wants that", async ({ page, console: server, cluster, expectedTrouble }) => {
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  await page.emulateMedia({ reducedMotion: "reduce" });
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await page.keyboard.press("Control+k");
  await expect(page.getByRole("dialog", { name: "Go to" }).getByRole("combobox")).toBeFocused();
  const moving = () => document.getAnimations().filter((animation) => Number(animation.effect?.getComputedTiming().duration) > 1).length;
  expect(await page.evaluate(moving)).toBe(0);
  await page.keyboard.type(`${cluster.name}: rolling`);
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/\/change\/rolling_restart\/all$/);
  await expect(page.getByRole("heading", { name: "Way back" })).toBeVisible({ timeout: 60_000 });
  await tabTo(page, /^Restart$/);
  await page.keyboard.press("Enter");
  const password = page.getByRole("dialog", { name: "Confirm your password" }).getByLabel("Password", { exact: true });
  await password.focus();
  await page.keyboard.type(server.logins.admin.password);
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/\/operations\/op-/);
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  expect(await page.evaluate(moving)).toBe(0);
  await tabTo(page, /^View cluster$/);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1, name: cluster.name })).toBeVisible();
});

test("a question mark shows all shortcuts, a slash goes to the filter, and neither takes a key from who types", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/settings/users");
  const sheet = page.getByRole("dialog", { name: "Keyboard shortcuts" });
  await page.keyboard.press("?");
  await expect(sheet.getByText("Ctrl K")).toBeVisible();
  await expectAccessible(page);
  await page.keyboard.press("Escape");
  await expect(sheet).toBeHidden();
  await page.keyboard.press("/");
  const filter = page.getByRole("searchbox", { name: "Filter users", exact: true });
  await expect(filter).toBeFocused();
  await page.keyboard.type("a?/b");
  await expect(filter).toHaveValue("a?/b");
  await expect(sheet).toBeHidden();
});

test("a table is sorted by keyboard and says how", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/settings/users");
  const head = page.getByRole("table", { name: "Users", exact: true }).getByRole("columnheader", { name: "Name" });
  await head.getByRole("button").focus();
  for (const order of ["ascending", "descending", "none"]) {
    await page.keyboard.press("Enter");
    await expect(head).toHaveAttribute("aria-sort", order);
  }
});
