//! A real etcd whose client URL serves only gRPC.

use quorate_domain::MemberId;
use quorate_etcd::{MemberClient, MemberEndpoint};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, VERSION};

#[tokio::test]
async fn metrics_are_read_from_a_separate_http_listener_and_checked_against_the_member_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let socket = dir.path().join("http:1");
    let flag = format!("--listen-client-http-urls=unix://{}", socket.display());
    let etcd = EtcdCluster::start_with_flags(VERSION, 1, &[flag]).await;
    let id = etcd.id(0).await;
    assert!(etcd.client(0).metrics_of_member(id, CALL_TIMEOUT).await.is_err());

    let http = MemberClient::connect(&MemberEndpoint::unix("http://localhost", socket)).expect("a client");
    assert!(
        http.metrics_of_member(id, CALL_TIMEOUT).await.expect("metrics").contains("etcd_server_quota_backend_bytes")
    );
    let error = http.metrics_of_member(MemberId(1), CALL_TIMEOUT).await.expect_err("another member");
    assert!(error.to_string().contains("does not belong to member"), "{error}");
}
