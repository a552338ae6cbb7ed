//! Retention keeps the last snapshot with a folder of keys.

use crate::support::snapshots::hourly;
use crate::support::{DAY, Fixture, HOUR, actor, expect_problem};
use quorate_core::Actor;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::keys::Key;
use quorate_domain::{ProblemKind, Role, SnapshotId};
use quorate_etcd::PutLease;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;

/// Runs the schedule, waits until retention has left only the new snapshot and `kept`, and returns the new one.
async fn next_snapshot(fixture: &Fixture, kept: &[&Snapshot]) -> Snapshot {
    fixture.clock.advance(HOUR);
    let is_done = |rows: &[Snapshot]| {
        rows.first().is_some_and(|new| new.at == fixture.console.now() && new.content.is_some())
            && rows[1..].iter().map(|row| &row.id).eq(kept.iter().map(|row| &row.id))
    };
    fixture.wait_for_snapshot_rows("retention has run", is_done).await.remove(0)
}

/// The console deletes the keys itself, so that the live comparison sees no loss.
async fn delete_folder(fixture: &Fixture, prefix: &str) {
    let (actor, params) = (Actor::cli(), serde_json::json!({"cluster": fixture.id, "prefix": prefix}));
    fixture.start(&actor, &fixture.plan(&actor, "delete_keys", params).await.unwrap(), "").await.unwrap();
    until(SETTLE_TIMEOUT, "the keys are deleted", async || {
        fixture.store.unfinished_operations().await.unwrap().is_empty()
    })
    .await;
}

async fn three_applications() -> (Fixture, Snapshot) {
    let fixture = Fixture::with_data(1, 0).await;
    for (prefix, keys) in [("/apps/billing/", 30), ("/apps/flags/", 3), ("/apps/shop/", 58)] {
        fixture.put_many(prefix, keys, PutLease::None).await;
    }
    fixture.create_schedule(hourly(fixture.vault().await.id, 1)).await.unwrap();
    let first = next_snapshot(&fixture, &[]).await;
    (fixture, first)
}

async fn reason(fixture: &Fixture, reader: &Actor, id: &SnapshotId) -> Option<String> {
    let permit = fixture.permit_as(reader, fixture.cluster_scope()).await;
    fixture.console.backups.snapshot(&permit, id).await.unwrap().hold.map(|hold| hold.reason())
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_last_snapshot_with_a_folder_is_held_until_it_is_released_or_30_days_have_passed() {
    let (fixture, _) = three_applications().await;
    let lease = fixture.etcd.client(0).grant_lease(3600, SETTLE_TIMEOUT).await.unwrap();
    fixture.put_many("/sessions/", 200, PutLease::Id(lease)).await;
    next_snapshot(&fixture, &[]).await;
    fixture.etcd.client(0).revoke_lease(lease, SETTLE_TIMEOUT).await.unwrap();
    let with_billing = next_snapshot(&fixture, &[]).await;

    delete_folder(&fixture, "/apps/billing/").await;
    let with_flags = next_snapshot(&fixture, &[&with_billing]).await;
    delete_folder(&fixture, "/apps/flags/").await;
    next_snapshot(&fixture, &[&with_flags, &with_billing]).await;
    assert_eq!(fixture.row(&with_billing.id).await.hold.unwrap().until, with_flags.at.plus_millis(30 * DAY));

    let rule = KeyRule { cluster: None, prefix: Key::raw("/apps/flags/"), read: true, write: false, delete: false };
    let reader = actor(Role::Viewer, vec![rule]);
    assert_eq!(reason(&fixture, &reader, &with_flags.id).await.unwrap(), "last copy of 3 keys in /apps/flags/");
    assert_eq!(reason(&fixture, &reader, &with_billing.id).await.unwrap(), "last copy of 30 keys");

    let backups = &fixture.console.backups;
    assert_eq!(backups.release_snapshot(&fixture.permit().await, &with_flags.id).await.unwrap().hold, None);
    let again = backups.release_snapshot(&fixture.permit().await, &with_flags.id).await;
    assert_eq!(expect_problem(again).kind, ProblemKind::Conflict);
    assert_eq!(fixture.audit_details("snapshot.release").await, ["last copy of 3 keys"]);
    for name in fixture.files().iter().filter(|name| name.ends_with(".json")) {
        assert!(!std::fs::read_to_string(fixture.vault_dir().join(name)).unwrap().contains("/apps/"), "{name}");
    }

    let fixture = fixture.restart().await;
    next_snapshot(&fixture, &[&with_billing]).await;
    fixture.clock.advance(30 * DAY);
    assert_eq!(reason(&fixture, &Actor::cli(), &with_billing.id).await, None);
    fixture.wait_for_snapshot_rows("the hold has ended", |rows| rows.len() == 1).await;
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_that_an_earlier_release_verified_is_counted_before_it_expires() {
    let (fixture, old) = three_applications().await;
    let old = fixture.wait_for_manifest_rewrite(old).await;
    // The counts are deleted with the row.
    fixture.commit(async |tx| tx.delete_snapshot(&old.id).await).await;
    fixture.commit(async |tx| tx.insert_snapshot(&old).await).await;
    assert_eq!(fixture.store.snapshot_folders(&old.id).await.unwrap(), None);

    delete_folder(&fixture, "/apps/billing/").await;
    next_snapshot(&fixture, &[&old]).await;
    fixture.wait_for_snapshot_rows("the old snapshot is held", |rows| rows[1].hold.is_some()).await;
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn smallest_hold_yields_to_a_new_snapshot() {
    let (fixture, with_billing) = three_applications().await;
    delete_folder(&fixture, "/apps/billing/").await;
    let with_flags = next_snapshot(&fixture, &[&with_billing]).await;
    delete_folder(&fixture, "/apps/flags/").await;
    let newest = next_snapshot(&fixture, &[&with_flags, &with_billing]).await;

    // A snapshot that cannot fit in any case displaces nothing.
    let size = fixture.wait_for_database_size().await;
    fixture.set_vault_size_limit(size + newest.bytes.0 / 2).await;
    fixture.clock.advance(HOUR);
    let rows = fixture.wait_for_snapshot_rows("the run fails", |rows| rows[0].state == SnapshotState::Failed).await;
    assert_eq!(rows.len(), 4);

    fixture.set_vault_size_limit(fixture.vault().await.used.0 + size - with_flags.bytes.0 / 2).await;
    let manual = fixture.take_snapshot().await;
    let good: Vec<_> = fixture.rows().await.into_iter().filter(Snapshot::is_good).map(|row| row.id).collect();
    assert_eq!(good, [manual.id, newest.id, with_billing.id]);
    fixture.console.stop().await;
}
