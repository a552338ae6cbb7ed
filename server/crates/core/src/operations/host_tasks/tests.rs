//! Tests for task states, backoff and paused fencing operations.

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
fn host_task_is_not_due_if_stopped_by_a_user_or_if_its_host_is_locked_or_in_another_cluster() {
    let operation = Some(OperationId::from_random([5; 10]));
    assert_eq!(task_state(&task(), &host(), false), TaskState::Due);
    let locked = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(task_state(&task(), &locked, false), TaskState::HostLocked);
    let reused = HostSummary { cluster: Some(ClusterId::from_random([6; 10])), ..host() };
    assert_eq!(task_state(&task(), &reused, false), TaskState::Obsolete);
    let tried = HostTask { attempt: operation.clone(), ..task() };
    assert_eq!(task_state(&tried, &host(), false), TaskState::StoppedByUser);
    let host_with_operation = HostSummary { operation, ..host() };
    assert_eq!(
        task_state(&tried, &host_with_operation, false),
        TaskState::HostLocked,
        "a paused removal is not retried automatically"
    );
    let fence = HostTask { fences_member: true, ..tried };
    assert_eq!(task_state(&fence, &host_with_operation, false), TaskState::Fencing);
    assert_eq!(
        task_state(&HostTask { attempt: None, ..fence.clone() }, &host_with_operation, false),
        TaskState::HostLocked,
        "another operation claims the host"
    );
    assert_eq!(task_state(&fence, &host(), false), TaskState::StoppedByUser, "a user ended the operation");
}

#[test]
fn tasks_from_a_restored_database_wait_for_a_user() {
    assert_eq!(task_state(&task(), &host(), true), TaskState::Restored);
    let operation = Some(OperationId::from_random([5; 10]));
    let locked = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(task_state(&task(), &locked, true), TaskState::HostLocked, "a user started an operation");
    let fence = HostTask { fences_member: true, attempt: operation.clone(), ..task() };
    let host_with_operation = HostSummary { operation, ..host() };
    assert_eq!(
        task_state(&fence, &host_with_operation, true),
        TaskState::HostLocked,
        "fencing is not retried automatically after a restore"
    );
}

#[test]
fn failing_fencing_task_is_retried_indefinitely_with_backoff() {
    let (mut delay, mut delays) = (None, Vec::new());
    for outcome in [TaskOutcome::Retried, TaskOutcome::Running].into_iter().cycle().take(14) {
        delay = next_delay(delay, outcome, true);
        delays.push(delay.expect("a delay").as_secs());
    }
    assert_eq!(delays, [3, 3, 6, 6, 12, 12, 24, 24, 48, 48, 60, 60, 60, 60]);
    assert_eq!(
        next_delay(Some(Duration::ZERO), TaskOutcome::Retried, true),
        Some(POLL_INTERVAL),
        "the host was unreachable before"
    );
    assert_eq!(next_delay(None, TaskOutcome::Running, true), None);
}

#[tokio::test]
async fn fencing_operation_is_retried_only_when_paused() {
    let (_dir, console) = test_console().await;
    let store = &console.store;
    console.start().await.expect("console starts");
    let plan = Plan {
        steps: vec![Step::new("nothing", "Nothing", Vec::<Lane>::new())],
        point_of_no_return: Some(0),
        ..Plan::new(OperationKind::FinishRemoval, "Finish the removal".into(), serde_json::json!({}))
    };
    let engine = console.operations.engine().expect("engine is running");
    let row = engine.new_operation(&plan, CONSOLE_ACTOR, task().cluster).expect("a row");
    let fence = HostTask { fences_member: true, attempt: Some(row.id.clone()), ..task() };
    let mut tx = store.begin().await.expect("begins");
    tx.insert_operation(&row).await.expect("accepted");
    tx.append_log(&row.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("log entry appended");
    tx.commit().await.expect("commits");
    assert_eq!(
        console.operations.paused_fence_operation(&fence).await.expect("read"),
        None,
        "the operation is still running"
    );
    let mut tx = store.begin().await.expect("begins");
    tx.append_log(&row.id, 0, LogKind::Failed, "a full disk", Timestamp(2)).await.expect("log entry appended");
    tx.commit().await.expect("commits");
    let paused = console.operations.paused_fence_operation(&fence).await.expect("read").expect("paused");
    assert_eq!(console.operations.retry_fence_operation(&paused).await.expect("retried"), TaskOutcome::Retried);
    until(Duration::from_secs(20), "the operation completes", async || {
        store.operation(&row.id).await.expect("read").expect("operation exists").state == OperationState::Done
    })
    .await;
    let rows = store.audit_page(None, 20).await.expect("rows");
    assert!(rows.iter().any(|row| row.action == "operation.retry" && row.actor == CONSOLE_ACTOR), "{rows:?}");
    assert_eq!(
        console.operations.retry_fence_operation(&paused).await.expect("no error"),
        TaskOutcome::Idle,
        "the operation has already finished"
    );
}

#[test]
fn unreachable_host_is_retried_with_backoff() {
    let mut delay = None;
    let mut delays = Vec::new();
    for _ in 0..7 {
        delay = next_delay(delay, TaskOutcome::Unreachable, false);
        delays.push(delay.expect("a delay").as_secs());
    }
    assert_eq!(delays, [3, 6, 12, 24, 48, 60, 60]);
    assert_eq!(next_delay(delay, TaskOutcome::Idle, false), None);
    assert_eq!(next_delay(delay, TaskOutcome::Unreachable, true), Some(Duration::ZERO), "fencing is not delayed");
    assert_eq!(next_delay(None, TaskOutcome::Blocked, false), Some(MAX_BACKOFF));
}
