// A real kube-apiserver and kube-controller-manager on loopback, without nodes. `make soak` installs the programs.

import { spawn } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { text } from "node:stream/consumers";
import { anyPort, until } from "./console.mjs";
import { run } from "./etcd.mjs";

/**
 * Writes the files that the programs read, with the token of a cluster admin.
 * @param {string} dir
 * @param {string} url
 * @param {string} token
 */
function writeConfiguration(dir, url, token) {
  run("openssl", [
    "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1",
    "-keyout", `${dir}/key`, "-out", `${dir}/crt`,
  ]);
  writeFileSync(`${dir}/users`, `${token},admin,admin,system:masters\n`);
  writeFileSync(`${dir}/encryption`, JSON.stringify({
    apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration",
    resources: [{ resources: ["secrets"], providers: [{ aescbc: { keys: [{ name: "key1", secret: randomBytes(32).toString("base64") }] } }] }],
  }));
  writeFileSync(`${dir}/kubeconfig`, JSON.stringify({
    apiVersion: "v1", kind: "Config", "current-context": "test",
    clusters: [{ name: "test", cluster: { server: url, "certificate-authority": "crt" } }],
    users: [{ name: "admin", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
  }));
}

/**
 * Starts an API server that stores its objects in `etcd`. `call` returns the status and body of a request as a cluster admin.
 * @param {string} etcd
 * @param {{ encryptSecrets?: boolean }} options
 */
export async function startApiServer(etcd, { encryptSecrets = false } = {}) {
  const [dir, port, token] = [mkdtempSync(`${tmpdir()}/quorate-kubernetes-`), await anyPort(), randomUUID()];
  const url = `https://127.0.0.1:${port}`;
  writeConfiguration(dir, url, token);

  const ca = readFileSync(`${dir}/crt`);
  /** @type {(method: string, path: string, body?: object) => Promise<{ status: number, body: string }>} */
  const call = (method, path, body) => new Promise((resolve, reject) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": `application/${method === "PATCH" ? "merge-patch+json" : "json"}` };
    const read = (response) => text(response).then((body) => resolve({ status: response.statusCode, body }), reject);
    request(`${url}${path}`, { method, ca, headers }, read).once("error", reject).end(JSON.stringify(body));
  });

  /** @type {{ child: import("node:child_process").ChildProcess, ended: Promise<unknown> }[]} */
  const running = [];
  const stop = async () => {
    for (const { child } of running) child.kill("SIGKILL");
    await Promise.all(running.map(({ ended }) => ended));
    rmSync(dir, { recursive: true, force: true });
  };

  /**
   * Starts a program, and waits until `readyPath` exists.
   * @param {string} program
   * @param {string} readyPath
   * @param {string[]} flags
   */
  async function start(program, readyPath, flags) {
    const child = spawn(program, flags, { cwd: dir, stdio: "ignore" });
    let failure;
    const ended = new Promise((resolve) => child.once("error", resolve).once("exit", resolve)).then((why) => (failure = `${program} ended: ${why}`));
    running.push({ child, ended });

    try {
      await until(program, 120, () => {
        if (failure) throw new Error(failure);
        return call("GET", readyPath).then(({ status }) => status === 200, () => false);
      });
    } catch (error) {
      await stop();
      throw error;
    }
    return child;
  }

  const child = await start("kube-apiserver", "/readyz", [
    `--etcd-servers=${etcd}`, `--secure-port=${port}`, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
    "--endpoint-reconciler-type=none", "--tls-cert-file=crt", "--tls-private-key-file=key", "--token-auth-file=users",
    "--service-account-key-file=crt", "--service-account-signing-key-file=key", "--service-account-issuer=test",
    "--service-cluster-ip-range=10.96.0.0/24", "--authorization-mode=RBAC",
    // A compaction would free the history of a slow test.
    "--etcd-compaction-interval=0",
    ...(encryptSecrets ? ["--encryption-provider-config=encryption"] : []),
  ]);
  const startControllerManager = () => start("kube-controller-manager", "/api/v1/namespaces/default/serviceaccounts/default", [
    "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", "--root-ca-file=crt", "--service-account-private-key-file=key",
    // It would otherwise create a directory below /usr/libexec.
    "--flex-volume-plugin-dir=plugins",
  ]);
  return { call, stop, child, startControllerManager };
}
