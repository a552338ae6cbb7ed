//! Approval requests for the two-person rule.

use crate::support::{Fixture, cluster, cluster_id, open, operation_id, user};
use quorate_domain::operations::approval::{ApprovalRequest, ApprovalState};
use quorate_domain::{ApprovalId, ClusterId, ClusterVisibility, Timestamp};
use quorate_store::{ApprovalDecision, ApprovalRow};

fn approval_row(n: u8, cluster_name: &str) -> ApprovalRow {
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

fn decision(state: ApprovalState, at: i64) -> ApprovalDecision<'static> {
    ApprovalDecision { state, decided_by: "bea", reason: "fine", at: Timestamp(at), operation: None }
}

async fn fixture_with_approvals(rows: &[ApprovalRow]) -> Fixture {
    let f = Fixture::new().await;
    let mut tx = f.store.begin().await.unwrap();
    for name in ["demo", "other"] {
        tx.insert_cluster(&cluster(name, &[])).await.unwrap();
        tx.set_two_person_rule(&cluster_id(name), true).await.unwrap();
    }
    for row in rows {
        tx.insert_approval(row).await.unwrap();
    }
    tx.commit().await.unwrap();
    f
}

#[tokio::test]
async fn only_the_first_committed_decision_on_an_approval_request_is_stored() {
    let f = fixture_with_approvals(&[approval_row(1, "demo")]).await;
    let (id, operation) = (approval_row(1, "demo").request.id, operation_id("op"));
    let approved = ApprovalDecision { operation: Some(&operation), ..decision(ApprovalState::Approved, 50) };
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id, approved).await.unwrap());
    // Simulates a console crash before the commit.
    drop(tx);
    assert_eq!(f.store.approval(&id).await.unwrap().unwrap(), approval_row(1, "demo"));
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id, approved).await.unwrap());
    assert!(!tx.decide_approval(&id, decision(ApprovalState::Rejected, 51)).await.unwrap());
    tx.commit().await.unwrap();
    f.store.close().await;
    let store = open(f.dir.path()).await;
    let stored = store.approval(&id).await.unwrap().unwrap().request;
    assert_eq!(
        (stored.state, stored.decided_by.as_str(), stored.decision.as_str()),
        (ApprovalState::Approved, "bea", "fine")
    );
    assert_eq!((stored.decided_at, stored.operation.as_ref()), (Some(Timestamp(50)), Some(&operation)));
    assert_eq!(store.approval_of_operation(&operation).await.unwrap(), Some(id));
}

#[tokio::test]
async fn expired_request_cannot_be_approved() {
    let f = fixture_with_approvals(&[approval_row(1, "demo")]).await;
    let id = approval_row(1, "demo").request.id;
    let mut tx = f.store.begin().await.unwrap();
    assert!(!tx.decide_approval(&id, decision(ApprovalState::Approved, 100)).await.unwrap());
    assert!(tx.decide_approval(&id, decision(ApprovalState::Expired, 100)).await.unwrap());
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn open_requests_are_counted_listed_first_and_deleted_with_the_cluster() {
    let f = fixture_with_approvals(&[approval_row(1, "demo"), approval_row(2, "demo"), approval_row(3, "other")]).await;
    let id = |n| ApprovalId::from_random([n; 10]);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id(2), decision(ApprovalState::Rejected, 20)).await.unwrap());
    let mut duplicate = approval_row(1, "demo");
    duplicate.request.id = id(9);
    assert!(tx.insert_approval(&duplicate).await.is_err());
    drop(tx);
    let mut tx = f.store.begin().await.unwrap();
    assert!(tx.decide_approval(&id(2), decision(ApprovalState::Rejected, 20)).await.unwrap());
    tx.commit().await.unwrap();
    let ids = async |cluster: Option<&ClusterId>, visibility: ClusterVisibility| -> Vec<_> {
        f.store.approvals(cluster, &visibility, 9).await.unwrap().into_iter().map(|request| request.id).collect()
    };
    assert_eq!(ids(None, ClusterVisibility::default()).await, [id(3), id(1), id(2)]);
    assert_eq!(
        ids(None, ClusterVisibility::AllExcept(vec![cluster_id("demo")])).await,
        [id(3)],
        "hidden clusters are omitted"
    );
    assert_eq!(ids(Some(&cluster_id("demo")), ClusterVisibility::default()).await, [id(1), id(2)]);
    assert_eq!(f.store.cluster_notes(&cluster_id("demo")).await.unwrap().requests, 1);
    assert_eq!(f.store.clusters_with_two_person_rule().await.unwrap().len(), 2);
    let mut tx = f.store.begin().await.unwrap();
    tx.delete_cluster(&cluster_id("demo")).await.unwrap();
    tx.unregister_cluster(&cluster_id("other")).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(ids(None, ClusterVisibility::default()).await, [id(2)], "decided requests are kept");
    assert!(
        f.store.cluster_notes(&cluster_id("other")).await.unwrap().two_person_rule,
        "the cluster may be registered again with this ID"
    );
}
