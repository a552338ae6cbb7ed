//! The client against real etcd processes. Deadlines are asserted by the kind of error, never by elapsed time.

use quorate_etcd::etcd_client::{Txn, TxnOp};
use quorate_etcd::{Consistency, EndpointTransport, EtcdError, MemberClient, MemberEndpoint, bootstrap_member_id};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::http::http_client;
use quorate_testkit::until::until;
use std::path::Path;
use std::time::Duration;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpStream, UnixListener};
use tokio::task::JoinHandle;

const KEY: &[u8] = b"/quorate/canary/test";

#[tokio::test]
async fn three_members_report_their_status() {
    let cluster = EtcdCluster::start(3).await;
    let leader = cluster.wait_for_leader_among(&[0, 1, 2]).await;
    let leader_id = cluster.id(leader).await;
    let mut cluster_ids = Vec::new();
    for i in 0..3 {
        let reply = cluster.status(i).await.expect("status");
        assert_eq!(reply.status.leader, Some(leader_id));
        assert_eq!(reply.status.version, VERSION);
        assert!(!reply.is_learner && reply.status.errors.is_empty() && reply.alarms().is_empty());
        assert!(reply.status.raft_term.0 > 0 && reply.status.db_size.0 > 0 && reply.status.revision.0 > 0);
        let peer = cluster.member(i).peer_url().to_owned();
        assert_eq!(reply.member_id, bootstrap_member_id(&[peer], cluster.token()), "the member ID is predictable");
        cluster_ids.push(reply.cluster_id);
    }
    cluster_ids.dedup();
    assert_eq!(cluster_ids.len(), 1);
}

#[tokio::test]
async fn write_through_one_member_is_readable_through_all() {
    let cluster = EtcdCluster::start(3).await;
    cluster.client(0).canary_put(KEY, b"1", CALL_TIMEOUT).await.expect("put");
    for i in 0..3 {
        assert_eq!(cluster.client(i).canary_get(KEY, CALL_TIMEOUT).await.expect("get").as_deref(), Some(&b"1"[..]));
    }
    assert!(cluster.client(1).canary_delete(KEY, CALL_TIMEOUT).await.expect("delete"));
    assert!(!cluster.client(1).canary_delete(KEY, CALL_TIMEOUT).await.expect("delete again"));
    assert_eq!(cluster.client(2).canary_get(KEY, CALL_TIMEOUT).await.expect("get"), None);
}

