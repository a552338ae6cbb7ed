//! The `orders` test cluster: real etcd processes, registered in a console without hosts.

use quorate_core::clock::Clock;
use quorate_core::{Config, Console};
use quorate_domain::ClusterId;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::etcd::version::Version;
use quorate_store::{MasterKey, Store};
use quorate_testkit::etcd::{EtcdCluster, VERSION, link_etcd_binaries};
use std::sync::Arc;
use tempfile::TempDir;

/// Returns the record that a console would store after adopting `etcd`.
pub fn record(etcd: &EtcdCluster) -> ClusterRecord {
    let member = |i: usize| ClusterMemberRecord {
        name: etcd.member(i).name().to_owned(),
        host: None,
        client_url: etcd.member(i).client_url().to_owned(),
        peer_url: etcd.member(i).peer_url().to_owned(),
        data_dir: etcd.member(i).data_dir().display().to_string(),
        layout: Default::default(),
    };
    ClusterRecord {
        id: ClusterId::from_random([7; 10]),
        version: VERSION.parse::<Version>().expect("version"),
        token: etcd.token().to_owned(),
        members: (0..etcd.len()).map(member).collect(),
        adopted: true,
        ..quorate_domain::fixtures::cluster_record()
    }
}

/// Starts a console with `etcd` registered. Dropping the returned `TempDir` deletes its data directory.
pub async fn console(etcd: &EtcdCluster, clock: Arc<dyn Clock>) -> (Console, Store, TempDir) {
    console_with(etcd, clock, |_| {}).await
}

/// Like `console`, but lets the caller change the configuration.
pub async fn console_with(
    etcd: &EtcdCluster,
    clock: Arc<dyn Clock>,
    configure: impl FnOnce(&mut Config),
) -> (Console, Store, TempDir) {
    // The directory holds Unix sockets, whose paths must be short.
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let key = MasterKey::load_or_create(dir.path(), None).expect("a key");
    let store = Store::open(dir.path(), key).await.expect("a store");
    let mut tx = store.begin().await.expect("a change");
    tx.insert_cluster(&record(etcd)).await.expect("the cluster");
    tx.commit().await.expect("commit");
    link_etcd_binaries(dir.path(), VERSION);
    let mut config = Config::new(dir.path().to_owned());
    // Tests must not download releases from the internet.
    config.etcd_download_url = "http://127.0.0.1:1".into();
    configure(&mut config);
    let console = Console::new(store.clone(), clock, config);
    console.start().await.expect("up");
    (console, store, dir)
}
