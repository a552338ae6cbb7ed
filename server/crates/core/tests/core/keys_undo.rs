//! Undo of key edits, and edits whose result the console did not receive. No test here asserts a duration.

use crate::support::keys::{conflicting_value, put};
use crate::support::{Fixture, expect_problem};
use quorate_core::Actor;
use quorate_core::permit::{Permit, act};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{EditOutcome, KeyUndo};
use quorate_domain::{ClusterId, KeyUndoId, Problem, ProblemKind, Scope, Timestamp};
use quorate_etcd::Range;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};

#[tokio::test(flavor = "multi_thread")]
async fn undo_applies_only_while_the_key_is_unchanged() {
    let fixture = Fixture::new(1).await;
    let first = fixture.write("/a", "1").await;
    let second = fixture.put_key(&put("/a", first, "2")).await.unwrap();
    let undo = second.undo.unwrap();
    let undone = fixture.undo(&undo).await.unwrap();
    assert_eq!(fixture.bytes("/a").await, Some(b"1".to_vec()));
    let second_undo = expect_problem(fixture.undo(&undo).await);
    assert_eq!(second_undo.kind, ProblemKind::NotFound);
    // An undo can itself be undone.
    let redo = undone.undo.unwrap();
    fixture.undo(&redo).await.unwrap();
    assert_eq!(fixture.bytes("/a").await, Some(b"2".to_vec()));

    let current_revision = fixture.get("/a").await.unwrap().mod_revision.cast_unsigned();
    let deleted = fixture.delete("/a", current_revision).await.undo.unwrap();
    fixture.write("/a", "somebody else's").await;
    let conflict = fixture.undo(&deleted).await.unwrap();
    assert_eq!((conflict.outcome, conflicting_value(&conflict)), (EditOutcome::Conflict, Some("somebody else's")));
    let other_cluster_permit =
        fixture.console.auth.permit(&Actor::cli(), Scope::Cluster(ClusterId::from_random([9; 10]))).await;
    let result = fixture.console.keys.undo_edit(&other_cluster_permit.unwrap(), &deleted, false, false).await;
    assert_eq!(expect_problem(result).kind, ProblemKind::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_is_not_undone_after_another_client_wrote_and_deleted_the_key() {
    let fixture = Fixture::new(1).await;
    let permit = fixture.permit().await;
    let delete = async |key| fixture.delete(key, fixture.write(key, "outdated").await).await.undo.unwrap();
    let (undo, untouched) = (delete("/u").await, delete("/v").await);
    fixture.put("/u", "newer").await;
    let rewritten_at = fixture.revision().await;
    let client = fixture.etcd.client(0);
    client.call(CALL_TIMEOUT, async |etcd| Ok(etcd.kv_client().delete("/u", None).await?)).await.unwrap();

    assert_eq!(fixture.undo(&undo).await.unwrap().outcome, EditOutcome::Conflict);
    assert_eq!(fixture.undo(&untouched).await.unwrap().outcome, EditOutcome::Done);

    // The first deletion is compacted, but the second is still known.
    fixture.compact(rewritten_at).await;
    assert_eq!(
        fixture.console.keys.undo_edit(&permit, &undo, true, false).await.unwrap().outcome,
        EditOutcome::Conflict
    );
    assert_eq!(fixture.bytes("/u").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_deletion_is_undone_only_if_the_caller_accepts_the_unknown_history() {
    let fixture = Fixture::new(1).await;
    let undo = fixture.delete("/u", fixture.write("/u", "saved").await).await.undo.unwrap();
    // First at the deletion's own revision, and then with later revisions on both sides of the compaction.
    for _ in 0..2 {
        fixture.compact(fixture.revision().await).await;
        fixture.put("/other", "x").await;
        let problem = expect_problem(fixture.undo(&undo).await);
        assert!(problem.kind == ProblemKind::Conflict && problem.message_for("accept_unknown_history").is_some());
        assert_eq!(fixture.bytes("/u").await, None);
    }

    fixture.console.keys.undo_edit(&fixture.permit().await, &undo, true, false).await.unwrap();
    assert_eq!(fixture.value("/u").await.as_deref(), Some("saved"));
}

#[tokio::test(flavor = "multi_thread")]
async fn edit_interrupted_by_a_crash_is_resolved_by_reading_the_key() {
    let fixture = Fixture::new(1).await;
    let first = fixture.write("/a", "1").await;
    let second = fixture.put_key(&put("/a", first, "2")).await.unwrap();
    // Revision 0 marks an edit whose result was not received before the console crashed.
    let mut record = fixture.console.keys.key_undos(&fixture.permit().await).await.unwrap().remove(0);
    let mut tx = fixture.store.begin().await.unwrap();
    tx.set_key_undo_revision(&record.id, JsonU64(0)).await.unwrap();
    record.id = KeyUndoId::from_random([1; 10]);
    record.before.mod_revision = second.revision;
    record.at = Timestamp(record.at.0 - 61_000);
    tx.insert_key_undo(&fixture.id, &record, b"2").await.unwrap();
    let in_flight =
        KeyUndo { id: KeyUndoId::from_random([2; 10]), at: Timestamp(record.at.0 + 61_000), ..record.clone() };
    tx.insert_key_undo(&fixture.id, &in_flight, b"2").await.unwrap();
    tx.commit().await.unwrap();
    let unconfirmed = fixture.undo(&second.undo.unwrap()).await.unwrap();
    assert_eq!(unconfirmed.outcome, EditOutcome::Conflict);
    assert!(unconfirmed.note.contains("never confirmed"), "{}", unconfirmed.note);
    let too_early = expect_problem(fixture.undo(&in_flight.id).await);
    assert!(
        too_early.kind == ProblemKind::Conflict && too_early.detail.contains("still be in progress"),
        "{too_early:?}"
    );
    assert_eq!(expect_problem(fixture.undo(&in_flight.id).await).kind, ProblemKind::Conflict);
    let never_applied = expect_problem(fixture.undo(&record.id).await);
    assert_eq!(never_applied.kind, ProblemKind::Conflict);
    assert!(never_applied.title.contains("never applied"), "{never_applied:?}");
    assert_eq!(expect_problem(fixture.undo(&record.id).await).kind, ProblemKind::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn edit_with_a_lost_response_is_confirmed_by_reading_the_key() {
    let mut etcd = EtcdCluster::start(1).await;
    let relay = etcd.relay(0).await;
    let fixture = Fixture::with_config(etcd, |_| {}).await;
    let first = fixture.write("/a", "1").await;
    let unique_value = "what no other request says";
    let (change, permit) = (put("/a", first, unique_value), fixture.key_permit::<act::WriteKeys>("/a").await);
    relay.drop_response_to(unique_value);
    let console = fixture.console.clone();
    let save_task = tokio::spawn(async move { console.keys.put_key(&permit, &change).await });
    until(SETTLE_TIMEOUT, "etcd has applied the write", async || {
        fixture.bytes("/a").await.as_deref() == Some(unique_value.as_bytes())
    })
    .await;
    relay.cut();
    let response = save_task.await.unwrap().unwrap();
    let mod_revision = fixture.get("/a").await.unwrap().mod_revision.cast_unsigned();
    assert_eq!((response.outcome, response.revision.0), (EditOutcome::Done, mod_revision), "{response:?}");
    assert!(response.note.contains("response from etcd was lost"), "{}", response.note);
    fixture.undo(&response.undo.unwrap()).await.unwrap();
    assert_eq!(fixture.bytes("/a").await, Some(b"1".to_vec()));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_saving_during_a_leader_failure_never_reports_a_wrong_result() {
    let mut fixture = Fixture::new(3).await;
    let mut mod_revision = fixture.write("/a", "start").await;
    for round in 0..3 {
        let leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
        let value = format!("round {round}");
        let change = put("/a", mod_revision, &value);
        let permit: Permit<act::WriteKeys> = fixture.key_permit("/a").await;
        let console = fixture.console.clone();
        let save_task = tokio::spawn(async move { console.keys.put_key(&permit, &change).await });
        fixture.etcd.member_mut(leader).kill();
        let response = save_task.await.unwrap();
        let others: Vec<usize> = (0..3).filter(|i| *i != leader).collect();
        fixture.etcd.wait_for_leader_among(&others).await;
        let pair = until_some(SETTLE_TIMEOUT, "the key is read", async || {
            let reply = fixture.etcd.client(others[0]).range(&Range::single("/a"), CALL_TIMEOUT).await.ok()?;
            reply.pairs.into_iter().next()
        })
        .await;
        let current_revision = pair.mod_revision.cast_unsigned();
        match response {
            Ok(response) => {
                assert_eq!(response.outcome, EditOutcome::Done, "{response:?}");
                assert_eq!((pair.value.as_slice(), current_revision), (value.as_bytes(), response.revision.0));
            }
            // The result is unknown, or nothing was sent. The revision check must still guard the next attempt.
            Err(error) => assert_eq!(Problem::from(error).kind, ProblemKind::Unreachable),
        }
        mod_revision = current_revision;
        fixture.etcd.member_mut(leader).run();
        fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    }
}
