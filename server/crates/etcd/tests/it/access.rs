//! Client certificates and logins against a real etcd.

use quorate_etcd::etcd_client::{Permission, UserAddOptions};
use quorate_etcd::{Consistency, EtcdError, MemberClient, MemberEndpoint, RawCredentials, WatchRange};
use quorate_testkit::etcd::{CALL_TIMEOUT, ETCD_3_6, EtcdCluster, SETTLE_TIMEOUT, SecuredEtcd};
use quorate_testkit::pki::Pki;
use quorate_testkit::until::{until, until_some};

const KEY: &[u8] = b"/quorate/canary/test";

fn client(url: &str, credentials: &RawCredentials) -> MemberClient {
    let endpoint = MemberEndpoint::direct(url).with_access(credentials.access().expect("valid credentials"));
    MemberClient::connect(&endpoint).expect("a client URL")
}

async fn status_error(client: &MemberClient) -> String {
    client.status(CALL_TIMEOUT).await.expect_err("the connection is rejected").to_string()
}

#[tokio::test]
async fn tls_member_is_reachable_over_grpc_and_http() {
    let etcd = SecuredEtcd::start().await;
    let client = etcd.client(&etcd.credentials());
    assert_eq!(client.members(Consistency::Linearizable, CALL_TIMEOUT).await.expect("list").members.len(), 1);
    client.canary_put(KEY, b"1", CALL_TIMEOUT).await.expect("put");
    assert!(client.metrics(CALL_TIMEOUT).await.expect("metrics").contains("etcd_server_has_leader"));
}

#[tokio::test]
async fn wrong_tls_credentials_give_clear_errors() {
    let mut etcd = SecuredEtcd::start().await;
    let url = etcd.process_mut().client_url().to_owned();
    let valid_credentials = etcd.credentials();
    let no_certificate = RawCredentials { certificate: String::new(), key: "".into(), ..valid_credentials.clone() };
    let message = status_error(&client(&url, &no_certificate)).await;
    assert!(message.contains("client certificate"), "{message}");
    let other_ca = Pki::new("another authority");
    let pair = other_ca.client("console");
    let foreign = RawCredentials { certificate: pair.certificate, key: pair.key.into(), ..valid_credentials.clone() };
    let message = status_error(&client(&url, &foreign)).await;
    assert!(message.contains("client certificate"), "{message}");
    let message =
        status_error(&client(&url, &RawCredentials { ca: other_ca.ca_pem(), ..valid_credentials.clone() })).await;
    assert!(message.contains("not signed by the configured CA"), "{message}");
    // The certificate contains only the IP address.
    let (_, port) = url.rsplit_once(':').expect("a port");
    let mut hostname_endpoint = MemberEndpoint::direct(format!("https://localhost:{port}"));
    hostname_endpoint.via =
        quorate_etcd::EndpointTransport::Unix { path: "/nowhere".into(), allowance: Default::default() };
    assert!(MemberClient::connect(&hostname_endpoint).is_err(), "https without a CA");
    let plain = EtcdCluster::start(1).await;
    let message =
        status_error(&client(&plain.member(0).client_url().replacen("http:", "https:", 1), &valid_credentials)).await;
    assert!(message.contains("use TLS on this port"), "{message}");
}

#[tokio::test]
async fn logs_in_on_demand_and_again_after_a_restart() {
    let mut etcd = SecuredEtcd::start().await;
    etcd.enable_auth().await;
    let anonymous = etcd.client(&etcd.credentials());
    let error = anonymous.canary_put(KEY, b"1", CALL_TIMEOUT).await.expect_err("no login");
    assert!(matches!(error, EtcdError::Refused { .. }), "{error}");
    let client = etcd.client(&etcd.root_credentials());
    let failures = quorate_etcd::own_failures(&anonymous.endpoint().url);
    assert!(failures.keys().any(|(method, _)| method == "Put"), "{failures:?}");
    client.canary_put(KEY, b"1", CALL_TIMEOUT).await.expect("put with a login");
    assert_eq!(client.members(Consistency::Linearizable, CALL_TIMEOUT).await.expect("list").members.len(), 1);
    assert!(anonymous.snapshot(CALL_TIMEOUT).await.is_err(), "a snapshot needs the root role");
    let fresh = etcd.client(&etcd.root_credentials());
    let mut snapshot = fresh.snapshot(CALL_TIMEOUT).await.expect("a snapshot with a login");
    assert!(snapshot.next(CALL_TIMEOUT).await.expect("a chunk").is_some());
    let range = WatchRange { from: KEY.to_vec(), ..WatchRange::default() };
    assert!(anonymous.watch(&range, CALL_TIMEOUT).await.is_err(), "a watch needs a login");
    assert!(etcd.client(&etcd.root_credentials()).watch(&range, CALL_TIMEOUT).await.is_ok(), "as the first request");
    // A restart invalidates all tokens.
    etcd.process_mut().kill();
    etcd.process_mut().run();
    until(SETTLE_TIMEOUT, "the member responds again", async || client.canary_get(KEY, CALL_TIMEOUT).await.is_ok())
        .await;
    assert_eq!(client.canary_get(KEY, CALL_TIMEOUT).await.expect("get").as_deref(), Some(&b"1"[..]));
    let wrong = RawCredentials { password: "not it".into(), ..etcd.root_credentials() };
    let message = etcd.client(&wrong).canary_get(KEY, CALL_TIMEOUT).await.expect_err("wrong password").to_string();
    assert!(message.contains("authentication failed"), "{message}");
}

