// A form with only its required fields filled creates the same object as an API request with only the required input.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { Api, createToken } from "../lib/console.mjs";
import { expect, test } from "./fixtures";
import { fillLogin, live, open } from "./steps";

/** The fields in which two objects differ even if they have the same settings. */
const INDIVIDUAL = /^(id|name|at|created_at|made_by|address|contact|trust|directory|last_scan)$/;

function settings(object: object) {
  return JSON.parse(JSON.stringify(object), (field, value) => {
    if (field === "expires_at" && value) return Math.round((value - Date.now()) / 86_400_000);
    if (field === "recipient") return Boolean(value);
    return INDIVIDUAL.test(field) ? undefined : value;
  });
}

test("forms and the API have the same defaults", async ({ page, freshConsole: server }) => {
  const { name, password } = server.addAdmin();
  const api = new Api(server.url, createToken(server.dataDir, "test", "admin"));
  const directory = mkdtempSync(`${tmpdir()}/quorate-vault-`);
  await open(page, `${server.url}/login`);
  await fillLogin(page, name, password);
  await live(page);

  const press = (label: string) => page.getByRole("button", { name: label, exact: true }).click();
  const fill = (field: string, value: string) => page.locator(`[name=${field}]`).fill(value);
  const expectSame = async (list: string, suffix = "") => {
    const find = async (prefix: string) => (await api.list(list)).find((object: { name: string }) => object.name === prefix + suffix);
    await expect.poll(() => find("form")).toBeDefined();
    expect(settings(await find("api")), list).toEqual(settings(await find("form")));
  };

  await open(page, `${server.url}/settings/tokens`);
  await fill("token_name", "form");
  await press("Create token");
  await api.post("/tokens", { name: "api", role: "viewer" });
  await expectSame("/tokens");

  await open(page, `${server.url}/settings/users`);
  await fill("service_name", "form-bot");
  await press("Add");
  await api.post("/service-users", { name: "api-bot", role: "viewer" });
  await expectSame("/users", "-bot");

  await open(page, `${server.url}/settings/users`);
  await page.getByRole("region", { name: "Invite a user" }).getByLabel("Name").fill("form");
  await press("Invite");
  await api.post("/users", { name: "api", role: "viewer" });
  await expectSame("/users");

  await open(page, `${server.url}/settings/notifications`);
  await press("Add channel");
  await fill("name", "form");
  await fill("url", "http://127.0.0.1:9");
  await press("Save");
  await api.post("/notification-channels", { name: "api", kind: "webhook", url: "http://127.0.0.1:9" });
  await expectSame("/notification-channels");

  await open(page, `${server.url}/hosts/add`);
  await fill("hosts", "ops@127.0.0.2:9 form");
  await press("Add 1 host");
  await api.post("/hosts", { hosts: [{ target: "ops@127.0.0.3:9", name: "api" }] });
  await expectSame("/hosts");

  // The form also offers to choose the default storage, which is a separate request.
  await open(page, `${server.url}/backups`);
  await press("Add backup storage");
  await page.getByRole("dialog").getByLabel("Type").selectOption("local");
  await fill("vault_directory", `${directory}/form`);
  await page.getByLabel("Use as the default storage").uncheck();
  await page.getByLabel("Back up the console here").uncheck();
  await press("Test and save");
  await press("Save later");
  await api.post("/vaults", { name: "api", place: { kind: "local", directory: `${directory}/api` }, encryption: "generate" });
  await expectSame("/vaults");
  rmSync(directory, { recursive: true, force: true });
});
