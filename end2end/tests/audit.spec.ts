// Journey: what was done, refused and got wrong is in the audit trail; it is filtered, saved as a file, and shown to be whole or not.
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { addUser, cli, newPassword } from "../lib/console.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectNoSidewaysScroll, fillLogin, hydrated, logIn, open, shots } from "./steps";

test("logins, refusals and changes appear, and can be filtered @phone", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(401, "/rpc/login"));
  const { name } = server.logins.operator;
  await open(page, "/login");
  await fillLogin(page, name, "not the password");
  await expect(page.getByRole("alert").first()).not.toBeEmpty();
  await server.apis.viewer.get("/users").catch(() => undefined);
  const added = await server.api.post("/hosts", { hosts: [{ target: "root@127.0.0.7:1", name: `audited-${Date.now() % 1e6}` }] });
  const [host] = Array.isArray(added) ? added : added.hosts;
  await server.api.call("DELETE", `/hosts/${host.id}`);

  await logIn(page, server.logins.operator);
  await page.getByRole("link", { name: "Audit log" }).click();
  await expect(page.getByRole("heading", { level: 1, name: "Audit log" })).toBeVisible();
  const trail = page.getByRole("table", { name: "Audit log" });
  await expect(trail.getByRole("row", { name: new RegExp(`${name}.*session\\.login.*failed`) }).first()).toBeVisible();
  await expect(trail.getByRole("row", { name: new RegExp(`${name}.*session\\.login.*ok`) }).first()).toBeVisible();
  await expect(trail.getByRole("row", { name: new RegExp(`${server.logins.viewer.name}.*denied`) }).first()).toBeVisible();
  await expect(trail.getByRole("row", { name: new RegExp(`host\\.add.*${host.name}.*ok`) })).toHaveCount(1);
  await expectNoSidewaysScroll(page);
  await shots(page, "audit", [trail.locator("time"), page.locator(".copy-box")]);

  // By keyboard: Enter in a field asks, and the URL keeps it.
  await page.getByLabel("Object", { exact: true }).fill(host.name);
  await page.getByLabel("Action", { exact: true }).fill("host.forget");
  await page.getByLabel("Action", { exact: true }).press("Enter");
  await expect(page).toHaveURL(new RegExp(`/audit\\?action=host\\.forget&object=${host.name}$`));
  await expect(trail.getByRole("row")).toHaveCount(2);
  await page.reload();
  await hydrated(page);
  await expect(page.getByLabel("Object", { exact: true })).toHaveValue(host.name);
  await expect(trail.getByRole("row")).toHaveCount(2);

  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Export CSV" }).click()]);
  const lines = readFileSync(await download.path(), "utf8").trim().split("\r\n");
  expect(lines[0]).toBe('"seq","at","actor","source","action","object","outcome","detail","hash"');
  expect(lines.length).toBe(2);
  expect(lines[1]).toContain(`,"host.forget","${host.name}","ok",`);

  await page.getByLabel("Text").fill("nothing has this");
  await page.getByRole("button", { name: "Filter", exact: true }).click();
  await expect(page.getByText("No matching events", { exact: true })).toBeVisible();
  await page.goBack();
  await expect(trail.getByRole("row")).toHaveCount(2);
  await expect(page.getByLabel("Text")).toHaveValue("");
});

test("a row that was changed behind the console's back is named @soak", async ({ page, freshConsole }) => {
  const login = { name: "anna", password: newPassword() };
  addUser(freshConsole.dataDir, login.name, "admin", login.password);
  // Each leaves a row.
  const token = (n: number) => cli(["token", "create", "--name", `row-${n}`, "--role", "viewer", "--data-dir", freshConsole.dataDir]);
  for (let n = 0; n < 110; n++) token(n);
  await page.goto(`${freshConsole.url}/login`);
  await hydrated(page);
  await fillLogin(page, login.name, login.password);
  await expect(page.getByRole("heading", { level: 1, name: "Clusters" })).toBeVisible();
  await hydrated(page);
  await page.getByRole("link", { name: "Audit log" }).click();
  const trail = page.getByRole("table", { name: "Audit log" });
  await expect(trail.getByRole("row")).toHaveCount(101);
  await page.getByRole("link", { name: "Older" }).click();
  await expect(page).toHaveURL(/\/audit\?before=\d+$/);
  await expect(page.getByRole("link", { name: "Older" })).toHaveCount(0);
  await page.getByRole("link", { name: "Newest" }).click();
  await expect(page).toHaveURL(/\/audit$/);

  const panel = page.getByRole("region", { name: "Audit log integrity" });
  const head = (await panel.locator(".copy-box code").innerText()).trim();
  expect(head).toMatch(/^v1:\d+:[0-9a-f]{64}$/);
  await panel.getByLabel(/Saved head/).fill(head);
  await panel.getByRole("button", { name: "Verify" }).click();
  await expect(panel.getByRole("status")).toContainText(/The audit log is intact: \d+ entries verified/);

  sql(freshConsole.dataDir, "DROP TRIGGER audit_is_append_only_update; UPDATE audit SET actor = 'nobody' WHERE seq = 5;");
  await panel.getByRole("button", { name: "Verify" }).click();
  await expect(panel.getByRole("status")).toContainText("Hash mismatch at entry 5:");
  expect(() => cli(["audit", "verify", "--data-dir", freshConsole.dataDir])).toThrow();
});

/** Runs SQL on the console's file, as root could. */
function sql(dataDir: string, statements: string) {
  const program = "import sqlite3, sys; c = sqlite3.connect(sys.argv[1], timeout=10); c.executescript(sys.argv[2]); c.commit()";
  const done = spawnSync("python3", ["-c", program, `${dataDir}/quorate.db`, statements], { encoding: "utf8" });
  expect(done.status, done.stderr).toBe(0);
}
