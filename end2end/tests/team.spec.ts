// Journey: a colleague comes to be, takes a second factor, and is narrowed and widened on one cluster.
import { expect, refusal, test } from "./fixtures";
import { PASSWORD, beginEnrolment, confirmEnrolment, invite, logInWith, onClusters, redeem, secondFactor, setClusterRole, totp } from "./people";
import { expectNoSidewaysScroll, hydrated, logIn, open, reauthenticate, shots, shotsWideAndNarrow } from "./steps";

test("a colleague is invited, takes a second factor, and is narrowed and widened on one cluster @soak", async ({ page, browser, console: server, cluster, expectedTrouble }) => {
  // Each code is good once, and the next one comes after half a minute.
  test.slow();
  // Taking a factor away asks for the password first.
  expectedTrouble.push(...refusal(403, "/rpc/reset_second_factor"));
  const name = `colleague-${Date.now() % 1e6}`;
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  const theirs = await redeem(browser, server.url, await invite(page, name, "operator"));

  // The second factor: the password first, then the key, then a code of it.
  const factor = secondFactor(theirs);
  server.ageLogin(name);
  const key = await beginEnrolment(theirs);
  await expect(factor.getByRole("img", { name: /QR code for the key/ })).toBeVisible();
  await shots(theirs, "second-factor", [factor.getByRole("img"), factor.locator(".copy-box code")]);
  await factor.getByLabel("Code", { exact: true }).fill("000000");
  await factor.getByRole("button", { name: "Confirm" }).click();
  await expect(factor.getByText("The code is incorrect")).toBeVisible();
  const recovery = await confirmEnrolment(theirs, key);
  await expect(factor.getByText("10 recovery codes left")).toBeVisible();
  await shotsWideAndNarrow(theirs, "account");

  // From now on the password is half of a login; a code that was used is worth nothing.
  await theirs.getByRole("button", { name }).click();
  await theirs.getByRole("menuitem", { name: "Log out" }).click();
  await expect(theirs).toHaveURL(/\/login/);
  await logInWith(theirs, name, totp(key, -5));
  await expect(theirs.getByText("The code is incorrect")).toBeVisible();
  await shotsWideAndNarrow(theirs, "login-code");
  await theirs.goto("/hosts");
  await expect(theirs, "halfway is nowhere").toHaveURL(/\/login/);
  await logInWith(theirs, name, totp(key, 1));
  await onClusters(theirs);
  const logs = theirs.getByRole("link", { name: "Logs", exact: true });
  await open(theirs, `/clusters/${cluster.id}`);
  await expect(logs).toBeVisible();

  // Narrowed: the open page ends, and what is left is what a viewer may.
  const setRole = (role: string) => setClusterRole(page, name, cluster.name, role, () => shots(page, `roles-${role || "default"}`));
  await setRole("viewer");
  const users = page.getByRole("table", { name: "Users", exact: true });
  await expect(users.getByRole("row", { name: new RegExp(name) })).toContainText("overridden in 1 cluster");
  await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await logInWith(theirs, name, recovery[0]);
  await onClusters(theirs);
  await open(theirs, `/clusters/${cluster.id}`);
  await expect(theirs.getByRole("heading", { level: 1, name: cluster.name })).toBeVisible();
  await expect(logs).toHaveCount(0);
  const take = () => theirs.request.post(`${server.url}/rpc/take_snapshot`, { data: { cluster: cluster.id, vault: null }, headers: { origin: server.url } });
  expect((await take()).status()).toBe(403);

  // Not seen: as if there were none.
  await setRole("none");
  await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await logInWith(theirs, name, recovery[1]);
  await onClusters(theirs);
  await hydrated(theirs);
  await expect(theirs.getByText(cluster.name, { exact: true })).toHaveCount(0);
  await open(theirs, `/clusters/${cluster.id}`);
  await expect(theirs.getByRole("heading", { name: "Not found" })).toBeVisible();
  await open(theirs, `/hosts/${cluster.hosts[0].id}`);
  await expect(theirs.getByRole("heading", { level: 1, name: cluster.hosts[0].name })).toBeVisible();
  await expect(theirs.getByRole("link", { name: cluster.name, exact: true })).toHaveCount(0);
  expect((await take()).status()).toBe(404);

  // Widened again.
  await setRole("");
  await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await logInWith(theirs, name, recovery[2]);
  await onClusters(theirs);
  await open(theirs, `/clusters/${cluster.id}`);
  await expect(logs).toBeVisible();

  // An admin sees and ends the session, and takes the second factor away.
  await open(page, "/settings/users");
  const everybodys = page.getByRole("table", { name: "All sessions" });
  await expect(everybodys.getByRole("row", { name: new RegExp(name) })).toContainText("127.0.0.1");
  await shotsWideAndNarrow(page, "users");
  await users.getByRole("row", { name: new RegExp(name) }).getByRole("button", { name: "Edit" }).click();
  const change = page.getByRole("dialog", { name: `Edit ${name}` });
  await expect(change.getByRole("table", { name: "Sessions" })).toBeVisible();
  await shotsWideAndNarrow(page, "user");
  await change.getByRole("button", { name: "Reset two-factor authentication" }).click();
  await page.getByRole("dialog", { name: "Reset two-factor authentication?" }).getByRole("button", { name: "Reset", exact: true }).click();
  await reauthenticate(page, server.logins.admin.password);
  await expect(page.getByText("Two-factor authentication reset.")).toBeVisible();
  await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });

  // With a rule for keys, values elsewhere are nobody's business.
  const row = users.getByRole("row", { name: new RegExp(name) });
  await expect(row, "the list was read again").toContainText("off");
  await row.getByRole("button", { name: "Key rules…" }).click();
  const rules = page.getByRole("dialog", { name: `Key rules for ${name}` });
  await rules.getByRole("button", { name: "Add a rule" }).click();
  await rules.getByLabel("Cluster", { exact: true }).selectOption({ label: cluster.name });
  await rules.getByLabel("Prefix").fill("/theirs/");
  await rules.getByRole("button", { name: "Save rules" }).click();
  await expect(page.getByText("Rules saved")).toBeVisible();
  await logIn(theirs, { name, password: PASSWORD });
  await open(theirs, `/clusters/${cluster.id}/keys?key=/others/a`);
  await expect(theirs.getByText("In this cluster, your key rules allow you to read values only under /theirs/")).toBeVisible();

  // Another password, which opens the next login.
  await open(theirs, "/settings");
  const own = theirs.getByRole("region", { name: "Your password" });
  await own.getByLabel("Current password").fill(PASSWORD);
  await own.getByLabel("New password").fill("eight calm harbours glow");
  await own.getByRole("button", { name: "Change password" }).click();
  await expect(theirs.getByText("Password changed")).toBeVisible();
  await theirs.context().clearCookies();
  await logIn(theirs, { name, password: "eight calm harbours glow" });
  await theirs.context().close();
});

test("the account page works on a phone: sessions are listed and others ended @phone", async ({ page, browser, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/"));
  await logIn(page, server.logins.viewer);
  const other = await (await browser.newContext({ baseURL: server.url })).newPage();
  await logIn(other, server.logins.viewer);
  await open(page, "/settings");
  const sessions = page.getByRole("region", { name: "Your sessions" });
  await expect(sessions.getByText("current", { exact: true })).toHaveCount(1);
  await expectNoSidewaysScroll(page);
  await sessions.getByRole("button", { name: "End all other sessions" }).click();
  await expect(sessions.getByRole("button", { name: "End all other sessions" })).toHaveCount(0);
  await expect(other.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
  await other.context().close();
  await shots(page, "sessions");
});