#[tokio::test]
async fn learner_status_uses_a_token_from_a_voter() {
    // The default test version reports its status without a login.
    let mut cluster = EtcdCluster::start_version("3.5.30", 1).await;
    let learner_index = cluster.add_learner(0).await;
    let login = cluster.enable_auth(0).await;
    let (voter, learner) =
        (client(cluster.member(0).client_url(), &login), client(cluster.member(learner_index).client_url(), &login));
    let error = until_some(SETTLE_TIMEOUT, "the learner requires authentication", async || {
        learner.status(CALL_TIMEOUT).await.err()
    })
    .await;
    assert!(error.is_unsupported_by_learner(), "{error}");
    let reply = learner.learner_status(&voter, CALL_TIMEOUT).await.expect("status");
    assert!(reply.is_learner && reply.status.leader.is_some());
    learner.status(CALL_TIMEOUT).await.expect("the token is reused");
    // A restart invalidates all tokens.
    cluster.member_mut(learner_index).kill();
    cluster.member_mut(learner_index).run();
    until(SETTLE_TIMEOUT, "the member responds again", async || {
        learner.learner_status(&voter, CALL_TIMEOUT).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn certificate_common_name_is_the_user_when_auth_is_enabled() {
    let etcd = SecuredEtcd::start().await;
    let client_for = |name: &str| {
        let pair = etcd.pki().client(name);
        etcd.client(&RawCredentials { certificate: pair.certificate, key: pair.key.into(), ..etcd.credentials() })
    };
    let client = etcd.client(&etcd.credentials());
    let created = client.call(CALL_TIMEOUT, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.user_add("anna", "", Some(UserAddOptions::new().with_no_pwd())).await?;
        auth.role_add("reader").await?;
        auth.role_grant_permission("reader", Permission::read("/a/").with_prefix()).await?;
        auth.user_grant_role("anna", "reader").await?;
        Ok(())
    });
    created.await.expect("a user");
    let anna = client_for("anna");
    assert_eq!(anna.granted_ranges(CALL_TIMEOUT).await.expect("anna"), None, "authentication is disabled");
    etcd.enable_auth().await;
    let granted = anna.granted_ranges(CALL_TIMEOUT).await.expect("anna").expect("some ranges");
    assert_eq!(granted.iter().map(|range| range.from.as_slice()).collect::<Vec<_>>(), [&b"/a/"[..]]);
    assert_eq!(client_for("unknown").granted_ranges(CALL_TIMEOUT).await.expect("an unknown user"), Some(Vec::new()));
    assert_eq!(client_for("root").granted_ranges(CALL_TIMEOUT).await.expect("root"), None, "root is unrestricted");
}

#[tokio::test]
async fn soak_member_without_quorum_reports_status_without_a_login() {
    let mut cluster = EtcdCluster::start_version(ETCD_3_6, 2).await;
    let id = cluster.id(0).await;
    let login = cluster.enable_auth(0).await;
    cluster.member_mut(1).kill();
    let client = client(cluster.member(0).client_url(), &login);
    let reply =
        until_some(SETTLE_TIMEOUT, "a status", async || client.status_without_quorum(CALL_TIMEOUT).await.ok()).await;
    assert_eq!((reply.member_id, reply.status.leader, reply.status.version.as_str()), (id, None, ETCD_3_6));
}

#[tokio::test]
async fn permission_denied_error_for_status_mentions_the_root_role() {
    let cluster = EtcdCluster::start_version("3.5.30", 1).await;
    let added = cluster
        .client(0)
        .call(CALL_TIMEOUT, async |etcd| Ok(etcd.auth_client().user_add("anna", "a", None).await?))
        .await;
    added.expect("a user");
    cluster.enable_auth(0).await;
    let login = RawCredentials { user: "anna".into(), password: "a".into(), ..RawCredentials::default() };
    let message = status_error(&client(cluster.member(0).client_url(), &login)).await;
    assert!(message.contains("permission denied") && message.contains("root role"), "{message}");
}
