// Steps that journeys with a second person share: inviting, redeeming, codes of a second factor.
import { expect, type Browser, type Page } from "@playwright/test";
import { totp } from "../lib/totp.mjs";
import { fillLogin, hydrated, open, reauthenticate } from "./steps";

export { totp };

/** What a colleague chooses. */
export const PASSWORD = "seven slow rivers bend";

/** Logs in with the password and a code. */
export async function logInWith(page: Page, name: string, code: string) {
  await open(page, "/login");
  await fillLogin(page, name, PASSWORD);
  await expect(page.getByRole("heading", { name: "Two-factor authentication" })).toBeVisible();
  await hydrated(page);
  await page.getByLabel("Code").fill(code);
  await page.getByRole("button", { name: "Log in" }).click();
}

export const onClusters = (page: Page) => expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();

/** An admin invites somebody; the link. */
export async function invite(page: Page, name: string, role: string, password?: string) {
  await open(page, "/settings/users");
  const form = page.getByRole("region", { name: "Invite a user" });
  await form.getByLabel("Name").fill(name);
  await form.getByLabel("Role").selectOption(role);
  await form.getByRole("button", { name: "Invite" }).click();
  if (password) await reauthenticate(page, password);
  const dialog = page.getByRole("dialog", { name: "One-time link" });
  const link = await dialog.locator("code").innerText();
  await dialog.getByRole("button", { name: "Done" }).click();
  return link;
}

/** The invited one follows the link, in a browser of their own. */
export async function redeem(browser: Browser, url: string, link: string) {
  const theirs = await (await browser.newContext({ baseURL: url })).newPage();
  await theirs.goto(link);
  await hydrated(theirs);
  await theirs.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await theirs.getByRole("button", { name: "Set the password and log in" }).click();
  await onClusters(theirs);
  return theirs;
}

/** The panel of the own account that a second factor is taken in. */
export const secondFactor = (page: Page) => page.getByRole("region", { name: "Two-factor authentication" });

/** Begins to take a second factor: the password first, then its key, which is answered. */
export async function beginEnrolment(page: Page) {
  await open(page, "/settings");
  const factor = secondFactor(page);
  await factor.getByRole("button", { name: "Set up…" }).click();
  await reauthenticate(page, PASSWORD);
  return factor.locator(".copy-box code").innerText();
}

/** Ends it with a code of the key; its recovery codes. */
export async function confirmEnrolment(page: Page, key: string) {
  const factor = secondFactor(page);
  await factor.getByLabel("Code", { exact: true }).fill(totp(key));
  await factor.getByRole("button", { name: "Confirm" }).click();
  const codes = factor.getByRole("list", { name: "Recovery codes" }).getByRole("listitem");
  await expect(codes).toHaveCount(10);
  const recovery = await codes.allInnerTexts();
  await factor.getByRole("button", { name: "I have saved these codes" }).click();
  return recovery;
}

/** Takes a second factor; its recovery codes. */
export const enrol = async (page: Page) => confirmEnrolment(page, await beginEnrolment(page));

/** An admin sets the role of a user in a cluster apart, or with "" as it is in the console. `before` sees the filled dialog. */
export async function setClusterRole(page: Page, user: string, cluster: string, role: string, before?: () => Promise<void>) {
  await open(page, "/settings/users");
  await page.getByRole("row", { name: new RegExp(user) }).getByRole("button", { name: "Cluster roles…" }).click();
  const dialog = page.getByRole("dialog", { name: `Cluster roles for ${user}` });
  await dialog.getByLabel(cluster, { exact: true }).selectOption(role);
  await before?.();
  await dialog.getByRole("button", { name: "Save roles" }).click();
  await expect(page.getByText("Roles changed")).toBeVisible();
}
