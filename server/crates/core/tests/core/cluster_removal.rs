//! The removal of a cluster whose credentials only the console has.

use crate::support::{Fixture, expect_problem};
use quorate_core::RawCredentials;
use quorate_domain::clusters::removal::CredentialLoss::{CaKey, RootLogin};
use quorate_domain::pki::CaSlot;
use quorate_domain::{ProblemKind, SecretId, Timestamp};
use quorate_store::{CLUSTER_ACCESS_PURPOSE, CertificateName};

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
