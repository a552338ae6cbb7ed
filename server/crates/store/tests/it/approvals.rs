//! Requests for a second person's approval.

use crate::support::{Fixture, cluster, cluster_id, open, operation_id, user};
use quorate_domain::{
    ApprovalId, Seen, Timestamp,
    approval::{ApprovalRequest, ApprovalState},
};
use quorate_store::{ApprovalRow, Decided};

fn row(n: u8, cluster_name: &str) -> ApprovalRow {
    let request = ApprovalRequest {
        id: ApprovalId::from_random([n; 10]),
        cluster: cluster_id(cluster_name),
        cluster_name: cluster_name.into(),
        title: format!("{cluster_name}: rolling restart"),
        digest: format!("digest {n}"),
        user: user("anna").id,
        requested_at: Timestamp(10),
        expires_at: Timestamp(100),
        ..quorate_domain::fixtures::approval_request()
    };
    ApprovalRow { request, params: "{}".into(), view: "{}".into(), token: None }
}

fn decided(state: ApprovalState, at: i64) -> Decided<'static> {
    Decided { state, by: "bea", reason: "fine", at: Timestamp(at), operation: None }
}

async fn with(rows: &[ApprovalRow]) -> Fixture {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for name in ["demo", "other"] {
        tx.insert_cluster(&cluster(name, &[])).await.unwrap();
        tx.set_two_persons(&cluster_id(name), true).await.unwrap();
    }
    for row in rows {
        tx.insert_approval(row).await.unwrap();
    }
    tx.commit().await.unwrap();
    f
}

#[tokio::test]
async fn a_request_is_decided_once_and_a_change_that_does_not_land_decides_nothing() {
    let f = with(&[row(1, "demo")]).await;
    let (id, operation) = (row(1, "demo").request.id, operation_id("op"));
    let approved = Decided { operation: Some(&operation), ..decided(ApprovalState::Approved, 50) };
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id, approved).await.unwrap());
    // As when the console is killed before the commit.
    drop(tx);
    assert_eq!(f.store.approval(&id).await.unwrap().unwrap(), row(1, "demo"));
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id, approved).await.unwrap());
    assert!(!tx.decide_approval(&id, decided(ApprovalState::Rejected, 51)).await.unwrap());
    tx.commit().await.unwrap();
    f.store.close().await;
    let store = open(f.dir.path()).await;
    let kept = store.approval(&id).await.unwrap().unwrap().request;
    assert_eq!(
        (kept.state, kept.decided_by.as_str(), kept.decision.as_str()),
        (ApprovalState::Approved, "bea", "fine")
    );
    assert_eq!((kept.decided_at, kept.operation.as_ref()), (Some(Timestamp(50)), Some(&operation)));
    assert_eq!(store.approval_of(&operation).await.unwrap(), Some(id));
}

#[tokio::test]
async fn nobody_approves_after_the_end_and_then_it_expires() {
    let f = with(&[row(1, "demo")]).await;
    let id = row(1, "demo").request.id;
    let mut tx = f.store.begin().await.unwrap();
    assert!(!tx.decide_approval(&id, decided(ApprovalState::Approved, 100)).await.unwrap());
    assert!(tx.decide_approval(&id, decided(ApprovalState::Expired, 100)).await.unwrap());
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn open_ones_are_counted_listed_first_and_go_with_their_cluster() {
    let f = with(&[row(1, "demo"), row(2, "demo"), row(3, "other")]).await;
    let id = |n| ApprovalId::from_random([n; 10]);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id(2), decided(ApprovalState::Rejected, 20)).await.unwrap());
    assert!(
        tx.insert_approval(&ApprovalRow {
            request: ApprovalRequest { id: id(9), ..row(1, "demo").request },
            ..row(1, "demo")
        })
        .await
        .is_err(),
        "the same twice"
    );
    drop(tx);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id(2), decided(ApprovalState::Rejected, 20)).await.unwrap());
    tx.commit().await.unwrap();
    let ids = |found: Vec<ApprovalRequest>| found.into_iter().map(|of| of.id).collect::<Vec<_>>();
    assert_eq!(ids(f.store.approvals(None, &Seen::default(), 9).await.unwrap()), [id(3), id(1), id(2)]);
    assert_eq!(
        ids(f.store.approvals(None, &Seen::AllBut(vec![cluster_id("demo")]), 9).await.unwrap()),
        [id(3)],
        "not of hidden ones"
    );
    assert_eq!(ids(f.store.approvals(Some(&cluster_id("demo")), &Seen::default(), 9).await.unwrap()), [id(1), id(2)]);
    assert_eq!(f.store.notes_of(&cluster_id("demo")).await.unwrap().requests, 1);
    assert_eq!(f.store.clusters_with_two_persons().await.unwrap().len(), 2);
    let mut tx = f.store.begin().await.unwrap();
    tx.delete_cluster(&cluster_id("demo")).await.unwrap();
    tx.take_back_cluster(&cluster_id("other")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(ids(f.store.approvals(None, &Seen::default(), 9).await.unwrap()), [id(2)], "what was decided stays");
    assert!(f.store.notes_of(&cluster_id("other")).await.unwrap().two_persons, "it could come back under this id");
}
