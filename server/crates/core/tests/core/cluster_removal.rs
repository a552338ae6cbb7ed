//! The removal of a cluster whose credentials only the console has.

use crate::support::{Fixture, expect_problem};
use quorate_core::{Actor, RawCredentials};
use quorate_domain::clusters::removal::CredentialLoss::{CaKey, RootLogin};
use quorate_domain::pki::CaSlot;
use quorate_domain::{ProblemKind, SecretId, Timestamp};
use quorate_store::{CLUSTER_ACCESS_PURPOSE, CertificateName};
use serde_json::json;

#[tokio::test]
async fn credentials_are_lost_only_after_each_loss_is_accepted() {
    let fixture = Fixture::with_data(1, 0).await;
    let (operations, permit) = (&fixture.console.operations, fixture.permit().await);
    let (ca, access) = (CertificateName::Ca(CaSlot::Current), SecretId::from_random([7; 10]));
    let login = RawCredentials { user: "quorate".into(), password: "generated".into(), ..Default::default() };
    assert_eq!(operations.credential_losses(&permit).await.unwrap(), []);
    fixture.commit(async |tx| tx.put_certificate(&fixture.id, &ca, "certificate", &"key".into()).await).await;
    assert_eq!(operations.credential_losses(&permit).await.unwrap(), [CaKey]);

    let snapshot = fixture.take_snapshot().await;
    assert_eq!(operations.credential_losses(&permit).await.unwrap(), []);
    fixture.console.backups.set_snapshot_owner(&fixture.global_permit().await, &snapshot.id, None).await.unwrap();
    fixture
        .commit(async |tx| tx.put_secret(&access, CLUSTER_ACCESS_PURPOSE, &login.to_text(), Timestamp(0)).await)
        .await;
    fixture.commit(async |tx| tx.set_cluster_tls(&fixture.id, None, Some(&access)).await).await;

    for accepted in [&[][..], &[CaKey], &[RootLogin]] {
        let problem = expect_problem(operations.remove_cluster(&permit, accepted).await);
        assert!(problem.kind == ProblemKind::Conflict && problem.detail.contains("accept=ca_key,root_login"));
        assert!(fixture.store.certificate_with_key(&fixture.id, &ca).await.unwrap().is_some());
    }
    operations.remove_cluster(&permit, &[CaKey, RootLogin]).await.unwrap();
    assert_eq!(fixture.store.cluster(&fixture.id).await.unwrap(), None);
    assert_eq!(fixture.audit_details("cluster.forget").await, ["accepted the loss of ca_key,root_login"]);
}

async fn with_ca_key() -> Fixture {
    let (fixture, ca) = (Fixture::with_data(1, 0).await, CertificateName::Ca(CaSlot::Current));
    let authority = quorate_pki::Authority::generate("test", fixture.console.now()).unwrap();
    let pair = authority.pair();
    fixture.commit(async |tx| tx.put_certificate(&fixture.id, &ca, &pair.certificate, &pair.key).await).await;
    fixture
}

#[tokio::test]
async fn uninstall_that_cannot_stop_the_cluster_asks_about_its_ca_key() {
    // The member's host is not registered.
    let fixture = with_ca_key().await;
    let can_start = async |accept: &[&str]| {
        let params = json!({"cluster": fixture.id, "accept": accept});
        fixture.plan(&Actor::cli(), "uninstall_cluster", params).await.unwrap().can_start()
    };
    assert!(!can_start(&[]).await && !can_start(&["root_login"]).await);
    assert!(can_start(&["ca_key"]).await);

    fixture.take_snapshot().await;
    assert!(can_start(&[]).await);
}

#[tokio::test]
async fn last_snapshot_of_a_removed_cluster_takes_its_ca_key_only_if_that_is_accepted() {
    let fixture = with_ca_key().await;
    let first = fixture.take_snapshot().await;
    fixture.clock.advance(1000);
    let last = fixture.take_snapshot().await;
    fixture.console.operations.remove_cluster(&fixture.permit().await, &[]).await.unwrap();

    let (backups, permit) = (&fixture.console.backups, fixture.global_permit().await);
    backups.delete_snapshot(&permit, &first.id, false, false).await.unwrap();
    for record_only in [false, true] {
        let problem = expect_problem(backups.delete_snapshot(&permit, &last.id, record_only, false).await);
        assert!(problem.kind == ProblemKind::Conflict && problem.title.contains("CA key"), "{problem:?}");
    }
    backups.delete_snapshot(&permit, &last.id, false, true).await.unwrap();
    assert!(fixture.store.snapshot(&last.id).await.unwrap().is_none());
}
