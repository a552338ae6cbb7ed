// Generates clients from the console's OpenAPI document, and runs the programs in `generated` with them.
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { TOP, createToken } from "../lib/console.mjs";
import { expect, test } from "./fixtures";
import { install } from "./generated/install";

const OUTPUT = `${TOP}target/generated`;
const DOCUMENT = `${OUTPUT}/openapi.json`;

function run(program: string, ...args: string[]) {
  const { status, stdout, stderr, error } = spawnSync(program, args, { cwd: `${TOP}end2end`, encoding: "utf8", env: { ...process.env, PYTHONPATH: OUTPUT }, timeout: 240_000 });
  expect(status, `${error ?? ""}${stdout}${stderr}`).toBe(0);
  return stdout;
}

const clients = {
  async Python(url: string, token: string) {
    run("openapi-python-client", "generate", "--path", DOCUMENT, "--config", "tests/generated/python.json", "--meta", "none",
      "--output-path", `${OUTPUT}/quorate_client`, "--overwrite", "--fail-on-warning");
    return run(`${process.env.PYTHON_TOOLS}/bin/python`, "tests/generated/install.py", url, token).trim().split(" ");
  },
  async TypeScript(url: string, token: string) {
    run("node_modules/.bin/openapi-typescript", DOCUMENT, "--output", `${OUTPUT}/schema.d.ts`);
    run("node_modules/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "preserve", "tests/generated/install.ts");
    return install(url, token);
  },
};

for (const [language, useClient] of Object.entries(clients)) {
  test(`a generated ${language} client installs a cluster and copies a snapshot @soak`, async ({ console: server, wipedHosts }) => {
    await server.api.addLabHosts(wipedHosts.map((host) => host.number));
    mkdirSync(OUTPUT, { recursive: true });
    writeFileSync(DOCUMENT, JSON.stringify(await server.api.get("/openapi.json")));

    const ids = await useClient(server.url, createToken(server.dataDir, language.toLowerCase(), "admin"));

    await server.api.healthy("generated");
    const [taken, uploaded] = await Promise.all(ids.map((id) => server.api.get(`/snapshots/${id}`)));
    expect(uploaded.id).not.toBe(taken.id);
    expect(uploaded.sha256).toMatch(/^[0-9a-f]{64}$/);
    expect(uploaded.sha256).toBe(taken.sha256);
  });
}
