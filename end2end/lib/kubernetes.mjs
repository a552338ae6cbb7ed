// A real kube-apiserver on loopback, without controllers or nodes. `make soak` installs the program.

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { text } from "node:stream/consumers";
import { anyPort, until } from "./console.mjs";
import { run } from "./etcd.mjs";

/** Starts an API server that stores its objects in `etcd`. `call` returns the status and body of a request as a cluster admin. */
export async function startApiServer(etcd) {
  const [dir, port, token] = [mkdtempSync(`${tmpdir()}/quorate-kubernetes-`), await anyPort(), randomUUID()];
  run("openssl", [
    "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1",
    "-keyout", `${dir}/key`, "-out", `${dir}/crt`,
  ]);
  writeFileSync(`${dir}/users`, `${token},admin,admin,system:masters\n`);
  const child = spawn("kube-apiserver", [
    `--etcd-servers=${etcd}`, `--secure-port=${port}`, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
    "--endpoint-reconciler-type=none", "--tls-cert-file=crt", "--tls-private-key-file=key", "--token-auth-file=users",
    "--service-account-key-file=crt", "--service-account-signing-key-file=key", "--service-account-issuer=test",
    "--service-cluster-ip-range=10.96.0.0/24", "--authorization-mode=RBAC",
    // A compaction would free the history of a slow test.
    "--etcd-compaction-interval=0",
  ], { cwd: dir, stdio: "ignore" });
  let failure;
  const ended = new Promise((resolve) => child.once("error", resolve).once("exit", resolve)).then((why) => (failure = `kube-apiserver ended: ${why}`));

  const [ca, headers] = [readFileSync(`${dir}/crt`), { authorization: `Bearer ${token}`, "content-type": "application/json" }];
  /** @type {(method: string, path: string, body?: object) => Promise<{ status: number, body: string }>} */
  const call = (method, path, body) => new Promise((resolve, reject) => {
    const read = (response) => text(response).then((body) => resolve({ status: response.statusCode, body }), reject);
    request(`https://127.0.0.1:${port}${path}`, { method, ca, headers }, read).once("error", reject).end(JSON.stringify(body));
  });
  const stop = async () => {
    child.kill("SIGKILL");
    await ended;
    rmSync(dir, { recursive: true, force: true });
  };

  try {
    await until("kube-apiserver", 120, () => {
      if (failure) throw new Error(failure);
      return call("GET", "/readyz").then(({ status }) => status === 200, () => false);
    });
  } catch (error) {
    await stop();
    throw error;
  }
  return { call, stop };
}
