// Journeys: logging in and out, being refused and slowed down, pages without a login.
import { expect, refusal, test } from "./fixtures";
import { Api, addUser, createToken, newPassword } from "../lib/console.mjs";
import { PASSWORD, logInWith, onClusters, totp } from "./people";
import { expectNoSidewaysScroll, fillLogin, hydrated, live, logIn, open, reauthenticate, shots, shotsWideAndNarrow } from "./steps";

test("a wrong password and an unknown user get the same answer @phone @smoke", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/login"));
  await open(page, "/login");
  const answers: string[] = [];
  for (const name of [server.logins.admin.name, "nobody-here"]) {
    const answered = page.waitForResponse("**/rpc/login");
    await fillLogin(page, name, "not the password");
    await answered;
    await expect(page.getByRole("alert")).not.toBeEmpty();
    answers.push(await page.getByRole("alert").innerText());
  }
  expect(answers[0]).toBe(answers[1]);
  await expectNoSidewaysScroll(page);
  await shots(page, "login-refused");
});

test("who guesses is slowed down and told for how long @smoke", async ({ page, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/login"), ...refusal(429, "/rpc/login"));
  await open(page, "/login");
  // A name of its own, so that nobody else's login is slowed.
  const name = `guessed-${Date.now()}`;
  // The fifth guess starts a delay of 1 s, which doubles with each further guess. A busy machine can take longer than that to guess again.
  let previous = 0;
  for (let tries = 0; ; tries += 1) {
    const started = Date.now();
    const answered = page.waitForResponse("**/rpc/login");
    await fillLogin(page, name, `wrong guess ${tries}`);
    const status = (await answered).status();
    if (tries >= 5 && status === 429) break;
    expect(status).toBe(401);
    if (tries >= 5) expect(Date.now() - previous, "a guess is checked only after the delay").toBeGreaterThanOrEqual(1000 * 2 ** (tries - 5));
    previous = started;
  }
  await expect(page.getByRole("alert")).toContainText(/Too many attempts; try again in \d+ seconds?/);
});

test("logs in, sees the clusters page, logs out @phone @smoke", async ({ page, console: server, expectedTrouble }) => {
  // The cluster list and its findings can reload between the logout and the login page.
  expectedTrouble.push(...refusal(401, "/rpc/(list_clusters|fleet_findings)"));
  await logIn(page, server.logins.admin);
  await expectNoSidewaysScroll(page);
  await page.getByRole("button", { name: server.logins.admin.name }).click();
  await page.getByRole("menuitem", { name: "Log out" }).click();
  await expect(page).toHaveURL(/\/login/);
  await page.goto("/hosts");
  await expect(page).toHaveURL(/\/login/);
});

test("a page asked for before the login is shown after it @smoke", async ({ page, console: server }) => {
  await page.goto("/operations?x=1");
  await expect(page).toHaveURL(/\/login\?next=/);
  await hydrated(page);
  await fillLogin(page, server.logins.viewer.name, server.logins.viewer.password);
  await expect(page.getByRole("heading", { level: 1, name: "Operations" })).toBeVisible();
  await expect(page).toHaveURL(/\/operations\?x=1$/);
});

test("a login, an invitation, and a second factor that the console asks of everyone @smoke", async ({ page, browser, freshConsole, expectedTrouble }) => {
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/set_login_policy"));
  const { url, dataDir } = freshConsole;
  const password = newPassword();
  addUser(dataDir, "root", "admin", password);
  const api = new Api(url, createToken(dataDir, "policy", "admin"));
  await open(page, `${url}/login`);
  await shotsWideAndNarrow(page, "login");
  await fillLogin(page, "root", password);
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  freshConsole.ageLogin("root");
  const { code } = (await api.post("/users", { name: "anna", role: "operator" })) as { code: string };

  await open(page, `${url}/settings/users`);
  const policy = page.getByRole("region", { name: "Login policy", exact: true });
  await policy.getByLabel("Require two-factor authentication for").selectOption("everyone");
  await policy.getByRole("button", { name: "Save" }).click();
  // Whoever thinks better of it leaves no password behind for the next one at this tab.
  const asked = page.getByRole("dialog", { name: "Confirm your password" });
  await asked.getByLabel("Password", { exact: true }).fill(password);
  await asked.getByRole("button", { name: "Cancel" }).click();
  await expect(asked).toBeHidden();
  await policy.getByRole("button", { name: "Save" }).click();
  await expect(asked.getByLabel("Password", { exact: true })).toHaveValue("");
  await reauthenticate(page, password);
  await expect(page.getByText("Saved. Applies from each user's next login.")).toBeVisible();
  const theirs = await (await browser.newContext({ baseURL: url })).newPage();
  await open(theirs, `/invite#${code}`);
  await shotsWideAndNarrow(theirs, "redeem-invite");
  await theirs.getByLabel("Password", { exact: true }).fill(PASSWORD);
  await theirs.getByRole("button", { name: "Set the password and log in" }).click();
  await expect(theirs.getByRole("heading", { name: "Set up two-factor authentication" })).toBeVisible();
  await shotsWideAndNarrow(theirs, "login-enrol");
  const key = await theirs.locator(".copy-box code").innerText();
  await theirs.getByLabel("Code", { exact: true }).fill(totp(key));
  await theirs.getByRole("button", { name: "Confirm" }).click();
  await theirs.getByRole("button", { name: "I have saved these codes" }).click();
  await expect(theirs.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();

  await theirs.context().clearCookies();
  await logInWith(theirs, "anna", totp(key, -5));
  await expect(theirs.getByText("The code is incorrect")).toBeVisible();
  await shotsWideAndNarrow(theirs, "login-code");
  await logInWith(theirs, "anna", totp(key, 1));
  await onClusters(theirs);
  await theirs.context().close();
});

test("a session that was ended elsewhere leaves the page readable and says so", async ({ page, context, console: server, expectedTrouble }) => {
  // The cluster list can reload before the stream reports the end of the session.
  expectedTrouble.push(...refusal(401, "/rpc/"));
  await logIn(page, server.logins.viewer);
  const other = await context.newPage();
  await open(other, "/settings");
  await other.getByRole("button", { name: server.logins.viewer.name }).click();
  await other.getByRole("menuitem", { name: "Log out" }).click();
  await expect(other).toHaveURL(/\/login/);
  await expect(page.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
});

test("a page whose user gets other rules for keys goes on being told what happens", async ({ page, console: server }) => {
  const { admin } = server.logins;
  const users: { id: string; name: string }[] = await server.api.list("/users");
  const { id } = users.find(({ name }) => name === admin.name)!;
  const rules = (rules: object[]) => server.api.call("PUT", `/users/${id}/key-rules`, rules);
  await logIn(page, admin);
  await live(page);
  try {
    // An admin may everything with any rules, so the session goes on; its stream ends, because it was opened with others.
    const other = [{ cluster: null, prefix: "/team/", read: true, write: false, delete: false }];
    await Promise.all([page.waitForRequest(/\/events/), rules(other)]);
    await live(page);
    await expect(page.getByText("Your session has ended")).toHaveCount(0);
  } finally {
    await rules([]);
  }
});
