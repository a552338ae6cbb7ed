//! Installation with real dnf from a local repository.

use super::LabEnv;
use super::cluster::LabCluster;
use serde_json::json;

const PACKAGE_STATE_SCRIPT: &str = "rpm --query --queryformat '%{EVR}\\n' etcd; dnf --quiet versionlock list";
const LOCKED_PACKAGE_STATE: &str = "3.5.16-1.lab\netcd-0:3.5.16-1.lab.*\n";

#[tokio::test(flavor = "multi_thread")]
async fn soak_dnf_installs_and_locks_the_requested_version_and_a_rollback_removes_it() {
    let env = LabEnv::new(1).await;
    let host = env.lab.hosts()[0].clone();
    env.lab.install(&host, &["dnf", "dnf-plugins-core", "rpm", "createrepo-c"]).await;
    let script = include_str!("../../../../end2end/lab/dnf-host.sh");
    env.lab.exec(&host, &format!("set -- {}\n{script}", env.lab.mirror())).await;
    let params = env.install_params_with(&json!({"name": "packaged", "source": {"from": "package"}}));

    let fail_start_script = "[ \"$1\" != start ] || exit 1; exec /usr/bin/systemctl \"$@\"";
    env.lab.fake_program(&host, "systemctl", fail_start_script).await;
    let operation = env.app.start_operation("install_cluster", params.clone()).await;
    let paused = env.app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!(env.lab.exec(&host, PACKAGE_STATE_SCRIPT).await, LOCKED_PACKAGE_STATE, "{}", paused["summary"]);
    env.lab.exec(&host, "rm /usr/local/bin/systemctl").await;
    env.app.roll_back(&operation).await;
    assert_eq!(env.lab.exec(&host, PACKAGE_STATE_SCRIPT).await, "package etcd is not installed\n");
    let list_leftovers =
        "ls -d /usr/bin/etcd* /etc/etcd /etc/etcd/* /var/lib/etcd /etc/systemd/system/etcd* 2>/dev/null; true";
    assert_eq!(env.lab.exec(&host, list_leftovers).await, "");

    let cluster = LabCluster::install(env, 1, params).await;
    cluster.env.assert_installed().await;
    cluster.exec(0, "dnf --assumeyes upgrade").await;
    assert_eq!(cluster.exec(0, PACKAGE_STATE_SCRIPT).await, LOCKED_PACKAGE_STATE, "the lock prevents an upgrade");
}
