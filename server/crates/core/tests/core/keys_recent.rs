//! Search for recently changed keys in a cluster whose keys were never browsed. The test advances the clock, so that
//! each queried time is hours away from any other event.

use crate::support::{Fixture, HOUR};
use quorate_core::act;
use quorate_core::clock::Clock;
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{IndexPhase, KeySearch};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use tokio_util::sync::CancellationToken;

#[tokio::test(flavor = "multi_thread")]
async fn recent_changes_are_found_from_recorded_revision_samples() {
    let fixture = Fixture::new(1).await;
    let Fixture { etcd, console, store, clock, id, .. } = &fixture;
    let started_at = clock.now();
    let view = fixture.permit::<act::ViewClusters>().await;
    // Members are polled more often while there is a subscriber.
    let global_view = fixture.global_permit::<act::ViewClusters>().await;
    let _subscription = console.clusters.subscribe(&global_view, CancellationToken::new()).unwrap();
    // Writes a key and waits until the console has seen the new revision.
    let write = async |key: &str| {
        fixture.put(key, "x").await;
        let revision = etcd.status(0).await.unwrap().status.revision;
        until(SETTLE_TIMEOUT, "the console has seen the revision", async || {
            let view = console.clusters.cluster(&view).await.unwrap();
            view.members.iter().any(|member| member.status.as_ref().is_some_and(|status| status.revision >= revision))
        })
        .await;
        revision
    };
    // Backdate the first revision sample.
    let first = (started_at.plus_millis(-72 * HOUR), JsonU64(1));
    fixture.commit(async |tx| tx.insert_revision_sample(id, first.0, first.1).await).await;
    let old = write("/old").await;
    console.backups.record_revision_samples().await.unwrap();
    assert_eq!(store.revision_samples(id).await.unwrap(), [first, (started_at, old)]);
    clock.advance(5 * HOUR);
    write("/new").await;

    let view_keys = fixture.permit::<act::ViewKeys>().await;
    let changed_since = async |since: Timestamp| {
        let search = KeySearch { changed_since: Some(since), ..KeySearch::default() };
        let page = console.keys.search_keys(&view_keys, &search).await.unwrap();
        (page.hits.iter().map(|hit| hit.key.to_string()).collect::<Vec<_>>().join(" "), page.note)
    };
    // Early results may come from etcd and later results come from the index. They must be the same.
    for indexed in [false, true] {
        until(SETTLE_TIMEOUT, "the index is live", async || {
            !indexed || console.keys.key_index(&view_keys).await.unwrap().phase == IndexPhase::Live
        })
        .await;
        let (recent, note) = changed_since(started_at.plus_millis(4 * HOUR)).await;
        assert_eq!(recent, "/new", "indexed: {indexed}");
        assert!(note.contains("Modification times were not recorded between"), "{note}");
        assert_eq!(changed_since(started_at.plus_millis(-HOUR)).await.0, "/new /old");
        let (keys, note) = changed_since(started_at.plus_millis(-100 * HOUR)).await;
        assert!(keys == "/new /old" && note.contains("Modification times are available since"), "{keys}: {note}");
    }
    console.stop().await;
}
