//! A key's history from the log of a continuous backup.

use super::{apply_txn, continuous_backup_fixture, delete_prefix, leased_put, restore, segment_files};
use crate::support::keys::history_query;
use crate::support::snapshots::truncate;
use crate::support::{Fixture, MINUTE, actor, expect_problem};
use quorate_core::act;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ChangeOrigin, DiffQuery, EditOutcome, HistoryPage, HistoryQuery, Key, RestoreKey};
use quorate_domain::{ProblemKind, Role};
use quorate_testkit::etcd::{SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until;

fn summaries(page: &HistoryPage) -> Vec<&str> {
    page.changes.iter().map(|change| change.summary.as_str()).collect()
}

/// Records all revisions, and compacts them in etcd.
async fn record_and_compact(fixture: &Fixture) {
    let revision = fixture.pitr_put_and_wait("/other", "x").await.0;
    // The recorder confirms its timeline after it has stored the first of these revisions.
    fixture.pitr_put_and_wait("/other", "y").await;
    fixture.compact(revision).await;
}

#[tokio::test]
async fn key_history_reaches_past_compaction_with_times_and_authors() {
    let fixture = continuous_backup_fixture().await;
    let start = fixture.console.now();
    fixture.clock.advance(MINUTE);
    fixture.pitr_put_and_wait("/app/a", "2").await;
    apply_txn(&fixture.etcd.client(0), vec![delete_prefix("/app/")]).await;
    fixture.pitr_put_and_wait("/app/a", r#"{"pool_size": 20}"#).await;
    fixture.write("/app/a", r#"{"pool_size": 40}"#).await;
    apply_txn(&fixture.etcd.client(0), vec![delete_prefix("/app/")]).await;
    record_and_compact(&fixture).await;

    let page = fixture.history("/app/a", None, 10).await;
    assert_eq!(summaries(&page), ["deleted", "pool_size 20 → 40", "created", "deleted", "1 → 2", "created"]);
    let (outside, console) = (ChangeOrigin::Outside, ChangeOrigin::Console);
    let origins: Vec<_> = page.changes.iter().map(|change| change.origin).collect();
    assert_eq!(origins[..5], [outside, console, outside, outside, outside]);
    assert_eq!((page.changes[4].at, page.changes[4].at_is_upper_bound), (Some(start.plus_millis(MINUTE)), false));
    assert_eq!(page.changes[5].at, Some(start));
    assert_eq!((page.mod_revision, page.next, page.earlier_timeline.clone()), (JsonU64(0), None, None));

    let (mut paged, mut before) = (Vec::new(), None);
    for _ in &page.changes {
        let one = fixture.history("/app/a", before, 1).await;
        before = one.next.map(|next| next.0);
        paged.extend(one.changes);
    }
    assert_eq!((&paged, before), (&page.changes, None));

    // The oldest version is only in the base snapshot. The user may not read snapshots.
    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: true, delete: false };
    let (anna, keys, oldest) = (actor(Role::Operator, vec![rule]), &fixture.console.keys, &page.changes[5]);
    let (key, revision, timeline) = (oldest.key.clone(), oldest.revision, oldest.timeline.clone());
    let diff = DiffQuery { key: key.clone(), from: revision, timeline: timeline.clone(), to: None, reveal: false };
    let diff = keys.value_diff(&fixture.permit_as(&anna, fixture.key_scope("/app/a")).await, &diff).await.unwrap();
    assert_eq!(diff.lines[0].text, "1");
    let request = RestoreKey { key, revision, timeline, allow_permanent: false, expected_revision: page.mod_revision };
    let permit = fixture.permit_as::<act::WriteKeys>(&anna, fixture.key_scope("/app/a")).await;
    assert_eq!(keys.restore_key(&permit, &request).await.unwrap().outcome, EditOutcome::Done);
    assert_eq!(fixture.value("/app/a").await.as_deref(), Some("1"));
    assert_eq!(keys.restore_key(&permit, &request).await.unwrap().outcome, EditOutcome::Conflict, "an unseen version");
    assert_eq!(fixture.history("/app/a", None, 1).await.changes[0].actor.as_deref(), Some("anna"));
    assert!(fixture.audit_details("key.restore").await[0].contains("as of revision 2 in timeline tl-"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn logged_key_history_keeps_masks_and_leases_and_survives_a_damaged_segment() {
    let (fixture, secret) = (continuous_backup_fixture().await, "/registry/secrets/a");
    let client = fixture.etcd.client(0);
    fixture.pitr_put_and_wait(secret, "hidden").await;
    fixture.pitr_put_and_wait(secret, "words").await;
    let lease = client.grant_lease(600, SETTLE_TIMEOUT).await.unwrap();
    apply_txn(&client, vec![leased_put("/lock", lease)]).await;
    client.revoke_lease(lease, SETTLE_TIMEOUT).await.unwrap();
    record_and_compact(&fixture).await;

    let page = fixture.history(secret, None, 10).await;
    assert_eq!(summaries(&page), ["changed", "created"]);
    assert!(!format!("{page:?}").contains("hidden") && !format!("{page:?}").contains("words"));
    let (from, timeline) = (page.changes[1].revision, page.changes[1].timeline.clone());
    let diff = DiffQuery { key: Key::raw(secret), from, timeline, to: None, reveal: false };
    let refusal = expect_problem(fixture.console.keys.value_diff(&fixture.key_permit(secret).await, &diff).await);
    assert_eq!(refusal.kind, ProblemKind::Forbidden);

    let leased = fixture.history("/lock", None, 10).await.changes.remove(1);
    assert!(expect_problem(fixture.restore_version(&leased).await).message_for("allow_permanent").is_some());
    assert_eq!(fixture.value("/lock").await, None);

    truncate(&segment_files(&fixture.vault_dir())[0], 20);
    let page = fixture.history(secret, None, 10).await;
    assert_eq!(summaries(&page), ["changed"]);
    assert!(page.note.contains("Cannot use the log segment"), "{}", page.note);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_key_history_keeps_the_timelines_apart_if_a_restore_reuses_a_revision() {
    let mut fixture = continuous_backup_fixture().await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    let reused = fixture.write("/app/a", "old").await;
    fixture.pitr_wait_for_revision(reused).await;
    fixture.console.stop().await;
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    assert_eq!(fixture.pitr_put("/app/a", "new").await.0, reused);
    fixture.clock.advance(MINUTE);
    fixture.pitr_start_console().await;
    until(SETTLE_TIMEOUT, "a timeline starts", async || fixture.pitr_windows().await.len() == 2).await;
    record_and_compact(&fixture).await;

    let current = fixture.history("/app/a", None, 10).await;
    assert_eq!((current.changes[0].text.as_str(), &current.changes[0].actor), ("new", &None));
    let query = HistoryQuery { timeline: current.earlier_timeline, ..history_query("/app/a") };
    let earlier = fixture.history_with_query("/app/a", query).await;
    assert_eq!((summaries(&earlier), &earlier.earlier_timeline), (vec!["1 → old", "created"], &None));
    assert_eq!((earlier.changes[0].revision.0, earlier.changes[0].actor.as_deref()), (reused, Some("cli")));

    fixture.restore_version(&earlier.changes[0]).await.unwrap();
    assert_eq!(fixture.value("/app/a").await.as_deref(), Some("old"));
    fixture.console.stop().await;
}