#[tokio::test]
async fn patroni_scopes_are_found_by_their_configuration() {
    let cluster = EtcdCluster::start(1).await;
    cluster.wait_for_leader_among(&[0]).await;
    let client = cluster.client(0);
    assert_eq!(client.patroni_scopes(&[], CALL_TIMEOUT).await.expect("none"), []);
    assert_eq!(client.v2_modified_index("/service/", CALL_TIMEOUT).await, None);
    for (key, value) in [
        ("/service/pg-main/config", r#"{"ttl":20,"loop_wait":5,"retry_timeout":7,"failsafe_mode":true}"#),
        ("/service/pg-main/leader", "db1"),
        ("/service/pg-main/initialize", "7301"),
        ("/service/pg-new/config", "{}"),
        ("/service/other", "no scope"),
    ] {
        client.canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.expect("put");
    }
    let scopes = client.patroni_scopes(&[], CALL_TIMEOUT).await.expect("scopes");
    let summaries: Vec<_> =
        scopes.iter().map(|s| (s.scope.as_str(), s.ttl, s.retry_timeout, s.leader.as_deref())).collect();
    assert_eq!(summaries, [("pg-main", 20, 7, Some("db1")), ("pg-new", 30, 10, None)]);
    assert!(scopes[0].failsafe_mode && scopes[0].initialized && !scopes[1].failsafe_mode && !scopes[1].initialized);
}

#[tokio::test]
async fn patroni_is_found_in_citus_groups_and_other_namespaces() {
    let cluster = EtcdCluster::start(1).await;
    cluster.wait_for_leader_among(&[0]).await;
    let client = cluster.client(0);
    for key in ["/app/web/config", "/db/main/config", "/db/main/initialize", "/service/citus/1/config"] {
        client.canary_put(key.as_bytes(), b"{}", CALL_TIMEOUT).await.expect("put");
    }
    let scope_names = async |namespaces: &[String]| -> Vec<String> {
        let scopes = client.patroni_scopes(namespaces, CALL_TIMEOUT).await.expect("scopes");
        scopes.iter().map(|scope| format!("{}{}", scope.namespace, scope.name())).collect()
    };
    let both = ["/db/main", "/service/citus (Citus group 1)"];
    assert_eq!(scope_names(&[]).await, both);

    let mut etcd =
        quorate_etcd::etcd_client::Client::connect([cluster.member(0).client_url()], None).await.expect("connect");
    for batch in 0..100 {
        let puts: Vec<TxnOp> = (0..100).map(|n| TxnOp::put(format!("/a/{batch}/{n}"), "", None)).collect();
        etcd.txn(Txn::new().and_then(puts)).await.expect("put");
    }
    assert_eq!(scope_names(&[]).await, both[1..], "a large keyspace is not searched");
    assert_eq!(scope_names(&["db".into()]).await, both);
}

#[tokio::test]
async fn patroni_is_found_on_the_api_on_which_its_nodes_run() {
    let cluster = EtcdCluster::start_with_flags(VERSION, 1, &["--enable-v2".into()]).await;
    cluster.wait_for_leader_among(&[0]).await;
    let client = cluster.client(0);
    assert_eq!(client.v2_modified_index("/db/a b/", CALL_TIMEOUT).await, Some(0));

    for (name, value) in
        [("config", r#"{"pause":true}"#), ("initialize", "1"), ("leader", "db1"), ("members/db1", "{}")]
    {
        let url = format!("{}/v2/keys/db/a%20b/{name}", cluster.member(0).client_url());
        let request = http_client().put(url).header("content-type", "application/x-www-form-urlencoded");
        assert!(request.body(format!("value={value}")).send().await.expect("a response").status().is_success());
    }
    assert!(client.v2_modified_index("/db/a b/", CALL_TIMEOUT).await >= Some(4));
    let put_v3 = async |name: &str| {
        client.canary_put(format!("/db/a b/{name}").as_bytes(), b"{}", CALL_TIMEOUT).await.expect("put");
    };
    put_v3("config").await;
    put_v3("initialize").await;

    let found = client.patroni_clusters(&[], CALL_TIMEOUT).await.expect("clusters");
    let [(scope, nodes)] = found.as_slice() else { panic!("{found:?}") };
    assert!(scope.uses_v2_api && scope.paused && scope.prefix() == "/db/a b/", "{scope:?}");
    assert!(nodes[0].name == "db1" && nodes[0].role.is_leader(), "{nodes:?}");
    assert_eq!(client.v2_patroni_clusters(&["db".into()], CALL_TIMEOUT).await.expect("clusters")[0].nodes, *nodes);

    put_v3("members/db1").await;
    let scopes = client.patroni_scopes(&[], CALL_TIMEOUT).await.expect("scopes");
    assert_eq!(Vec::from_iter(scopes.iter().map(|scope| scope.uses_v2_api)), [false]);
}

#[tokio::test]
async fn members_agree_on_the_member_list_including_a_learner() {
    let mut cluster = EtcdCluster::start(3).await;
    let learner = cluster.add_learner(0).await;
    let first = cluster.client(0).members(Consistency::Linearizable, CALL_TIMEOUT).await.expect("list");
    assert_eq!((first.members.len(), first.members.iter().filter(|m| !m.is_learner).count()), (4, 3));
    for i in 1..3 {
        let other = cluster.client(i).members(Consistency::Linearizable, CALL_TIMEOUT).await.expect("list");
        assert!(first.same_membership(&other));
    }
    let id = cluster.id(learner).await;
    assert!(cluster.status(learner).await.expect("status").is_learner);
    assert!(first.members.iter().any(|m| m.id == id && m.is_learner));
}

#[tokio::test]
async fn only_a_serializable_member_list_works_without_quorum() {
    let mut cluster = EtcdCluster::start(3).await;
    let client = cluster.client(2);
    cluster.member_mut(0).kill();
    cluster.member_mut(1).kill();
    until(SETTLE_TIMEOUT, "the remaining member has no leader", async || {
        client.status(CALL_TIMEOUT).await.is_ok_and(|s| s.status.leader.is_none())
    })
    .await;

    let local_list = client.members(Consistency::Serializable, CALL_TIMEOUT).await.expect("the local member list");
    assert_eq!(local_list.members.len(), 3);
    let short_timeout = Duration::from_millis(300);
    let confirmed = client.members(Consistency::Linearizable, short_timeout).await;
    assert!(matches!(confirmed, Err(EtcdError::Deadline { deadline }) if deadline == short_timeout), "{confirmed:?}");
    let written = client.canary_put(KEY, b"1", short_timeout).await;
    assert!(
        matches!(written, Err(EtcdError::Deadline { .. } | EtcdError::NoLeader | EtcdError::NoMajority { .. })),
        "{written:?}"
    );
    let status = client.status(CALL_TIMEOUT).await.expect("a status without quorum");
    assert!(status.status.errors.iter().any(|e| e.contains("no leader")), "{:?}", status.status.errors);
}

#[tokio::test]
async fn paused_member_times_out_and_works_again_after_resuming() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    client.status(CALL_TIMEOUT).await.expect("status");
    cluster.member(0).pause();
    let paused_result = client.status(Duration::from_millis(200)).await;
    assert!(matches!(paused_result, Err(EtcdError::Deadline { .. })), "{paused_result:?}");
    cluster.member(0).resume();
    until(SETTLE_TIMEOUT, "the member responds again", async || client.status(CALL_TIMEOUT).await.is_ok()).await;
}

#[tokio::test]
async fn client_reconnects_after_a_member_restart() {
    let mut cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    let member_id_before = client.status(CALL_TIMEOUT).await.expect("status").member_id;
    cluster.member_mut(0).kill();
    until(
        SETTLE_TIMEOUT,
        "the connection is refused",
        async || matches!(client.status(CALL_TIMEOUT).await, Err(e) if e.to_string() == "connection refused"),
    )
    .await;
    cluster.member_mut(0).run();
    until(SETTLE_TIMEOUT, "the member responds again", async || {
        client.status(CALL_TIMEOUT).await.is_ok_and(|s| s.member_id == member_id_before)
    })
    .await;
}

/// Like an SSH tunnel, it accepts each connection at once, and reaches the first member only after `delay`.
fn start_tunnel(cluster: &EtcdCluster, path: &Path, delay: Duration) -> JoinHandle<()> {
    let address = cluster.member(0).client_url().trim_start_matches("http://").to_owned();
    let listener = UnixListener::bind(path).expect("socket");
    tokio::spawn(async move {
        while let Ok((mut local, _)) = listener.accept().await {
            let address = address.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                copy_bidirectional(&mut local, &mut TcpStream::connect(address).await?).await
            });
        }
    })
}

