//! Tests for task states, backoff and paused fences.

use super::*;
use crate::testing::test_console;
use quorate_domain::operations::{LogKind, OperationKind};
use quorate_domain::{ClusterId, OperationId, Timestamp};
use quorate_operations::plan::{Lane, Step};
use quorate_testkit::until::until;

fn host() -> HostSummary {
    HostSummary { ..quorate_domain::fixtures::host() }
}

fn task() -> HostTask {
    HostTask {
        id: HostTaskId::from_random([2; 10]),
        host: host().id,
        cluster: ClusterId::from_random([3; 10]),
        created_by_operation: OperationId::from_random([4; 10]),
        ..quorate_domain::fixtures::host_task()
    }
}

#[test]
fn task_state_depends_on_claims_reuse_and_earlier_attempts() {
    let operation = Some(OperationId::from_random([5; 10]));
    assert_eq!(task_state(&task(), &host(), false), TaskState::Due);
    let claimed = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(task_state(&task(), &claimed, false), TaskState::Claimed);
    let reused = HostSummary { cluster: Some(ClusterId::from_random([6; 10])), ..host() };
    assert_eq!(task_state(&task(), &reused, false), TaskState::Obsolete);
    let tried = HostTask { attempt: operation.clone(), ..task() };
    assert_eq!(task_state(&tried, &host(), false), TaskState::StoppedByUser);
    let working = HostSummary { operation, ..host() };
    assert_eq!(task_state(&tried, &working, false), TaskState::Claimed, "a removal that gets stuck is a person's");
    let fence = HostTask { fences_member: true, ..tried };
    assert_eq!(task_state(&fence, &working, false), TaskState::Fencing);
    assert_eq!(
        task_state(&HostTask { attempt: None, ..fence.clone() }, &working, false),
        TaskState::Claimed,
        "somebody else's"
    );
    assert_eq!(task_state(&fence, &host(), false), TaskState::StoppedByUser, "a person ended it");
}

#[test]
fn tasks_from_a_restored_database_wait_for_a_user() {
    assert_eq!(task_state(&task(), &host(), true), TaskState::Restored);
    let operation = Some(OperationId::from_random([5; 10]));
    let claimed = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(task_state(&task(), &claimed, true), TaskState::Claimed, "a person set about it");
    let fence = HostTask { fences_member: true, attempt: operation.clone(), ..task() };
    let working = HostSummary { operation, ..host() };
    assert_eq!(
        task_state(&fence, &working, true),
        TaskState::Claimed,
        "the fence rests since, and is not told to go on"
    );
}

#[test]
fn failing_fence_backs_off_but_is_never_abandoned() {
    let (mut delay, mut delays) = (None, Vec::new());
    for outcome in [TaskOutcome::Retried, TaskOutcome::Running].into_iter().cycle().take(14) {
        delay = next_delay(delay, outcome, true);
        delays.push(delay.expect("a pause").as_secs());
    }
    assert_eq!(delays, [3, 3, 6, 6, 12, 12, 24, 24, 48, 48, 60, 60, 60, 60]);
    assert_eq!(next_delay(Some(Duration::ZERO), TaskOutcome::Retried, true), Some(POLL_INTERVAL), "it was away before");
    assert_eq!(next_delay(None, TaskOutcome::Running, true), None);
}

#[tokio::test]
async fn console_retries_a_paused_fence_but_not_a_running_one() {
    let (_dir, console) = test_console().await;
    let store = &console.store;
    console.start().await.expect("up");
    let plan = Plan {
        steps: vec![Step::new("nothing", "Nothing", Vec::<Lane>::new())],
        point_of_no_return: Some(0),
        ..Plan::new(OperationKind::FinishRemoval, "Finish the removal".into(), serde_json::json!({}))
    };
    let engine = console.operations.engine().expect("up");
    let row = engine.new_operation(&plan, CONSOLE_ACTOR, task().cluster).expect("a row");
    let fence = HostTask { fences_member: true, attempt: Some(row.id.clone()), ..task() };
    let mut tx = store.begin().await.expect("begins");
    tx.insert_operation(&row).await.expect("accepted");
    tx.append_log(&row.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("legal");
    tx.commit().await.expect("commits");
    assert_eq!(console.operations.paused_fence(&fence).await.expect("read"), None, "it works");
    let mut tx = store.begin().await.expect("begins");
    tx.append_log(&row.id, 0, LogKind::Failed, "a full disk", Timestamp(2)).await.expect("legal");
    tx.commit().await.expect("commits");
    let paused = console.operations.paused_fence(&fence).await.expect("read").expect("stuck");
    assert_eq!(console.operations.retry_fence(&paused).await.expect("steered"), TaskOutcome::Retried);
    until(Duration::from_secs(20), "it goes on to its end", async || {
        store.operation(&row.id).await.expect("read").expect("there").state == OperationState::Done
    })
    .await;
    let rows = store.audit_page(None, 20).await.expect("rows");
    assert!(rows.iter().any(|row| row.action == "operation.retry" && row.actor == CONSOLE_ACTOR), "{rows:?}");
    assert_eq!(
        console.operations.retry_fence(&paused).await.expect("decided"),
        TaskOutcome::Idle,
        "it has ended meanwhile"
    );
}

#[test]
fn unreachable_host_is_retried_with_backoff() {
    let mut delay = None;
    let mut delays = Vec::new();
    for _ in 0..7 {
        delay = next_delay(delay, TaskOutcome::Unreachable, false);
        delays.push(delay.expect("a pause").as_secs());
    }
    assert_eq!(delays, [3, 6, 12, 24, 48, 60, 60]);
    assert_eq!(next_delay(delay, TaskOutcome::Idle, false), None);
    assert_eq!(next_delay(delay, TaskOutcome::Unreachable, true), Some(Duration::ZERO), "a fence is not put off");
    assert_eq!(next_delay(None, TaskOutcome::Blocked, false), Some(MAX_BACKOFF));
}
