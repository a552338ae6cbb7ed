//! Certificates and logins against a real etcd that wants them.

use quorate_etcd::{
    Consistency, EtcdError, Material, MemberClient, MemberEndpoint,
    etcd_client::{Permission, UserAddOptions},
};
use quorate_testkit::{
    etcd::{CALL, ETCD_3_6, EtcdCluster, PATIENCE, SecuredEtcd},
    pki::Pki,
    until::{until, until_some},
};

const KEY: &[u8] = b"/quorate/canary/test";

fn client(url: &str, material: &Material) -> MemberClient {
    let endpoint = MemberEndpoint::direct(url).with_access(material.access().expect("fits"));
    MemberClient::connect(&endpoint).expect("a client URL")
}

async fn refusal(client: &MemberClient) -> String {
    client.status(CALL).await.expect_err("no way in").to_string()
}

#[tokio::test]
async fn a_member_with_certificates_is_reached_by_every_protocol() {
    let etcd = SecuredEtcd::start().await;
    let client = etcd.client(&etcd.material());
    assert_eq!(client.members(Consistency::Linearizable, CALL).await.expect("list").members.len(), 1);
    client.canary_put(KEY, b"1", CALL).await.expect("put");
    assert!(client.health(CALL).await.expect("health").healthy());
    assert!(client.metrics(CALL).await.expect("metrics").contains("etcd_server_has_leader"));
}

#[tokio::test]
async fn material_that_does_not_fit_is_told_in_words() {
    let mut etcd = SecuredEtcd::start().await;
    let url = etcd.process_mut().client_url().to_owned();
    let good = etcd.material();
    let none = Material { certificate: String::new(), key: "".into(), ..good.clone() };
    let told = refusal(&client(&url, &none)).await;
    assert!(told.contains("client certificate"), "{told}");
    let stranger = Pki::new("another authority");
    let pair = stranger.client("console");
    let foreign = Material { certificate: pair.certificate, key: pair.key.into(), ..good.clone() };
    let told = refusal(&client(&url, &foreign)).await;
    assert!(told.contains("client certificate"), "{told}");
    let told = refusal(&client(&url, &Material { ca: stranger.ca_pem(), ..good.clone() })).await;
    assert!(told.contains("not signed by the configured CA"), "{told}");
    // The certificate names the address alone.
    let (_, port) = url.rsplit_once(':').expect("a port");
    let mut named = MemberEndpoint::direct(format!("https://localhost:{port}"));
    named.via = quorate_etcd::Via::Unix("/nowhere".into());
    assert!(MemberClient::connect(&named).is_err(), "https without a CA");
    let plain = EtcdCluster::start(1).await;
    let told = refusal(&client(&plain.member(0).client_url().replacen("http:", "https:", 1), &good)).await;
    assert!(told.contains("use TLS on this port"), "{told}");
}

#[tokio::test]
async fn a_login_is_used_when_it_is_missed_and_renewed_when_it_is_forgotten() {
    let mut etcd = SecuredEtcd::start().await;
    etcd.enable_users().await;
    let without = etcd.client(&etcd.material());
    let refused = without.canary_put(KEY, b"1", CALL).await.expect_err("no login");
    assert!(matches!(refused, EtcdError::Refused { .. }), "{refused}");
    let client = etcd.client(&etcd.with_login());
    client.canary_put(KEY, b"1", CALL).await.expect("put with a login");
    assert_eq!(client.members(Consistency::Linearizable, CALL).await.expect("list").members.len(), 1);
    assert!(without.snapshot(CALL).await.is_err(), "it is for root alone");
    let fresh = etcd.client(&etcd.with_login());
    let mut snapshot = fresh.snapshot(CALL).await.expect("begun with a login");
    assert!(snapshot.next(CALL).await.expect("a chunk").is_some());
    // A restarted member knows no token of before.
    etcd.process_mut().kill();
    etcd.process_mut().run();
    until(PATIENCE, "it answers again", async || client.canary_get(KEY, CALL).await.is_ok()).await;
    assert_eq!(client.canary_get(KEY, CALL).await.expect("get").as_deref(), Some(&b"1"[..]));
    let wrong = Material { password: "not it".into(), ..etcd.with_login() };
    let told = etcd.client(&wrong).canary_get(KEY, CALL).await.expect_err("wrong password").to_string();
    assert!(told.contains("authentication failed"), "{told}");
}