#[tokio::test]
async fn soak_connection_through_a_slow_tunnel_is_kept() {
    let cluster = EtcdCluster::start(1).await;
    let dir = tempfile::tempdir().expect("directory");
    let path = dir.path().join("tunnel");
    let (delay, deadline) = (Duration::from_secs(11), Duration::from_secs(5));
    start_tunnel(&cluster, &path, delay);
    let via = EndpointTransport::Unix { path, allowance: 2 * delay };
    let client = MemberClient::connect(&MemberEndpoint { via, ..cluster.endpoint(0) }).expect("client");

    client.open_tunnel().await;
    client.status(deadline).await.expect("the keep-alive waits for the tunnel");

    client.probe_new_connection().await;
    client.status(deadline).await.expect("the probe waits for the tunnel");
}

#[tokio::test]
async fn connects_through_a_unix_socket() {
    let cluster = EtcdCluster::start(1).await;
    let dir = tempfile::tempdir().expect("directory");
    let path = dir.path().join("tunnel");
    let tunnel = start_tunnel(&cluster, &path, Duration::ZERO);
    let url = cluster.member(0).client_url();
    let client = MemberClient::connect(&MemberEndpoint::unix(url, &path)).expect("client");
    assert_eq!(client.status(CALL_TIMEOUT).await.expect("status").member_id, cluster.id(0).await);
    assert_eq!(client.members(Consistency::Linearizable, CALL_TIMEOUT).await.expect("list").members.len(), 1);
    assert!(client.metrics(CALL_TIMEOUT).await.expect("metrics").contains("etcd_server_has_leader"));
    tunnel.abort();

    let missing_socket = MemberClient::connect(&MemberEndpoint::unix(url, dir.path().join("gone"))).expect("client");
    let error = missing_socket.status(CALL_TIMEOUT).await.expect_err("no socket");
    assert_eq!(error.to_string(), "the SSH tunnel is closed");
}

#[tokio::test]
async fn reads_metrics_over_http() {
    let cluster = EtcdCluster::start(1).await;
    assert!(cluster.client(0).metrics(CALL_TIMEOUT).await.expect("metrics").contains("etcd_server_has_leader 1"));
}

#[tokio::test]
async fn etcd_client_requests_succeed_in_a_spawned_tokio_task() {
    let cluster = EtcdCluster::start(1).await;
    let client = cluster.client(0);
    let reply = tokio::spawn(async move {
        client.members(Consistency::Linearizable, CALL_TIMEOUT).await?;
        client.canary_get(KEY, CALL_TIMEOUT).await?;
        client.status(CALL_TIMEOUT).await
    });
    reply.await.expect("task").expect("status");
}

#[tokio::test]
async fn reading_the_authentication_state_spares_the_3_4_members_of_a_mixed_cluster() {
    let mut cluster = EtcdCluster::start_version("3.4.23", 3).await;
    assert!(!cluster.client(0).auth_enabled().await.expect("the state on 3.4"));
    cluster.member_mut(0).kill();
    cluster.member_mut(0).set_version(VERSION);
    cluster.member_mut(0).run();
    cluster.wait_for_leader_among(&[0, 1, 2]).await;

    assert!(cluster.client(0).auth_revision(CALL_TIMEOUT).await.is_err());
    assert!(!cluster.client(0).auth_state().await.expect("the state of a mixed cluster").enabled);
    cluster.client(1).canary_put(KEY, b"1", CALL_TIMEOUT).await.expect("a 3.4 member applies later entries");

    cluster.enable_auth(1).await;
    assert!(cluster.client(1).auth_enabled().await.unwrap_or_else(|error| error.is_auth_error()));
}
