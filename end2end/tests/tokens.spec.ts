// Journey: a program gets a user and tokens of its own: for one cluster, with an end, revoked when it is not needed any more.
import { expect, refusal, test } from "./fixtures";
import { expectNoSidewaysScroll, logIn, open, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

/** What the API answers to a token: the status, and the title of the problem or the answer itself. */
async function told(url: string, token: string, path: string) {
  const response = await fetch(`${url}/api/v1${path}`, { headers: { authorization: `Bearer ${token}` } });
  const body = await response.json();
  return { status: response.status, title: body.title as string, body };
}

test("a service user gets a token for one cluster, and it is refused elsewhere, after its end, and once revoked @soak", async ({ page, console: server, cluster, expectedTrouble }) => {
  // Bad input is told at its field.
  expectedTrouble.push(...refusal(422, "/rpc/"), ...refusal(403, "/rpc/create_token"));
  const name = `bot-${Date.now() % 1e6}`;
  await logIn(page, server.logins.admin);
  await open(page, "/settings/users");
  const form = page.getByRole("region", { name: "Add a service account" });
  await form.getByLabel("Name").fill("no spaces here");
  await form.getByRole("button", { name: "Add" }).click();
  await expect(form.getByText("Use 2 to 40 letters")).toBeVisible();
  await form.getByLabel("Name").fill(name);
  await form.getByLabel("Role").selectOption("operator");
  await form.getByRole("button", { name: "Add" }).click();
  const bot = page.getByRole("table", { name: "Service accounts" }).getByRole("row", { name: new RegExp(name) });
  await expect(bot).toContainText("operator");
  await expect(bot).toContainText("none");
  await expect(page.getByRole("table", { name: "Users", exact: true }).getByRole("row", { name: new RegExp(name) })).toHaveCount(0);
  await shotsWideAndNarrow(page, "service-users");
  await bot.getByRole("button", { name: "Edit" }).click();
  const change = page.getByRole("dialog", { name: `Edit ${name}` });
  await expect(change.getByRole("button", { name: "Disable" })).toBeVisible();
  await expect(change.getByRole("button", { name: "Reset password" })).toHaveCount(0);
  await page.keyboard.press("Escape");

  // A token of it, for this cluster. The usual end is chosen; never warns.
  await bot.getByRole("link", { name: "none" }).click();
  const make = page.getByRole("region", { name: "Create token" });
  await make.getByLabel("Name", { exact: true }).fill(`${name}-token`);
  await make.getByLabel("Owner").selectOption({ label: `${name} (service account)` });
  await make.getByLabel("Role").selectOption("operator");
  await make.getByLabel(cluster.name, { exact: true }).check();
  await expect(make.getByLabel("Expires")).toHaveValue("90d");
  await make.getByLabel("Expires").selectOption("never");
  await expect(make.getByText("any copy of it, stays valid until it is revoked")).toBeVisible();
  await shotsWideAndNarrow(page, "make-token");
  await make.getByLabel("Expires").selectOption("date");
  await make.getByRole("button", { name: "Create token" }).click();
  await expect(make.getByText("Select the last day")).toBeVisible();
  await make.getByLabel("Valid through (UTC)").fill("2020-01-01");
  await make.getByRole("button", { name: "Create token" }).click();
  const later = make.getByText("choose a later date");
  await reauthenticateIfAsked(page, later, server.logins.admin.password);
  await expect(later).toBeVisible();
  await make.getByLabel("Expires").selectOption("30d");
  await make.getByLabel("Allow destructive operations").check();
  await make.getByRole("button", { name: "Create token" }).click();
  const shown = page.getByRole("dialog", { name: "New API token" });
  const token = await shown.locator("code").innerText();
  await shown.getByRole("button", { name: "Done" }).click();
  const row = page.getByRole("table", { name: "API tokens" }).getByRole("row", { name: new RegExp(`${name}-token`) });
  for (const words of [name, "operator, destructive", cluster.name, "in 29 d", "never used", `by ${server.logins.admin.name}`]) await expect(row).toContainText(words);

  // It works where it is for, and nowhere else.
  expect((await told(server.url, token, `/clusters/${cluster.id}`)).status).toBe(200);
  expect((await told(server.url, token, `/clusters/${cluster.id}/journals`)).status).toBe(200);
  expect(await told(server.url, token, "/clusters/c-none")).toMatchObject({ status: 403, title: expect.stringContaining("limited to specific clusters") });
  expect(await told(server.url, token, "/audit")).toMatchObject({ status: 403, title: expect.stringContaining("applies to the entire console") });
  await page.reload();
  await expect(row).toContainText("from 127.0.0.1");

  // One that ends while somebody looks.
  const users = (await server.api.get("/users")) as { id: string; name: string }[];
  const owner = users.find((user) => user.name === name)!.id;
  const at = Date.now() + 3_000;
  const short = (await server.api.post("/tokens", { name: `${name}-short`, role: "viewer", owner, expires: { at } })) as { token: string };
  expect((await told(server.url, short.token, "/clusters")).status).toBe(200);
  await expect.poll(() => told(server.url, short.token, "/clusters"), { timeout: 15_000 }).toMatchObject({ status: 401, title: expect.stringMatching(/expired on .* create a new token/) });
  await page.reload();
  await expect(page.getByRole("row", { name: new RegExp(`${name}-short`) })).toContainText("expired");
  await shotsWideAndNarrow(page, "tokens");

  // Revoked, after a question.
  await row.getByRole("button", { name: "Revoke…" }).click();
  const sure = page.getByRole("dialog", { name: `Revoke the token ${name}-token?` });
  await sure.getByRole("button", { name: "Cancel" }).click();
  expect((await told(server.url, token, "/clusters")).status).toBe(200);
  await row.getByRole("button", { name: "Revoke…" }).click();
  await sure.getByRole("button", { name: "Revoke", exact: true }).click();
  await expect(page.getByText("Token revoked")).toBeVisible();
  await expect(row).toHaveCount(0);
  expect(await told(server.url, token, "/clusters")).toMatchObject({ status: 401, title: expect.stringContaining("was revoked") });

  // Disabled, all of its tokens are dead; what happened stands in the trail.
  await server.api.call("PATCH", `/users/${owner}`, { disabled: true });
  await open(page, "/settings/users");
  await expect(bot).toContainText("disabled");
  await open(page, `/audit?action=token.use&object=${name}-token`);
  await expect(page.getByRole("row", { name: /was revoked; create a new token/ })).toHaveCount(1);
  await server.api.call("DELETE", `/users/${owner}`);
});

test("tokens can be made on a phone @phone", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await open(page, "/settings/tokens");
  const make = page.getByRole("region", { name: "Create token" });
  await expect(make.getByLabel("Owner"), "only admins make tokens of service users").toHaveCount(0);
  await make.getByLabel("Name", { exact: true }).fill("phone");
  await make.getByRole("button", { name: "Create token" }).click();
  await page.getByRole("dialog", { name: "New API token" }).getByRole("button", { name: "Done" }).click();
  await expect(page.getByRole("table", { name: "API tokens" })).toContainText("phone");
  await expectNoSidewaysScroll(page);
});
