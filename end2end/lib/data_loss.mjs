// Loses a cluster's data as a reinstallation by a playbook would.

import { onHost } from "./lab.mjs";

/** Stops the members on the lab hosts `numbers`, deletes their data, and bootstraps them again. */
export function restartWithoutData(numbers, configFile = "/etc/etcd/etcd.conf", dataDir = "/var/lib/etcd") {
  const bootstrap = `cp -p ${configFile} /root/etcd.kept && sed -i '/^initial-cluster-state/s/existing/new/' ${configFile}`;
  for (const host of numbers) onHost(host, `systemctl stop etcd && rm -r ${dataDir}/member && ${bootstrap}`);
  for (const host of numbers) onHost(host, "systemctl start --no-block etcd");
  for (const host of numbers) onHost(host, `systemctl start etcd && cp -p /root/etcd.kept ${configFile}`);
}
