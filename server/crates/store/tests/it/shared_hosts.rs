//! Hosts with members of several clusters.

use crate::support::{Fixture, cluster, cluster_id, operation};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::{HostId, Timestamp};
use quorate_store::{NewOperation, StoreError};

/// Registers the clusters `demo` and `events_cluster` on one host.
async fn register_shared_host(f: &Fixture) -> (HostId, ClusterRecord) {
    let hosts = f.hosts(["lab1"]).await;
    let mut events_cluster = ClusterRecord { created_at: Timestamp(8), ..cluster("events", &hosts) };
    let member = &mut events_cluster.members[0];
    member.data_dir = "/var/lib/etcd-events".into();
    member.peer_url = "http://10.77.0.10:2382".into();
    member.layout.unit = "etcd-events.service".into();
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&events_cluster).await.unwrap();
    tx.insert_cluster(&cluster("demo", &hosts)).await.unwrap();
    tx.commit().await.unwrap();
    let [host] = hosts;
    (host, events_cluster)
}

#[tokio::test]
async fn setting_the_members_of_one_cluster_keeps_the_task_of_another_cluster_on_a_shared_host() {
    let f = Fixture::new().await;
    let (id, events_cluster) = register_shared_host(&f).await;
    let (demo, host) = (cluster_id("demo"), f.store.host(&id).await.unwrap().unwrap());
    assert_eq!((host.cluster, host.clusters), (Some(demo.clone()), vec![demo.clone(), events_cluster.id.clone()]));

    let task = HostTask { host: id.clone(), cluster: demo.clone(), ..quorate_domain::fixtures::host_task() };
    let mut tx = f.store.begin().await.unwrap();
    tx.set_cluster_members(&demo, &[]).await.unwrap();
    tx.insert_host_task(&task).await.unwrap();
    tx.set_cluster_members(&events_cluster.id, &events_cluster.members).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.host_tasks_of_host(&id).await.unwrap().len(), 1);
    assert_eq!(f.store.clusters_on_host(&id).await.unwrap(), [events_cluster]);
}

#[tokio::test]
async fn clusters_share_a_host_lock_unless_an_operation_replaces_shared_files() {
    for (first_kind, second_kind, may_run_concurrently) in [
        ("restore_in_place", "rescue_cluster", true),
        ("rolling_restart", "upgrade_cluster", false),
        ("rotate_ca", "rolling_restart", false),
    ] {
        let f = Fixture::new().await;
        let hosts = [register_shared_host(&f).await.0];
        f.insert_operation(&NewOperation { kind: first_kind.into(), ..operation("one", "demo", &hosts) }).await;
        let mut tx = f.store.begin().await.unwrap();
        let other = NewOperation { kind: second_kind.into(), ..operation("two", "events", &hosts) };
        match tx.insert_operation(&other).await {
            Ok(()) => assert!(may_run_concurrently, "{second_kind} runs during {first_kind}"),
            Err(error) => {
                assert!(!may_run_concurrently && matches!(error, StoreError::Locked { .. }), "{second_kind}: {error:?}")
            }
        }
    }
}
