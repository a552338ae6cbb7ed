// Patroni and PostgreSQL from Debian 12 on lab hosts, with a session that commits continuously.

import { execFileSync } from "node:child_process";
import { until } from "./console.mjs";
import { DIR, addressOf, labAsync, onHost, writeOnHost } from "./lab.mjs";

const PSQL = "psql -X -h 127.0.0.1 -U postgres -qAt -v ON_ERROR_STOP=1";
const CONFIG = "/etc/patroni/config.yml";

/** Everything but the `etcd3` section. The short `loop_wait` makes it likely that a request meets a restarting member. */
const configuration = (scope, number) => `scope: ${scope}
name: pg${number}
restapi: {listen: "0.0.0.0:8008", connect_address: "${addressOf(number)}:8008"}
bootstrap:
  dcs: {loop_wait: 2}
  initdb: [no-sync]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: ${addressOf(number)}:5432
  basebackup: {checkpoint: fast}
  data_dir: /var/lib/postgresql/${scope}
  bin_dir: /usr/lib/postgresql/15/bin
  pg_hba: [host all all all trust, host replication all all trust]
  authentication:
    superuser: {username: postgres, password: example}
    replication: {username: replicator, password: example}
`;

const launcher = (module, entry) => `#!/usr/bin/python3
import sys
sys.path.insert(0, "/opt/patroni")
from patroni.${module} import ${entry}
if __name__ == "__main__":
    ${entry}()
`;

export class Patroni {
  /** `numbers` are lab hosts. The first runs the primary. */
  constructor(scope, numbers) {
    Object.assign(this, { scope, numbers, primary: numbers[0] });
  }

  /** Installs Patroni 3.0.2, which cannot log in to a current etcd, and starts the nodes and the session. */
  async start(etcdHosts) {
    await Promise.all(this.numbers.map((number) => {
      writeOnHost(number, "/etc/postgresql-common/createcluster.d/none.conf", "create_main_cluster = false\n");
      return labAsync(["install", number, "patroni", "postgresql", "python3-etcd"]);
    }));

    for (const number of this.numbers) {
      this.configure(number, `etcd3:\n  hosts: ${etcdHosts.map((host) => `${addressOf(host)}:2379`).join(",")}\n`);
      onHost(number, "systemctl start patroni");
      await until(`pg${number} runs`, 120, () => this.isHealthy(number), 500);
    }

    this.query("create table commits ()");
    // \watch ends at the first error, and psql does not reconnect.
    writeOnHost(this.primary, "/root/writer.sql", "insert into commits default values \\watch 0.1\n");
    onHost(this.primary, `systemd-run --quiet --unit writer ${PSQL} -f /root/writer.sql`);
  }

  configure(number, etcdSection) {
    writeOnHost(number, CONFIG, configuration(this.scope, number) + etcdSection, "-o postgres -m 600");
  }

  /** Installs the release that `tools.sh patroni` fetched. It runs after the next restart. */
  installCurrentRelease(number) {
    const archive = execFileSync("sh", ["-c", 'cd "$0"/cache/patroni/lib/*/site-packages && tar -c --exclude __pycache__ patroni', DIR], { maxBuffer: 64 << 20 });
    onHost(number, "install -d /opt/patroni && tar -xC /opt/patroni", archive);
    writeOnHost(number, "/usr/local/bin/patroni", launcher("__main__", "main"), "-m 755");
    writeOnHost(number, "/usr/local/bin/patronictl", launcher("ctl", "ctl"), "-m 755");
    const dropIn = `[Service]\nExecStart=\nExecStart=/usr/local/bin/patroni ${CONFIG}\n`;
    writeOnHost(number, "/etc/systemd/system/patroni.service.d/current.conf", dropIn);
    onHost(number, "systemctl daemon-reload");
  }

  async restart(number) {
    await labAsync(["exec", number, "systemctl", "restart", "patroni"]);
    await until(`pg${number} runs again`, 60, () => this.isHealthy(number), 500);
  }

  /** Runs a command on the primary's host, in a shell in which patronictl finds its configuration. */
  shell(command) {
    return labAsync(["exec", this.primary, "env", `PATRONICTL_CONFIG_FILE=${CONFIG}`, "sh", "-c", command]);
  }

  /** Whether the node has its role. Patroni knows that only after it has read etcd. */
  isHealthy(number) {
    const role = number === this.primary ? "primary" : "replica";
    return fetch(`http://${addressOf(number)}:8008/${role}`).then((response) => response.ok, () => false);
  }

  query(sql, number = this.primary) {
    return onHost(number, PSQL, sql).trim();
  }

  /** Fails unless the first session still commits, and its commits reach every node. */
  async assertNoFailedWrite() {
    const commits = (number) => Number(this.query("select count(*) from commits", number));
    const before = commits(this.primary);
    await until("new commits on every node", 30, () => {
      const state = onHost(this.primary, "systemctl is-active writer || journalctl -u writer -o cat").trim();
      if (state !== "active") throw new Error(`the PostgreSQL session ended: ${state}`);
      return this.numbers.every((number) => commits(number) > before);
    }, 500);
  }

  /** Waits for two more cycles in which the primary renewed its leader key, which needs a working login. */
  async assertLeaderLockIsRenewed() {
    const renewals = () => Number(onHost(this.primary, "journalctl -u patroni -o cat | grep -c 'no action.*the leader with the lock'"));
    const expected = renewals() + 2;
    await until("Patroni renews its leader key", 60, () => renewals() >= expected, 1000);
  }
}
