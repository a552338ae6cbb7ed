// Runs the shell examples of the manual as written. Only the reader's own values, such as addresses, are replaced.
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { type Api, BINARY, TOP, until } from "../lib/console.mjs";
import { authorize, fingerprints, onHost } from "../lib/lab.mjs";
import { expect, test, type LabHost } from "./fixtures";

const URL_IN_MANUAL = "https://quorate.example.net:8443";

function examples(page: string): string[] {
  return [...readFileSync(`${TOP}docs/${page}`, "utf8").matchAll(/^```sh\n(.*?)^```/gms)].map(([, script]) => script);
}

function run(scripts: string[], values: Record<string, string>, token = "") {
  const home = test.info().outputPath("home");
  mkdirSync(home, { recursive: true });
  symlinkSync(BINARY, `${home}/quorate`);
  writeFileSync(`${home}/.quorate-token`, token);
  const script = Object.entries(values).reduce((text, [from, to]) => text.replaceAll(from, to), scripts.join("\n"));
  const env = { ...process.env, HOME: home, PATH: `${home}:${process.env.PATH}` };
  const { status, stdout, stderr } = spawnSync("bash", ["-exo", "pipefail", "-c", script], { cwd: home, env, encoding: "utf8", timeout: 280_000 });
  expect(status, `${stdout}\n${stderr}`).toBe(0);
}

async function expectTlsAndVerifiedSnapshot(api: InstanceType<typeof Api>, host: LabHost, members: number) {
  const { id, scheme } = await api.healthy("billing", members);
  expect(scheme).toBe("https");
  expect(onHost(host.number, "curl -sk https://localhost:2379/version || echo refused")).toContain("refused");
  await until("a verified snapshot", 60, async () =>
    (await api.list("/snapshots")).some((snapshot: { cluster: string; content?: object }) => snapshot.cluster === id && snapshot.content));
}

test("the examples of the API page install a TLS cluster with a verified snapshot @soak", async ({ console: server, wipedHosts: [host] }) => {
  authorize([host.number], (await server.api.get("/ssh-key")).public_key);
  run(examples("api.md"), {
    "--config /etc/quorate/quorate.toml": `--data-dir ${server.dataDir}`,
    [URL_IN_MANUAL]: server.url,
    "10.0.0.11": host.address,
    "SHA256:...": fingerprints(host.number)[0],
  });
  await expectTlsAndVerifiedSnapshot(server.api, host, 1);
});

test("the examples of the command line page install a TLS cluster with a verified snapshot @soak", async ({ console: server, wipedHosts }) => {
  await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  const [first, ...others] = examples("cli.md");
  const label = `curl -fsS -X PUT -H "Authorization: Bearer $QUORATE_TOKEN" -H 'Content-Type: application/json' -d '["env=prod", "site=fra"]' \\
    "$QUORATE_URL/api/v1/clusters/$(quorate ctl clusters -o json | jq -r '.[0].id')/labels"`;
  run([first, label, ...others], {
    [URL_IN_MANUAL]: server.url,
    ...Object.fromEntries(wipedHosts.map((host, index) => [`db${index + 1}`, host.name])),
    // Ansible has no SSH key for the lab, so it only reads the inventory.
    "-m ping": "--list-hosts",
  }, server.api.token);
  await expectTlsAndVerifiedSnapshot(server.api, wipedHosts[0], 3);
});
