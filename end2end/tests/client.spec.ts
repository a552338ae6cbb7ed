// Journey: whoever writes programs makes a token on the page, has a client made of the console's own OpenAPI document by an ordinary
// generator, and it works. The program itself is client/use.ts.
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { TOP } from "../lib/console.mjs";
import { expect, refusal, test } from "./fixtures";
import { logIn, open, reauthenticateIfAsked } from "./steps";

const end2end = `${TOP}end2end`;
const made = `${TOP}target/client`;
const tool = (name: string, ...args: string[]) => execFileSync(`${end2end}/node_modules/.bin/${name}`, args, { cwd: end2end, encoding: "utf8" });

test("a client that is generated from the OpenAPI document compiles and works", async ({ page, console: server, cluster, expectedTrouble }) => {
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/"));
  await logIn(page, server.logins.admin);
  await open(page, "/settings/tokens");
  const make = page.getByRole("region", { name: "Create token" });
  await make.getByLabel("Name", { exact: true }).fill(`client-${Date.now() % 1e6}`);
  await make.getByLabel("Role").selectOption("admin");
  await make.getByRole("button", { name: "Create token" }).click();
  const shown = page.getByRole("dialog", { name: "New API token" });
  await reauthenticateIfAsked(page, shown, server.logins.admin.password);
  const token = await shown.locator("code").innerText();
  await shown.getByRole("button", { name: "Done" }).click();

  const document = await fetch(`${server.url}/api/v1/openapi.json`);
  expect(document.status).toBe(200);
  rmSync(made, { recursive: true, force: true });
  mkdirSync(made, { recursive: true });
  writeFileSync(`${made}/openapi.json`, await document.text());
  tool("openapi-ts", "--file", "client/generate.mjs");
  // As every project that takes it in says of itself; the generator empties the folder first.
  writeFileSync(`${made}/package.json`, JSON.stringify({ type: "module" }));
  // Strictly: a field that the document lacks, or calls otherwise, is an error here and not a surprise at run time.
  expect(tool("tsc", "--project", "client")).toBe("");

  const use = await import("../client/use");
  const client = use.connect(server.url, token);
  const name = `made-by-a-client-${Date.now() % 1e6}`;
  expect(await use.hostThereAndGone(client, "root@127.0.0.9:1", name)).toEqual([name, name, name, expect.stringMatching(/^Host .+ not found$/)]);
  expect(await use.refusedPlan(client)).toMatchObject({ status: 422, title: expect.stringContaining("paint_cluster") });

  const view = await use.firstCluster(client);
  expect(view).toMatchObject({ id: cluster.id, name: cluster.name });
  expect(await use.moveLeader(client, view)).toBe("done");
  expect(await use.newestActions(client)).toEqual(expect.arrayContaining(["host.add", "host.forget", "operation.start"]));
  const stranger = use.connect(server.url, "qrt_nobody");
  await expect(use.firstCluster(stranger)).rejects.toMatchObject({ status: 401 });
});
