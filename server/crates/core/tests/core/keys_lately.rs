//! What changed lately, of a cluster whose keys nobody looked at before. Invariant: the clock is moved by hand, so that what is asked for
//! is hours away from anything else.

use crate::orders;
use quorate_core::{
    Actor, act,
    clock::{Clock, TestClock},
};
use quorate_domain::{
    Scope, Timestamp,
    keys::{IndexPhase, KeySearch},
    wide::Wide,
};
use quorate_testkit::{
    etcd::{CALL, EtcdCluster, PATIENCE},
    until::until,
};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const HOUR: i64 = 60 * 60 * 1000;

#[tokio::test(flavor = "multi_thread")]
async fn what_changed_before_anybody_looked_is_known_from_what_the_console_noted() {
    let etcd = EtcdCluster::start(1).await;
    let clock = TestClock::default();
    let (console, store, _dir) = orders::console(&etcd, Arc::new(clock.clone())).await;
    let (begun, id) = (clock.now(), orders::record(&etcd).id);
    let view =
        console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Cluster(id.clone())).await.expect("permit");
    // Members are asked more often while a tab looks.
    let all = console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Global).await.expect("permit");
    let _tab = console.clusters.subscribe(&all, CancellationToken::new()).expect("a tab");
    // Writes a key, and lets the console see how far that brought the cluster.
    let write = async |key: &str| {
        etcd.client(0).canary_put(key.as_bytes(), b"x", CALL).await.expect("written");
        let revision = etcd.status(0).await.expect("status").status.revision;
        until(PATIENCE, "the console saw it", async || {
            let view = console.clusters.cluster(&view).await.expect("a view");
            view.members.iter().any(|member| member.status.as_ref().is_some_and(|status| status.revision >= revision))
        })
        .await;
        revision
    };
    // As if it had been noted then.
    let first = (begun.plus_millis(-72 * HOUR), Wide(1));
    let mut tx = store.begin().await.expect("a change");
    tx.mark_revision(&id, first.0, first.1).await.expect("noted");
    tx.commit().await.expect("kept");
    let old = write("/old").await;
    console.backups.mark_revisions().await.expect("noted");
    assert_eq!(store.revision_marks(&id).await.expect("marks"), [first, (begun, old)]);
    clock.advance(5 * HOUR);
    write("/new").await;

    let see = console.auth.permit::<act::ViewKeys>(&Actor::cli(), Scope::Cluster(id.clone())).await.expect("permit");
    let changed = async |since: Timestamp| {
        let search = KeySearch { changed_since: Some(since), ..KeySearch::default() };
        let page = console.keys.search_keys(&see, &search).await.expect("searched");
        (page.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>().join(" "), page.note)
    };
    // The first answers may come from etcd, the later ones come from the index: they say the same.
    for indexed in [false, true] {
        until(PATIENCE, "the index is there", async || {
            !indexed || console.keys.key_index(&see).await.expect("state").phase == IndexPhase::Live
        })
        .await;
        let (lately, note) = changed(begun.plus_millis(4 * HOUR)).await;
        assert_eq!(lately, "/new", "indexed: {indexed}");
        assert!(note.contains("Modification times were not recorded between"), "the clock went on at once: {note}");
        assert_eq!(changed(begun.plus_millis(-HOUR)).await.0, "/new /old");
        let (all, note) = changed(begun.plus_millis(-100 * HOUR)).await;
        assert!(all == "/new /old" && note.contains("Modification times are available since"), "{all}: {note}");
    }
    console.stop().await;
}
