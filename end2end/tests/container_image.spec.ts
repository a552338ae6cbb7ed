// The Containerfile and the manual's Podman commands, on a lab host.
import type { APIRequestContext } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { Api, BINARY, TOP } from "../lib/console.mjs";
import { MIRROR, lab } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import { open, takeSnapshot } from "./steps";

const MANUAL = readFileSync(`${TOP}docs/installation.md`, "utf8");

// The image's console has a self-signed certificate.
test.use({ ignoreHTTPSErrors: true });

/** Sends its requests with Playwright, because Node's `fetch` rejects that certificate. */
class SelfSignedApi extends Api {
  private readonly request: APIRequestContext;

  constructor(request: APIRequestContext, url: string, token: string) {
    super(url, token);
    this.request = request;
  }

  async call(method: string, path: string, data?: object) {
    // Idle connections would outlive the container.
    const headers = { authorization: `Bearer ${this.token}`, connection: "close" };
    const response = await this.request.fetch(`${this.url}/api/v1${path}`, { method, headers, data });
    const text = await response.text();
    expect(response.ok(), `${method} ${path}: ${response.status()} ${text}`).toBe(true);
    return text ? JSON.parse(text) : undefined;
  }
}

/** Returns the first code block after a heading of the manual. */
const documented = (heading: string): string => MANUAL.split(`\n### ${heading}\n`)[1].split("```sh\n")[1].split("```")[0];

/** Starts etcd under Podman on a host. Adds a base image made of the lab's root file system, and the build's input. */
function prepareHost(number: number): void {
  const script = `set -o pipefail
    end2end/lab/containers.sh podman ${number}
    end2end/lab/lab.sh install ${number} catatonit
    on() { end2end/lab/lab.sh ssh ${number} "$1"; }
    tar -C "$(cat "$LAB_DIR/hosts/${number}/base")" --exclude='./dev/*' -c . | on 'podman import --quiet - localhost/base'
    on 'cat >Containerfile' <Containerfile
    on 'install -D /dev/stdin target/release/quorate' <"$1"`;
  const asRoot = '. end2end/setup/lib.sh; as_root env LAB_DIR="$LAB_DIR" bash -ec "$1" bash "$2"';
  execFileSync("bash", ["-ec", asRoot, "bash", script, BINARY], { cwd: TOP });
}

test("the container runs without root, reports its health, and keeps its data when it is replaced @soak", async ({ page, request, wipedHosts }) => {
  test.setTimeout(600_000);
  const [host] = wipedHosts;
  // Over SSH, because `onHost` stays outside the host's cgroup namespace, in which Podman creates its scopes.
  const sh = (script: string): string => lab(["ssh", host.number, `set -e\n${script}`]).trim();
  // The lab has no bridge network, registry or internet access.
  const follow = (heading: string): string => sh(documented(heading)
    .replace("podman build ", "podman build --build-arg BASE=localhost/base --isolation chroot --network host --layers=false ")
    .replace("podman run ", `podman run --network host --env QUORATE_ETCD_DOWNLOAD_URL=${MIRROR} `)
    .replace("--publish 8443:8443", "")
    .replace("quorate.example.net", host.address));
  const expectHealthy = async () => {
    await expect(() => sh("podman healthcheck run quorate")).toPass({ timeout: 60_000 });
    expect(sh("podman inspect --type container --format '{{.State.Health.Status}}' quorate")).toBe("healthy");
  };
  const masterKey = (): string => sh("podman exec quorate cat /var/lib/quorate/master.key | sha256sum");

  prepareHost(host.number);
  follow("Build the image");
  follow("Start the container");
  await expectHealthy();
  expect(sh("ps -o uid= -p $(pgrep -xf 'quorate serve')")).toBe("10001");
  expect(sh("podman exec quorate stat -c '%U %a' /var/lib/quorate")).toBe("quorate 700");
  expect(sh("podman volume ls --quiet")).toBe("quorate");

  await expect(() => sh("podman exec quorate test -e /var/lib/quorate/setup-code")).toPass({ timeout: 10_000 });
  const link = follow("Set up the console");
  expect(link).toContain(`https://${host.address}:8443/setup#`);
  await open(page, link);
  await page.getByLabel("Name").fill("anna");
  await page.getByLabel("Password", { exact: true }).fill("nine quiet otters swim");
  await page.getByRole("button", { name: "Create the first admin" }).click();
  await expect(page).toHaveURL(/\/hosts\/add\?first=1$/);
  // An open page would report each stop of the console as a failed request.
  await page.goto("about:blank");
  expect(sh("sha256sum <quorate-master.key")).toBe(masterKey());

  // Adoption needs the image's ssh. Verifying a snapshot needs its curl, and runs a temporary etcd.
  const token = sh("podman exec quorate quorate token create --name test --role admin --destructive | tail -1");
  const api = new SelfSignedApi(request, new URL(link).origin, token);
  const [registered] = await api.addLabHosts([host.number]);
  await api.run("adopt_cluster", { name: "kept", host: registered.id, daily_backup: false });
  const snapshot = await takeSnapshot(api, (await api.healthy("kept", 1)).id);
  const expectData = async () => {
    await expectHealthy();
    expect(sh("podman exec quorate quorate user list")).toContain("anna");
    expect((await api.get(`/snapshots/${snapshot.id}`)).state).toBe("good");
    // This logs in with the stored SSH key, which only the right master key decrypts.
    expect((await api.post(`/hosts/${registered.id}/facts`)).contact.state).toBe("ok");
  };

  const firstKey = masterKey();
  follow("Upgrade the container");
  expect(sh("podman ps --all --quiet --filter name=quorate; test -s quorate-before-upgrade.db")).toBe("");
  follow("Start the container");
  await expectData();
  expect(masterKey()).toBe(firstKey);

  follow("Master key of the container");
  await expectData();
  expect(masterKey()).not.toBe(firstKey);
});
