// The disks, page cache and scripts of lab hosts. A call does not block, so that a client can write meanwhile.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { TOP } from "../../lib/console.mjs";
import { DIR, labAsync, onHost } from "../../lib/lab.mjs";

export const DATABASE = "/var/lib/etcd/member/snap/db";

/** @type {(hosts: number[], script: string) => Promise<string[]>} */
export const onHosts = (hosts, script) => Promise.all(hosts.map((host) => labAsync(["exec", host, "sh", "-ec", script])));

/**
 * @param {number[]} hosts
 * @param {number} mibPerSecond 0 removes the limit.
 */
export async function throttle(hosts, mibPerSecond) {
  for (const host of hosts) await labAsync(["throttle", host, mibPerSecond * 1024]);
}

/**
 * Makes etcd's unit drop the database from the page cache. The kernel keeps the pages that a running etcd has mapped.
 * @param {number[]} hosts
 * @param {("ExecStartPre" | "ExecStopPost")[]} hooks
 */
export function dropCacheAt(hosts, hooks) {
  const lines = hooks.map((hook) => `${hook}=-/bin/dd if=${DATABASE} iflag=nocache count=0\\n`).join("");
  return onHosts(hosts, `mkdir -p /etc/systemd/system/etcd.service.d
    printf '[Service]\\n${lines}' >/etc/systemd/system/etcd.service.d/cold.conf
    systemctl daemon-reload`);
}

/**
 * Runs a script in end2end/lab as root, and returns its output.
 * @param {string} name
 * @param {...(string | number)} args
 */
export async function labScript(name, ...args) {
  const words = ["env", `LAB_DIR=${DIR}`, `${TOP}end2end/lab/${name}`, ...args.map(String)];
  const [program, ...rest] = process.getuid?.() === 0 ? words : ["sudo", "-n", ...words];
  const running = promisify(execFile)(program, rest);
  // ssh reads standard input.
  running.child.stdin?.end();
  return (await running).stdout;
}

/**
 * The credentials for etcd on a host of `kubeadm.sh`.
 * @param {number} host
 */
export function kubeadmEtcdTls(host) {
  const [ca, cert, key] = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"].map((name) => onHost(host, `cat /etc/kubernetes/pki/etcd/${name}`));
  return { ca, cert, key };
}

/**
 * The administrator's credentials for the API servers of `kubeadm.sh stacked`.
 * @param {number} host
 */
export function kubeadmAdminTls(host) {
  const config = onHost(host, "cat /etc/kubernetes/admin.conf");
  const [ca, cert, key] = ["certificate-authority", "client-certificate", "client-key"].map((name) => atob(config.split(`${name}-data: `)[1].split("\n")[0]));
  return { ca, cert, key };
}
