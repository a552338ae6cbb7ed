// Steps that journeys share: logging in, pictures, what holds for every page.
import { expect, type Locator, type Page } from "@playwright/test";
import type Axe from "axe-core";
import { readFileSync } from "node:fs";
import { TOP, until } from "../lib/console.mjs";
import type { Login } from "./fixtures";

const SHOTS = "../target/playwright/shots";
const AXE = readFileSync(`${TOP}end2end/node_modules/axe-core/axe.min.js`, "utf8");
const ALL_RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
// Use of color, and contrast: the only results that the color scheme can change.
const COLOR_RULES = ["wcag141", "wcag143"];
// The dark and the narrow scans take most of a test's time. The soak part `pages` runs the smoke tests again with them.
const ALL_VARIANTS = process.env.SUITE !== "smoke" || Boolean(process.env.SHOTS);
declare const axe: typeof Axe;

/** Fails on any axe violation of the page as it is now; the page fixture asks it once more at the end of each test. */
export async function expectAccessible(page: Page, tags = ALL_RULES) {
  // After a full navigation, a heading can be visible before the rest of the document and its stylesheet have loaded.
  await page.waitForLoadState();
  // Skeletons and the loading indicator appear with an animation.
  await page.evaluate(() => Promise.all(document.getAnimations()
    .filter((animation) => animation.effect?.getComputedTiming().endTime !== Infinity)
    // A transition inside a closed <details> never ends.
    .filter((animation) => (animation.effect as KeyframeEffect).target?.checkVisibility())
    .map((animation) => animation.finished.catch(() => undefined))));
  // Loading axe costs as much as running it, so each document gets it once.
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(`${AXE};undefined`);
  const violations = await page.evaluate(async (tags) => {
    const rules = { "label-content-name-mismatch": { enabled: tags.includes("wcag21a") } };
    const found = await axe.run({ runOnly: { type: "tag", values: tags }, rules, resultTypes: ["violations"] });
    return found.violations;
  }, tags);
  const named = violations.map((v) => `${v.id}: ${v.help}\n  ${v.nodes.map((node) => `${node.target.join(" ")}: ${node.failureSummary}`).join("\n  ")}`);
  expect(named, `axe on ${page.url()}`).toEqual([]);
}

/** Waits until the wasm has taken over, so that clicks are handled in the page. */
export async function hydrated(page: Page) {
  await expect(page.locator("html[data-hydrated]")).toBeAttached();
}

/** Goes to a page and waits until it is live. */
export async function open(page: Page, path: string) {
  await page.goto(path);
  await hydrated(page);
}

/** Fills and sends the login form that is on screen. */
export async function fillLogin(page: Page, name: string, password: string) {
  await page.getByLabel("Name").fill(name);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.getByRole("button", { name: "Log in" }).click();
}

/** Logs in through the form. */
export async function logIn(page: Page, login: Pick<Login, "name" | "password">) {
  await open(page, "/login");
  await fillLogin(page, login.name, login.password);
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  await hydrated(page);
}

/** Clears the session cookie. Leaves the page first, because its background requests would fail with 401. */
export async function dropSession(page: Page) {
  await page.goto("about:blank");
  await page.context().clearCookies();
}

/** Waits until the event stream is open. */
export async function live(page: Page) {
  await expect(page.locator(".link-live")).toBeAttached();
}

/** The console's public key, from the command on the page that adds hosts. */
export async function consoleKey(page: Page): Promise<string> {
  return (await page.locator(".copy-box code:visible").innerText()).match(/ssh-ed25519 [\w+/=]+/)![0];
}

/** Opens a tab of the current cluster. */
export async function openTab(page: Page, name: string) {
  const tab = page.getByRole("navigation", { name: "Cluster", exact: true }).getByRole("link", { name, exact: true });
  await tab.click();
  await expect(tab).toHaveAttribute("aria-current", "page");
}

/** A key figure on a cluster's overview. */
export function figure(page: Page, label: string): Locator {
  return page.getByRole("list", { name: "Key figures" }).getByRole("link", { name: label });
}

