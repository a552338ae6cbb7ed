// Journey: an admin sets single sign-on up, a colleague comes in by it, does something destructive, and loses the group. The provider
// is a real one (lib/provider.mjs).
import { expect, refusal, test } from "./fixtures";
import { addUser, newPassword } from "../lib/console.mjs";
import { CLIENT, startProvider } from "../lib/provider.mjs";
import { dropSession, expectNoSidewaysScroll, fillLogin, hydrated, logIn, open, reauthenticate, shots, shotsWideAndNarrow } from "./steps";
import type { Page } from "@playwright/test";

const BUTTON = "Log in with the house account";

/** Says at the provider who one is. */
async function answer(page: Page, name: string, button = "Continue") {
  await expect(page.getByRole("heading", { name: "Provider" })).toBeVisible();
  await page.getByLabel("Who are you?").fill(name);
  await page.getByRole("button", { name: button }).click();
}

test("single sign-on is set up, tried, used, proved anew and lost with the group @smoke", async ({ page, browser, freshConsole, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "single_sign_on"), ...refusal(403, "/rpc/"), ...refusal(404, "/favicon.ico"));
  const { url, dataDir } = freshConsole;
  const password = newPassword();
  addUser(dataDir, "root", "admin", password);
  const provider = await startProvider({
    redirect: `${url}/login/oidc/callback`,
    people: { anna: { groups: ["etcd-admins"] }, root: { groups: ["etcd-admins"] } },
  });
  try {
    await page.goto(`${url}/login`);
    await hydrated(page);
    await fillLogin(page, "root", password);
    await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
    freshConsole.ageLogin("root");
    await open(page, `${url}/settings/single-sign-on`);
    const panel = page.getByRole("region", { name: "Single sign-on" });
    await expect(panel.locator(".copy-box code")).toHaveText(`${url}/login/oidc/callback`);

    // What is wrong is said at its field, by the provider's own word.
    await panel.getByLabel("Enable single sign-on").check();
    await panel.getByLabel("Issuer").fill(provider.issuer);
    await panel.getByLabel("Client ID").fill(CLIENT.id);
    await panel.getByLabel("Client secret").fill("not the secret");
    await panel.getByLabel("Roles by group").fill("etcd-admins admin");
    await panel.getByRole("button", { name: "Test connection" }).click();
    await expect(panel.getByLabel("Roles by group")).toHaveAccessibleDescription(/Line 1/);
    await panel.getByLabel("Roles by group").fill("etcd-admins = admin");
    await panel.getByRole("button", { name: "Test connection" }).click();
    await expect(panel.getByLabel("Client secret")).toHaveAccessibleDescription(/rejected the client ID or client secret/);
    await panel.getByLabel("Client secret").fill(CLIENT.secret);
    await panel.getByLabel("Button text").fill(BUTTON);
    await panel.getByRole("button", { name: "Test connection" }).click();
    await expect(panel.getByText("Client ID and secret accepted")).toBeVisible();
    await shotsWideAndNarrow(page, "single-sign-on");
    await panel.getByRole("button", { name: "Save" }).click();
    await reauthenticate(page, password);
    await expect(page.getByText("Saved. Applies from each user's next login.")).toBeVisible();

    const theirs = await (await browser.newContext({ baseURL: url })).newPage();
    await open(theirs, "/login?next=/hosts");
    await shots(theirs, "login-single-sign-on");
    await theirs.getByRole("link", { name: BUTTON }).click();
    await answer(theirs, "anna");
    await expect(theirs.getByRole("heading", { level: 1, name: "Hosts" })).toBeVisible();

    // Something destructive: the provider stands for the password, in a tab of its own, and the page goes on by itself.
    await open(theirs, "/settings");
    await expect(theirs.getByText("Your identity provider manages your password")).toBeVisible();
    const factor = theirs.getByRole("region", { name: "Two-factor authentication" });
    await factor.getByRole("button", { name: "Set up…" }).click();
    const dialog = theirs.getByRole("dialog", { name: "Confirm your identity" });
    await shotsWideAndNarrow(theirs, "you-again");
    const opened = theirs.context().waitForEvent("page");
    await dialog.getByRole("link", { name: "Reauthenticate with single sign-on" }).click();
    const tab = await opened;
    await answer(tab, "anna");
    await expect(tab.getByText("You can close this tab")).toBeVisible();
    await hydrated(tab);
    await tab.close();
    await expect(factor.getByRole("img", { name: /QR code for the key/ })).toBeVisible();

    // Nobody is taken for somebody else because of a name, and whoever refuses at the provider hears so.
    const strangers = await (await browser.newContext({ baseURL: url })).newPage();
    await open(strangers, "/login");
    await strangers.getByRole("link", { name: BUTTON }).click();
    await answer(strangers, "root");
    await expect(strangers.getByRole("alert").first()).toContainText("A user named root already exists");
    await strangers.context().close();
    const refuses = await (await browser.newContext({ baseURL: url })).newPage();
    await open(refuses, "/login");
    await refuses.getByRole("link", { name: BUTTON }).click();
    await answer(refuses, "anna", "Refuse");
    await expect(refuses.getByRole("alert").first()).toContainText("The provider denied access");
    await shotsWideAndNarrow(refuses, "login-refused-by-provider");
    await refuses.context().close();

    // The group is gone: no way in any more, and open pages end.
    provider.set({ anna: { groups: ["people"] } });
    const late = await (await browser.newContext({ baseURL: url })).newPage();
    await open(late, "/login");
    await late.getByRole("link", { name: BUTTON }).click();
    await answer(late, "anna");
    await expect(late.getByRole("alert").first()).toContainText("None of your groups has access to this console");
    await late.context().close();
    await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
    await theirs.context().close();
    await open(page, `${url}/settings/users`);
    const users = page.getByRole("table", { name: "Users", exact: true });
    await expect(users.getByRole("row", { name: /anna/ })).toContainText("admin via single sign-on");
  } finally {
    await provider.stop();
  }
});

test("the page of single sign-on works on a phone, and a viewer does not see it @phone", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/settings/single-sign-on"), /^answer: 403 /, /^console: .*status of 403/);
  await logIn(page, server.logins.admin);
  await open(page, "/settings/single-sign-on");
  await expectNoSidewaysScroll(page);
  await expect(page.getByLabel("Enable single sign-on")).not.toBeChecked();
  await dropSession(page);
  await logIn(page, server.logins.viewer);
  await open(page, "/settings");
  await expect(page.getByRole("link", { name: "Single sign-on" })).toHaveCount(0);
});
