//! Installation with real dnf from a local repository.

use super::{PATIENCE, Site, cluster::Cluster};
use serde_json::json;

const STATE: &str = "rpm --query --queryformat '%{EVR}\\n' etcd; dnf --quiet versionlock list";

#[tokio::test(flavor = "multi_thread")]
async fn soak_dnf_installs_and_locks_the_requested_version_and_a_rollback_removes_it() {
    let site = Site::new(1).await;
    let host = site.lab.hosts()[0].clone();
    site.lab.install(&host, &["dnf", "dnf-plugins-core", "rpm", "createrepo-c"]).await;
    let script = include_str!("../../../../end2end/lab/dnf-host.sh");
    site.lab.exec(&host, &format!("set -- {}\n{script}", site.lab.mirror())).await;
    let mut params = site.install_params("packaged");
    params["source"] = json!({"from": "package"});

    let no_start = "[ \"$1\" != start ] || exit 1; exec /usr/bin/systemctl \"$@\"";
    site.lab.fake_program(&host, "systemctl", no_start).await;
    let operation = site.app.start_operation("install_cluster", params.clone()).await;
    let paused = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(paused["summary"]["state"], "stuck", "{}", paused["summary"]);
    assert_eq!(site.lab.exec(&host, STATE).await, "3.5.16-1.lab\netcd-0:3.5.16-1.lab.*\n", "{}", paused["summary"]);
    site.lab.exec(&host, "rm /usr/local/bin/systemctl").await;
    site.app.post(&format!("/operations/{operation}/undo"), json!({})).await;
    let undone = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(undone["summary"]["state"], "unwound", "{}", undone["summary"]);
    assert_eq!(site.lab.exec(&host, STATE).await, "package etcd is not installed\n");
    let left = "ls -d /usr/bin/etcd* /etc/etcd /etc/etcd/* /var/lib/etcd /etc/systemd/system/etcd* 2>/dev/null; true";
    assert_eq!(site.lab.exec(&host, left).await, "");

    let cluster = Cluster::install(site, 1, params).await;
    cluster.site.assert_installed().await;
    cluster.on_first("dnf --assumeyes upgrade").await;
    assert_eq!(cluster.on_first(STATE).await, "3.5.16-1.lab\netcd-0:3.5.16-1.lab.*\n", "the lock prevents an upgrade");
}
