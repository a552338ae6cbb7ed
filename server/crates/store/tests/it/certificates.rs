//! Tests when a cluster's CA key is kept and when it is deleted.

use crate::support::{Fixture, cluster, cluster_id, open, operation};
use quorate_domain::Timestamp;
use quorate_domain::pki::CaSlot;
use quorate_store::{CertificateName, NewOperation, rotate_master_key};
use secrecy::ExposeSecret;

#[tokio::test]
async fn ca_keys_in_use_survive_pruning_and_master_key_rotation() {
    let f = Fixture::new().await;
    let ca = CertificateName::Ca(CaSlot::Current);
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("registered", &[])).await.unwrap();
    for name in ["registered", "installing", "gone"] {
        tx.put_certificate(&cluster_id(name), &ca, "certificate", &name.into()).await.unwrap();
    }
    tx.commit().await.unwrap();
    f.insert_operation(&NewOperation { cluster: Some(cluster_id("installing")), ..operation("a", "installing", &[]) })
        .await;

    f.store.prune(Timestamp(1 << 50)).await.unwrap();
    f.store.close().await;
    rotate_master_key(f.dir.path(), None, "cli", Timestamp(2)).await.unwrap();

    let store = open(f.dir.path()).await;
    for name in ["registered", "installing"] {
        let (_, key) = store.certificate_with_key(&cluster_id(name), &ca).await.unwrap().unwrap();
        assert_eq!(key.expose_secret(), name);
    }
    assert!(store.certificates(&cluster_id("gone")).await.unwrap().is_empty());
}
