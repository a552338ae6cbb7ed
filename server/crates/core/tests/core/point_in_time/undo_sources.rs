//! The sources of an undo: the log, also in a previous backup storage, etcd's history, and earlier backups.

use super::{apply_txn, change_range, continuous_backup_fixture, delete_prefix, keyspace_at, leased_put, restore};
use crate::keys_operations::run_to_completion;
use crate::support::snapshots::local_vault;
use crate::support::{Fixture, HOUR, actor};
use quorate_core::Actor;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::backups::continuous::ContinuousBackupSettings;
use quorate_domain::keys::Key;
use quorate_domain::operations::plan::{PlanView, Verdict};
use quorate_domain::{ProblemKind, Role};
use quorate_etcd::etcd_client::TxnOp;
use quorate_testkit::etcd::{SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until;
use serde_json::{Value, json};

fn undo_params(fixture: &Fixture, (from, to): (u64, u64), only_deleted: bool) -> Value {
    json!({
        "cluster": fixture.id, "prefix": "/app/", "from_revision": from.to_string(), "to_revision": to.to_string(),
        "only_deleted": only_deleted,
    })
}

async fn plan_undo(fixture: &Fixture, range: (u64, u64), only_deleted: bool) -> PlanView {
    fixture.plan(&Actor::cli(), "undo_changes", undo_params(fixture, range, only_deleted)).await.unwrap()
}

#[track_caller]
fn assert_mentions(plan: &PlanView, text: &str) {
    let json = serde_json::to_string(plan).unwrap();
    assert!(json.contains(text), "{text}: {json}");
}

fn earlier_backup_verdict(plan: &PlanView) -> Option<Verdict> {
    plan.checks.iter().find(|check| check.name == "earlier_backup").map(|check| check.verdict)
}

/// Plans the undo of a deletion that only an earlier backup can undo. It must not start without `choice`.
async fn plan_with_choice(fixture: &Fixture, deleted: u64, (parameter, choice): (&str, Value)) -> PlanView {
    let unchosen = plan_undo(fixture, (deleted, deleted), true).await;
    assert_eq!((earlier_backup_verdict(&unchosen), unchosen.can_start()), (Some(Verdict::Fail), false));

    let mut params = undo_params(fixture, (deleted, deleted), true);
    params[parameter] = choice;
    let plan = fixture.plan(&Actor::cli(), "undo_changes", params).await.unwrap();
    assert_eq!((earlier_backup_verdict(&plan), plan.can_start()), (Some(Verdict::Warn), true));
    plan
}

/// Lists all keys as `key=value`.
async fn all_keys(fixture: &Fixture) -> String {
    let pairs = keyspace_at(&fixture.etcd.client(0), 0).await.1;
    let lines = pairs.into_iter().map(|pair| String::from_utf8([pair.key, pair.value].join(&b'=')).unwrap());
    lines.collect::<Vec<_>>().join(" ")
}

async fn delete_keys(fixture: &Fixture, prefix: &str) -> u64 {
    apply_txn(&fixture.etcd.client(0), vec![delete_prefix(prefix)]).await;
    fixture.revision().await
}

async fn change_storage(fixture: &Fixture) {
    let vault = local_vault("other", &fixture.dir.path().join("other"));
    let vault = Some(fixture.create_vault(vault, Default::default()).await.unwrap().id);
    let settings = ContinuousBackupSettings { enabled: true, vault, ..Default::default() };
    fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();
    until(SETTLE_TIMEOUT, "the new timeline has started", async || {
        let state = fixture.store.continuous_backup(&fixture.id).await.unwrap().unwrap().state;
        !state.storage_changed && !state.ended.is_empty()
    })
    .await;
}

#[tokio::test]
async fn deleted_keys_return_from_the_log_with_their_last_values_and_other_writes_stay() {
    let fixture = continuous_backup_fixture().await;
    let from = fixture.pitr_put("/app/a", "2").await.0;
    fixture.put("/app/a2", "created").await;
    fixture.put("/app/b", "kept").await;
    fixture.put("/app/job", "finished").await;
    delete_keys(&fixture, "/app/job").await;
    let to = delete_keys(&fixture, "/app/a").await;
    fixture.pitr_wait_for_revision(to).await;
    fixture.compact(to).await;

    let plan = plan_undo(&fixture, (from, to), true).await;
    assert_mentions(&plan, "Source: the continuous backup, recorded until");
    assert_eq!(earlier_backup_verdict(&plan), None);
    assert_mentions(&plan, r"to skip (created and deleted in the range):\n/app/job");
    run_to_completion(&fixture, &plan).await;
    assert_eq!(all_keys(&fixture).await, "/app/a=2 /app/a2=created /app/b=kept");
    fixture.console.stop().await;
}

#[tokio::test]
async fn deleted_keys_return_from_etcds_history_without_any_backup() {
    let fixture = Fixture::with_data(1, 0).await;
    let client = fixture.etcd.client(0);
    for hundred in 0..3 {
        apply_txn(&client, (0..100).map(|n| TxnOp::put(format!("/app/a/{hundred}{n:02}"), "1", None)).collect()).await;
    }
    fixture.put("/app/consumed", "1").await;
    let deleted = delete_keys(&fixture, "/app/a/").await;
    delete_keys(&fixture, "/app/consumed").await;
    fixture.put("/app/a/000", "later").await;

    assert!(!plan_undo(&fixture, (deleted, deleted), false).await.can_start());
    assert_mentions(&plan_undo(&fixture, (deleted, 999), true).await, "has not reached revision 999");
    let plan = plan_undo(&fixture, (deleted, deleted), true).await;
    assert_mentions(&plan, "Source: etcd's own history");
    assert_mentions(&plan, "299 to recreate, 1 to skip (changed later), 1 to skip (not deleted)");
    run_to_completion(&fixture, &plan).await;
    assert_eq!(keyspace_at(&client, 0).await.1.len(), 300);
    assert_eq!(fixture.value("/app/a/000").await.as_deref(), Some("later"));

    fixture.compact(fixture.revision().await).await;
    assert_mentions(&plan_undo(&fixture, (deleted, deleted), true).await, "no source has the deleted keys");
    fixture.console.stop().await;
}

#[tokio::test]
async fn deleted_keys_return_from_the_last_snapshot_after_a_compaction() {
    let fixture = Fixture::with_data(1, 0).await;
    let client = fixture.etcd.client(0);
    let lease = client.grant_lease(600, SETTLE_TIMEOUT).await.unwrap();
    let keys = ["/app/a", "/app/gone", "/app/later", "/app/reviewed", "/other"];
    apply_txn(&client, keys.map(|key| TxnOp::put(key, "old", None)).into()).await;
    apply_txn(&client, vec![leased_put("/app/lock", lease)]).await;
    fixture.compact(delete_keys(&fixture, "/app/gone").await).await;
    let before = fixture.take_snapshot().await;

    fixture.put("/unrelated", "1").await;
    let deleted = delete_keys(&fixture, "/").await;
    fixture.compact(fixture.pitr_put("/app/later", "new").await.0).await;
    fixture.clock.advance(3 * HOUR);
    fixture.wait_until_healthy(1).await;
    fixture.take_snapshot().await;

    let rule = KeyRule { cluster: None, prefix: Key::raw("/other"), read: true, write: true, delete: true };
    let params = undo_params(&fixture, (deleted, deleted), true);
    let refused = fixture.plan(&actor(Role::Operator, vec![rule]), "undo_changes", params).await;
    assert_eq!(refused.unwrap_err().kind, ProblemKind::Forbidden);

    plan_with_choice(&fixture, deleted, ("snapshot", json!(before.id))).await;
    let plan = plan_with_choice(&fixture, deleted, ("accept", json!(["earlier_backup"]))).await;
    assert_mentions(&plan, &format!("Source: the snapshot {}, taken at", before.name));
    assert_mentions(&plan, "(3 hours ago)");
    assert_mentions(&plan, "2 to recreate, 1 to skip (changed later), 1 to skip (leased)");
    fixture.put("/app/reviewed", "new").await;
    run_to_completion(&fixture, &plan).await;
    assert_eq!(all_keys(&fixture).await, "/app/a=old /app/later=new /app/reviewed=new");
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_deleted_keys_return_from_a_log_that_ends_before_the_deletion() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/app/a", "2").await;
    let settings = ContinuousBackupSettings::default();
    fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();
    fixture.put("/other", "1").await;
    let deleted = delete_keys(&fixture, "/app/").await;
    fixture.compact(deleted).await;

    let plan = plan_with_choice(&fixture, deleted, ("accept", json!(["earlier_backup"]))).await;
    run_to_completion(&fixture, &plan).await;
    assert_eq!(all_keys(&fixture).await, "/app/a=2 /other=1");
    fixture.console.stop().await;
}

#[tokio::test]
async fn changes_from_before_and_across_a_change_of_storage_can_be_undone() {
    let fixture = continuous_backup_fixture().await;
    let first = fixture.pitr_put_and_wait("/app/a", "bad").await.0;
    change_storage(&fixture).await;
    let second = fixture.pitr_put_and_wait("/app/b", "bad").await.0;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (3, 4)]);
    assert_eq!(fixture.pitr_status().await.superseded_timelines, []);

    let (permit, both) = (fixture.permit().await, change_range(first, second));
    assert_eq!(fixture.console.backups.change_summary(&permit, &both).await.unwrap().puts.0, 2);
    assert_mentions(&plan_undo(&fixture, (first, second), false).await, "1 to overwrite, 1 to delete");

    fixture.compact(second).await;
    run_to_completion(&fixture, &plan_undo(&fixture, (first, first), false).await).await;
    assert_eq!(all_keys(&fixture).await, "/app/a=1 /app/b=bad");
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_restore_by_hand_before_a_change_of_storage_supersedes_the_timeline() {
    let mut fixture = continuous_backup_fixture().await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    let revision = fixture.pitr_put_and_wait("/app/a", "old history").await.0;
    let settings = ContinuousBackupSettings::default();
    fixture.console.backups.set_continuous_backup(&fixture.permit().await, settings).await.unwrap();
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    fixture.put("/app/a", "new history").await;
    fixture.wait_until_healthy(1).await;

    change_storage(&fixture).await;
    fixture.pitr_put_and_wait("/app/b", "1").await;
    let status = fixture.pitr_status().await;
    assert_eq!(status.windows[0].to_revision.0, revision);
    assert_eq!(status.superseded_timelines, [status.windows[0].timeline.clone()]);
    fixture.console.stop().await;
}