/** Waits on an operation's page for `outcome`. Fails at once, with the reason on the page, if the operation pauses or ends otherwise. */
export async function expectOutcome(outcome: Locator, timeout: number) {
  const stopped = outcome.page().locator("[aria-live=polite]").locator("> .note.tone-bad, > .note:has(.note-title:text-matches('^Done'))");
  await expect(outcome.or(stopped).first()).toBeVisible({ timeout });
  expect(await outcome.isVisible(), `the operation's page says: ${await stopped.allInnerTexts()}`).toBe(true);
}

/** Marks the document; `expectSameDocument` fails when it was loaded again since. */
export async function markDocument(page: Page) {
  await page.evaluate(() => Object.assign(window, { journeyMark: true }));
}
export async function expectSameDocument(page: Page) {
  expect(await page.evaluate(() => "journeyMark" in window), "the page was not loaded again").toBe(true);
}

/** Answers the dialog that asks for the password again. */
export async function reauthenticate(page: Page, password: string) {
  const dialog = page.getByRole("dialog", { name: "Confirm your password" });
  await dialog.getByLabel("Password", { exact: true }).fill(password);
  await dialog.getByRole("button", { name: "Continue" }).click();
}

/** The same where the dialog comes only if the last proof is old: waits for it or for `next`. */
export async function reauthenticateIfAsked(page: Page, next: Locator, password: string) {
  const dialog = page.getByRole("dialog", { name: "Confirm your password" });
  await expect(dialog.or(next).filter({ visible: true })).toBeVisible();
  if (await dialog.isVisible()) await reauthenticate(page, password);
}

/** Checks the light and the dark scheme with axe. With SHOTS=1, saves target/playwright/shots/NAME-WIDTH-SCHEME.png for review. */
export async function shots(page: Page, name: string, mask: Locator[] = []) {
  await page.evaluate(() => window.scrollTo(0, 0));
  for (const colorScheme of ALL_VARIANTS ? (["light", "dark"] as const) : (["light"] as const)) {
    await page.emulateMedia({ colorScheme });
    await expectAccessible(page, colorScheme === "dark" ? COLOR_RULES : ALL_RULES);
    if (process.env.SHOTS) await page.screenshot({ path: `${SHOTS}/${name}-${page.viewportSize()!.width}-${colorScheme}.png`, fullPage: true, mask });
  }
  await page.emulateMedia({ colorScheme: null });
}

/** `shots`, and the same at a phone's width, where nothing may scroll sideways. For pages that are too dear to make twice. */
export async function shotsWideAndNarrow(page: Page, name: string) {
  await shots(page, name);
  const wide = page.viewportSize()!;
  if (wide.width <= 390 || !ALL_VARIANTS) return expectNoSidewaysScroll(page);
  await page.setViewportSize({ width: 390, height: 844 });
  await expectNoSidewaysScroll(page);
  await shots(page, name);
  await page.setViewportSize(wide);
}

/** Nothing is wider than the window (a phone does not scroll sideways). */
export async function expectNoSidewaysScroll(page: Page) {
  const [scroll, client] = await page.evaluate(() => [document.documentElement.scrollWidth, document.documentElement.clientWidth]);
  expect(scroll, `width of ${page.url()}`).toBeLessThanOrEqual(client);
}

type SnapshotApi = { post(path: string): Promise<{ id: string }>; get(path: string): Promise<{ id: string; name: string; state: string; sha256: string; problem: string; content: unknown }> };

/** Takes a snapshot of a cluster into the default vault; its row once it is good. */
export async function takeSnapshot(api: SnapshotApi, cluster: string) {
  const { id } = await api.post(`/clusters/${cluster}/snapshots`);
  return until(`a snapshot of ${cluster}`, 60, async () => {
    const now = await api.get(`/snapshots/${id}`);
    if (now.state === "failed") throw new Error(`the snapshot failed: ${now.problem}`);
    if (now.problem) throw new Error(`the snapshot was not gone through: ${now.problem}`);
    return now.state === "good" && now.content && now;
  });
}

/** Expects the exact text of the value editor that contains `textbox`. A reload replaces the editor, which detaches it. */
export async function expectEditorText(textbox: Locator, text: string) {
  await expect.poll(() => textbox.evaluate((element) => (element.getRootNode() as ShadowRoot & { host?: { value: string } }).host?.value)).toBe(text);
}
