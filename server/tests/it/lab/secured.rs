//! A cluster that somebody else installed, with certificates, a login, and a directory of its own for the log, comes back as any other:
//! by a restore in place, and from its last host.

use super::foreign::{Foreign, Layout, PASSWORD};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_cluster_with_certificates_and_a_login_is_restored_in_place_and_rescued_from_its_last_host() {
    let foreign = Foreign::new([Layout::LogElsewhere; 3]).await;
    let nobody = foreign.etcdctl();
    let root = format!("{nobody} --user='root:{PASSWORD}'");
    let cluster = foreign.adopted().await;
    let lab = &cluster.site.lab;
    let first = &lab.hosts()[0];
    let etcdctl = async |words: &str| lab.exec(first, &format!("{root} {words}")).await;
    etcdctl("put app/1 one").await;
    etcdctl("put app/2 two").await;
    let had = etcdctl("get '' --prefix").await;
    let as_it_was = async || {
        assert_eq!(etcdctl("get '' --prefix").await, had);
        let without = lab.try_exec(first, &format!("{nobody} get app/1")).await;
        assert!(!without.status.success(), "it still wants a login");
        assert_eq!(lab.exec(first, "ls /srv/etcd/member").await, "snap\n", "its log is still elsewhere");
        let left = lab.exec(first, "ls -A /srv/etcd /srv/wal").await;
        assert!(!left.contains(".restore") && !left.contains(".rescue"), "{left}");
    };

    let snapshot = cluster.gone_through().await;
    etcdctl("del app/1").await;
    etcdctl("put app/2 later").await;
    let bump = json!({"by": "revisions", "number": "1000000"});
    let restore = json!({"cluster": cluster.id, "snapshot": snapshot, "bump": bump});
    cluster.run_and_open("restore_in_place", restore).await;
    cluster.healthy(3).await;
    as_it_was().await;

    for host in &lab.hosts()[1..] {
        lab.kill(host).await;
    }
    let rescue = json!({"cluster": cluster.id, "unfenced": &cluster.site.ids[1..], "bump": bump});
    cluster.run_and_open("rescue_cluster", rescue).await;
    cluster.healthy(1).await;
    as_it_was().await;
}