#[tokio::test]
async fn a_learner_tells_its_status_to_the_login_that_a_voter_gives() {
    // The guide's release tells it to anybody.
    let mut cluster = EtcdCluster::start_version("3.5.30", 1).await;
    let at = cluster.add_learner(0).await;
    let login = cluster.enable_users(0).await;
    let (voter, learner) =
        (client(cluster.member(0).client_url(), &login), client(cluster.member(at).client_url(), &login));
    let refused = until_some(PATIENCE, "it has heard of users", async || learner.status(CALL).await.err()).await;
    assert!(refused.is_for_voters(), "{refused}");
    let told = learner.status_by(&voter, CALL).await.expect("status");
    assert!(told.is_learner && told.status.leader.is_some());
    learner.status(CALL).await.expect("the login is kept");
    // A restarted member knows no token of before.
    cluster.member_mut(at).kill();
    cluster.member_mut(at).run();
    until(PATIENCE, "it answers again", async || learner.status_by(&voter, CALL).await.is_ok()).await;
}

#[tokio::test]
async fn a_certificate_counts_as_the_user_it_names_where_etcd_asks_for_users() {
    let etcd = SecuredEtcd::start().await;
    let certified = |name: &str| {
        let pair = etcd.pki().client(name);
        etcd.client(&Material { certificate: pair.certificate, key: pair.key.into(), ..etcd.material() })
    };
    let client = etcd.client(&etcd.material());
    let made = client.call(CALL, async |etcd| {
        let mut auth = etcd.auth_client();
        auth.user_add("anna", "", Some(UserAddOptions::new().with_no_pwd())).await?;
        auth.role_add("reader").await?;
        auth.role_grant_permission("reader", Permission::read("/a/").with_prefix()).await?;
        auth.user_grant_role("anna", "reader").await?;
        Ok(())
    });
    made.await.expect("a user");
    let anna = certified("anna");
    assert_eq!(anna.granted(CALL).await.expect("anna"), None, "nobody is asked who it is yet");
    etcd.enable_users().await;
    let granted = anna.granted(CALL).await.expect("anna").expect("some ranges");
    assert_eq!(granted.iter().map(|range| range.from.as_slice()).collect::<Vec<_>>(), [&b"/a/"[..]]);
    assert_eq!(certified("stranger").granted(CALL).await.expect("a stranger"), Some(Vec::new()));
    assert_eq!(certified("root").granted(CALL).await.expect("root"), None, "root may everything");
}

#[tokio::test]
async fn a_member_without_quorum_reports_its_status_although_no_login_is_possible() {
    let mut cluster = EtcdCluster::start_version(ETCD_3_6, 2).await;
    let id = cluster.id(0).await;
    let login = cluster.enable_users(0).await;
    cluster.member_mut(1).kill();
    let client = client(cluster.member(0).client_url(), &login);
    let reply = until_some(PATIENCE, "a status", async || client.status_without_quorum(CALL).await.ok()).await;
    assert_eq!((reply.member_id, reply.status.leader, reply.status.version.as_str()), (id, None, ETCD_3_6));
}

#[tokio::test]
async fn a_denied_status_names_the_releases_that_need_the_root_role() {
    let cluster = EtcdCluster::start_version("3.5.30", 1).await;
    let added =
        cluster.client(0).call(CALL, async |etcd| Ok(etcd.auth_client().user_add("anna", "a", None).await?)).await;
    added.expect("a user");
    cluster.enable_users(0).await;
    let login = Material { user: "anna".into(), password: "a".into(), ..Material::default() };
    let message = refusal(&client(cluster.member(0).client_url(), &login)).await;
    assert!(message.contains("permission denied") && message.contains("root role"), "{message}");
}
