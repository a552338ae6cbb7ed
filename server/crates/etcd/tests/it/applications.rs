//! The scan that shows a cluster's applications.

use quorate_domain::keys::Key;
use quorate_etcd::{GuardedTxn, PutLease, Write};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};

#[tokio::test]
async fn outline_skips_large_folders_but_finds_kubernetes_and_the_neighbors_of_a_prefix() {
    let etcd = EtcdCluster::start(1).await;
    let client = etcd.client(0);
    let large = ["/apps/billing/", "/k8s/a/configmaps/"].map(|folder| (100..150).map(move |n| format!("{folder}{n}")));
    let single = ["/apps/orders/1", "/k8s/a/namespaces/kube-system", "/k8s/b/1", "/registry/web/1"].map(str::to_owned);
    let put = |key: String| Write::Put { key: key.into_bytes(), value: Vec::new(), lease: PutLease::None };
    let writes = large.into_iter().flatten().chain(single).map(put).collect();
    client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, CALL_TIMEOUT).await.expect("written");

    let outline = client.key_outline(&[], CALL_TIMEOUT).await.expect("an outline");
    let list = outline.applications(Vec::new());
    assert_eq!((list.kubernetes, list.is_partial), (vec![Key::raw("/k8s/a/")], false));
    assert_eq!(list.folders, ["/apps/", "/k8s/b/", "/registry/"].map(Key::raw));
    assert!(!outline.keys.contains(&Key::raw("/apps/orders/1")), "the rest of a folder is skipped");

    let outline = client.key_outline(&[Key::raw("/apps/billing/")], CALL_TIMEOUT).await.expect("an outline");
    assert!(outline.keys.contains(&Key::raw("/apps/orders/1")));
}
