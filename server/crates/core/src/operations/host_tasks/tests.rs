//! Whose turn it is, how long is waited, and a fence that got stuck.

use super::*;
use crate::testing::a_console;
use quorate_domain::{ClusterId, OperationId, Timestamp, operation::LogKind, plan::OperationClass};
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
        left_by: OperationId::from_random([4; 10]),
        ..quorate_domain::fixtures::host_task()
    }
}

#[test]
fn a_host_that_is_claimed_or_used_again_is_left_alone_and_a_person_has_the_second_try() {
    let operation = Some(OperationId::from_random([5; 10]));
    assert_eq!(turn(&task(), &host(), false), Turn::Due);
    let claimed = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(turn(&task(), &claimed, false), Turn::Claimed);
    let used = HostSummary { cluster: Some(ClusterId::from_random([6; 10])), ..host() };
    assert_eq!(turn(&task(), &used, false), Turn::Void);
    let tried = HostTask { attempt: operation.clone(), ..task() };
    assert_eq!(turn(&tried, &host(), false), Turn::Tried);
    let working = HostSummary { operation, ..host() };
    assert_eq!(turn(&tried, &working, false), Turn::Claimed, "a removal that gets stuck is a person's");
    let fence = HostTask { rescued: true, ..tried };
    assert_eq!(turn(&fence, &working, false), Turn::Fencing);
    assert_eq!(turn(&HostTask { attempt: None, ..fence.clone() }, &working, false), Turn::Claimed, "somebody else's");
    assert_eq!(turn(&fence, &host(), false), Turn::Tried, "a person ended it");
}

#[test]
fn what_an_old_database_says_is_not_done_without_a_look() {
    assert_eq!(turn(&task(), &host(), true), Turn::Restored);
    let operation = Some(OperationId::from_random([5; 10]));
    let claimed = HostSummary { operation: operation.clone(), cluster: Some(task().cluster), ..host() };
    assert_eq!(turn(&task(), &claimed, true), Turn::Claimed, "a person set about it");
    let fence = HostTask { rescued: true, attempt: operation.clone(), ..task() };
    let working = HostSummary { operation, ..host() };
    assert_eq!(turn(&fence, &working, true), Turn::Claimed, "the fence rests since, and is not told to go on");
}

#[test]
fn a_fence_that_gets_stuck_again_and_again_is_tried_less_often_and_never_given_up() {
    let (mut length, mut seen) = (None, Vec::new());
    for outcome in [Outcome::TriedAgain, Outcome::UnderWay].into_iter().cycle().take(14) {
        length = next_pause(length, outcome, true);
        seen.push(length.expect("a pause").as_secs());
    }
    assert_eq!(seen, [3, 3, 6, 6, 12, 12, 24, 24, 48, 48, 60, 60, 60, 60]);
    assert_eq!(next_pause(Some(Duration::ZERO), Outcome::TriedAgain, true), Some(LOOK_EVERY), "it was away before");
    assert_eq!(next_pause(None, Outcome::UnderWay, true), None);
}

#[tokio::test]
async fn a_stuck_fence_goes_on_in_the_name_of_the_console_and_one_that_works_is_left_alone() {
    let (_dir, console) = a_console().await;
    let store = &console.store;
    console.bring_up().await.expect("up");
    let plan = Plan {
        kind: "finish_removal".into(),
        kind_version: 1,
        title: "finish it".into(),
        params: serde_json::json!({}),
        cluster: None,
        cluster_name: String::new(),
        hosts: Vec::new(),
        steps: vec![Step::of("nothing", "Nothing", Vec::<Lane>::new())],
        checks: Vec::new(),
        warnings: Vec::new(),
        notes: Vec::new(),
        point_of_no_return: Some(0),
        expected_seconds: 1,
        class: OperationClass::Dangerous,
        confirm: None,
        logins: Vec::new(),
    };
    let engine = console.operations.engine().expect("up");
    let row = engine.row(&plan, CONSOLE, task().cluster).expect("a row");
    let fence = HostTask { rescued: true, attempt: Some(row.id.clone()), ..task() };
    let mut tx = store.begin().await.expect("begins");
    tx.insert_operation(&row).await.expect("accepted");
    tx.append_log(&row.id, 0, LogKind::Started, "", Timestamp(1)).await.expect("legal");
    tx.commit().await.expect("commits");
    assert_eq!(console.operations.stuck_fence(&fence).await.expect("read"), None, "it works");
    let mut tx = store.begin().await.expect("begins");
    tx.append_log(&row.id, 0, LogKind::Failed, "a full disk", Timestamp(2)).await.expect("legal");
    tx.commit().await.expect("commits");
    let stuck = console.operations.stuck_fence(&fence).await.expect("read").expect("stuck");
    assert_eq!(console.operations.fence_again(&stuck).await.expect("steered"), Outcome::TriedAgain);
    until(Duration::from_secs(20), "it goes on to its end", async || {
        store.operation(&row.id).await.expect("read").expect("there").state == OperationState::Done
    })
    .await;
    let rows = store.audit_page(None, 20).await.expect("rows");
    assert!(rows.iter().any(|row| row.action == "operation.retry" && row.actor == CONSOLE), "{rows:?}");
    assert_eq!(
        console.operations.fence_again(&stuck).await.expect("decided"),
        Outcome::Settled,
        "it has ended meanwhile"
    );
}

#[test]
fn a_host_that_stays_away_is_asked_less_and_less() {
    let mut length = None;
    let mut seen = Vec::new();
    for _ in 0..7 {
        length = next_pause(length, Outcome::Away, false);
        seen.push(length.expect("a pause").as_secs());
    }
    assert_eq!(seen, [3, 6, 12, 24, 48, 60, 60]);
    assert_eq!(next_pause(length, Outcome::Settled, false), None);
    assert_eq!(next_pause(length, Outcome::Away, true), Some(Duration::ZERO), "a fence is not put off");
    assert_eq!(next_pause(None, Outcome::Refused, false), Some(SELDOM));
}
