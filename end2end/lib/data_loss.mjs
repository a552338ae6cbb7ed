// Loses a cluster's data as a reinstallation by a playbook would.

import { onHost } from "./lab.mjs";

/** The shell command that stops a member and deletes its data. */
export const stopAndDeleteData = (dataDir, walDir) => `systemctl stop etcd && rm -r ${dataDir}/member${walDir ? ` ${walDir}/*.wal` : ""}`;

/** Stops the members on the lab hosts `numbers`, deletes their data, and bootstraps them again. */
export function restartWithoutData(numbers, configFile = "/etc/etcd/etcd.conf", dataDir = "/var/lib/etcd", walDir = undefined) {
  // A new member creates its WAL beside the directory, and renames it.
  if (walDir) for (const host of numbers) onHost(host, `chown etcd $(dirname ${walDir})`);
  const bootstrap = `cp -p ${configFile} /root/etcd.kept && sed -i '/^initial-cluster-state/s/existing/new/' ${configFile}`;
  for (const host of numbers) onHost(host, `${stopAndDeleteData(dataDir, walDir)} && ${bootstrap}`);
  for (const host of numbers) onHost(host, "systemctl start --no-block etcd");
  for (const host of numbers) onHost(host, `systemctl start etcd && cp -p /root/etcd.kept ${configFile}`);
}
