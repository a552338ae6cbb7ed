//! Search for recently changed keys in a cluster whose keys were never browsed. The test advances the clock, so that
//! each
//! queried time is hours away from any other event.

use crate::orders;
use quorate_core::clock::{Clock, TestClock};
use quorate_core::{Actor, act};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, KeySearch};
use quorate_domain::{Scope, Timestamp};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const HOUR: i64 = 60 * 60 * 1000;

#[tokio::test(flavor = "multi_thread")]
async fn recent_changes_are_found_from_recorded_revision_marks() {
    let etcd = EtcdCluster::start(1).await;
    let clock = TestClock::default();
    let (console, store, _dir) = orders::console(&etcd, Arc::new(clock.clone())).await;
    let (started_at, id) = (clock.now(), orders::record(&etcd).id);
    let view =
        console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Cluster(id.clone())).await.expect("permit");
    // Members are polled more often while there is a subscriber.
    let global_view = console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Global).await.expect("permit");
    let _subscription = console.clusters.subscribe(&global_view, CancellationToken::new()).expect("a tab");
    // Writes a key and waits until the console has seen the new revision.
    let write = async |key: &str| {
        etcd.client(0).canary_put(key.as_bytes(), b"x", CALL_TIMEOUT).await.expect("written");
        let revision = etcd.status(0).await.expect("status").status.revision;
        until(SETTLE_TIMEOUT, "the console saw it", async || {
            let view = console.clusters.cluster(&view).await.expect("a view");
            view.members.iter().any(|member| member.status.as_ref().is_some_and(|status| status.revision >= revision))
        })
        .await;
        revision
    };
    // Backdate the first revision mark.
    let first = (started_at.plus_millis(-72 * HOUR), JsonU64(1));
    let mut tx = store.begin().await.expect("a change");
    tx.mark_revision(&id, first.0, first.1).await.expect("noted");
    tx.commit().await.expect("kept");
    let old = write("/old").await;
    console.backups.mark_revisions().await.expect("noted");
    assert_eq!(store.revision_marks(&id).await.expect("marks"), [first, (started_at, old)]);
    clock.advance(5 * HOUR);
    write("/new").await;

    let view_keys =
        console.auth.permit::<act::ViewKeys>(&Actor::cli(), Scope::Cluster(id.clone())).await.expect("permit");
    let changed_since = async |since: Timestamp| {
        let search = KeySearch { changed_since: Some(since), ..KeySearch::default() };
        let page = console.keys.search_keys(&view_keys, &search).await.expect("searched");
        (page.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>().join(" "), page.note)
    };
    // Early results may come from etcd and later results come from the index. They must be the same.
    for indexed in [false, true] {
        until(SETTLE_TIMEOUT, "the index is there", async || {
            !indexed || console.keys.key_index(&view_keys).await.expect("state").phase == IndexPhase::Live
        })
        .await;
        let (recent, note) = changed_since(started_at.plus_millis(4 * HOUR)).await;
        assert_eq!(recent, "/new", "indexed: {indexed}");
        assert!(note.contains("Modification times were not recorded between"), "the clock went on at once: {note}");
        assert_eq!(changed_since(started_at.plus_millis(-HOUR)).await.0, "/new /old");
        let (global_view, note) = changed_since(started_at.plus_millis(-100 * HOUR)).await;
        assert!(
            global_view == "/new /old" && note.contains("Modification times are available since"),
            "{global_view}: {note}"
        );
    }
    console.stop().await;
}
