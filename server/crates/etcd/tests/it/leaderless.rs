//! A real etcd with authentication that has no leader, and whose client URL serves only gRPC.

use quorate_etcd::{MemberClient, MemberEndpoint};
use quorate_testkit::etcd::{CALL_TIMEOUT, ETCD_3_6, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;

#[tokio::test]
async fn status_of_a_leaderless_member_falls_back_to_metrics_from_a_separate_http_listener() {
    let dir = tempfile::tempdir().expect("a directory");
    let socket = dir.path().join("http:1");
    let flag = format!("--listen-client-http-urls=unix://{}", socket.display());
    let etcd = EtcdCluster::start_with_flags(ETCD_3_6, 1, &[flag]).await;
    let id = etcd.id(0).await;
    let access = etcd.enable_auth(0).await.access().expect("valid credentials");
    let endpoint = etcd.endpoint(0).with_access(access);
    let http = MemberClient::connect(&MemberEndpoint::unix("http://localhost", socket)).expect("a client");

    // A second voter that never starts ends the quorum.
    let (address, _) = etcd.member(0).peer_url().rsplit_once(':').expect("a port");
    let urls = vec![format!("{address}:23001")];
    let admin = MemberClient::connect(&endpoint).expect("a client");
    let added = admin.call(CALL_TIMEOUT, async |etcd| Ok(etcd.cluster_client().member_add(urls.clone(), None).await?));
    added.await.expect("the voter is added");
    until(SETTLE_TIMEOUT, "the leader steps down", async || {
        http.metrics(CALL_TIMEOUT).await.is_ok_and(|text| text.contains("\netcd_server_has_leader 0"))
    })
    .await;

    let client = MemberClient::connect(&endpoint).expect("a client");
    let metrics = async { http.metrics(CALL_TIMEOUT).await.ok() };
    let reply = client.status_or_metrics(CALL_TIMEOUT, metrics).await.expect("a status");
    assert_eq!((reply.member_id, reply.status.leader), (id, None));
}
