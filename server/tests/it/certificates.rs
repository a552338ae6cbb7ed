//! The certificate API against a real etcd that requires client certificates.

use crate::support::{Api, App, until};
use quorate_core::clock::{Clock, SystemClock, TestClock};
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, ClusterRole, Role, RoleAssignment};
use quorate_etcd::RawCredentials;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{CALL_TIMEOUT, SecuredEtcd};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::pki::{PemPair, Pki};
use reqwest::{Method, StatusCode};
use secrecy::ExposeSecret;
use serde_json::{Value, json};

struct AdoptedCluster {
    app: App,
    etcd: SecuredEtcd,
    api: Api,
    id: String,
}

impl AdoptedCluster {
    async fn new() -> Self {
        let mut etcd = SecuredEtcd::start().await;
        // etcd validates the issued certificates against the real time.
        let clock = TestClock::new(SystemClock.now());
        let app = App::open(tempfile::tempdir().expect("directory"), clock, |_| {}).await;
        app.add_user("admin", Role::Admin).await;
        let api = app.api_as(Role::Admin, true).await;
        let RawCredentials { ca, certificate, key, .. } = etcd.credentials();
        let credentials = json!({"ca": ca, "certificate": certificate, "key": key.expose_secret()});
        let id = api.adopt("orders", etcd.process_mut().client_url(), credentials).await;
        Self { app, etcd, api, id }
    }

    async fn call(&self, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        self.api.call(method, &format!("/clusters/{}{path}", self.id), body).await
    }

    async fn call_ok(&self, method: Method, path: &str, body: Value) -> Value {
        self.call(method, path, body).await.assert_success()
    }

    async fn assert_rejected(&self, method: Method, path: &str, body: Value, reason: &str) {
        let (status, response) = self.call(method, path, body).await;
        assert!(status.is_client_error() && text(&response["title"]).contains(reason), "{path}: {status} {response}");
    }
}

fn ca_body(pki: &Pki) -> Value {
    json!({"certificate": pki.ca_pem(), "key": pki.ca_key_pem()})
}

fn pair_body(pair: &PemPair) -> Value {
    json!({"certificate": pair.certificate, "key": pair.key})
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_ca_issues_client_certificates_that_etcd_accepts() {
    let cluster = AdoptedCluster::new().await;
    let (own_pki, other_pki) = (cluster.etcd.pki(), Pki::new("another CA"));
    let client = json!({"name": "patroni"});
    cluster.assert_rejected(Method::POST, "/client-certificates", client.clone(), "no CA key").await;
    let mismatched = json!({"certificate": own_pki.ca_pem(), "key": other_pki.ca_key_pem()});
    cluster.assert_rejected(Method::PUT, "/ca", mismatched, "does not match").await;
    cluster.assert_rejected(Method::PUT, "/ca", ca_body(&other_pki), "does not trust").await;
    assert!(cluster.call_ok(Method::GET, "/ca", Value::Null).await["current"].is_null());

    cluster.call_ok(Method::PUT, "/ca", ca_body(own_pki)).await;
    let mut next = ca_body(&other_pki);
    next["rotation"] = json!(true);
    let stored = cluster.call_ok(Method::PUT, "/ca", next).await;
    assert_eq!(stored["current"]["common_name"], "quorate test authority");
    assert_eq!(stored["next"]["common_name"], "another CA");

    cluster.assert_rejected(Method::POST, "/client-certificates", json!({"name": "a/b"}), "letters").await;
    let mut keys = vec![own_pki.ca_key_pem(), other_pki.ca_key_pem()];
    let mut connect = async |request: Value| {
        let issued = cluster.call_ok(Method::POST, "/client-certificates", request).await;
        let [ca, certificate, key] = ["ca", "certificate", "key"].map(|field| text(&issued[field]));
        assert_eq!(ca, own_pki.ca_pem() + &other_pki.ca_pem());
        keys.push(key.clone());
        cluster.etcd.client(&RawCredentials { ca, certificate, key: key.into(), ..RawCredentials::default() })
    };
    let (anonymous, root) = (connect(client).await, connect(json!({"name": "ops", "user": "root"})).await);
    let read = async |client: &quorate_etcd::MemberClient| {
        client.call(CALL_TIMEOUT, async |etcd| Ok(etcd.kv_client().get("key", None).await?)).await.is_ok()
    };
    assert!(read(&anonymous).await);
    cluster.etcd.enable_auth().await;
    assert!(read(&root).await && !read(&anonymous).await, "only `user` becomes the Common Name");

    let audit = cluster.app.audit_log().await.join("\n");
    assert!(audit.contains("ca.import|ok") && audit.contains("OU=ops, CN=root"), "{audit}");
    let mut searched_content = format!("{audit}{stored}").into_bytes();
    for file in std::fs::read_dir(cluster.app.data_dir()).unwrap() {
        searched_content.extend(std::fs::read(file.unwrap().path()).unwrap_or_default());
    }
    let searched_content = String::from_utf8_lossy(&searched_content);
    assert!(keys.iter().all(|key| !searched_content.contains(key.lines().nth(2).unwrap())));

    cluster.call_ok(Method::DELETE, "?accept=ca_key", Value::Null).await;
    assert!(cluster.app.open_store().await.certificates(&cluster.id.parse().unwrap()).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_from_a_shared_ca_needs_an_admin_of_both_clusters() {
    let (cluster, mut second) = (AdoptedCluster::new().await, SecuredEtcd::start().await);
    cluster.call_ok(Method::PUT, "/ca", ca_body(cluster.etcd.pki())).await;
    let token = json!({"name": "own", "role": "admin", "destructive": true, "clusters": [cluster.id]});
    let token = text(&cluster.api.post("/tokens", token).await["token"]);
    let path = format!("/clusters/{}/client-certificates", cluster.id);
    let issue = async || cluster.app.api(&token, Method::POST, &path, json!({"name": "x", "user": "root"})).await;
    issue().await.assert_success();

    let RawCredentials { ca, certificate, key, .. } = second.credentials();
    let credentials = json!({"ca": ca, "certificate": certificate, "key": key.expose_secret()});
    let other = cluster.api.adopt("other", second.process_mut().client_url(), credentials).await;
    let mut shared = ca_body(cluster.etcd.pki());
    shared["rotation"] = json!(true);
    cluster.api.try_put(&format!("/clusters/{other}/ca"), shared).await.assert_success();

    issue().await.assert_status(StatusCode::FORBIDDEN);
    cluster.call_ok(Method::POST, "/client-certificates", json!({"name": "x"})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_key_and_restrictions_return_when_a_removed_cluster_is_adopted_under_another_name() {
    let mut cluster = AdoptedCluster::new().await;
    cluster.call_ok(Method::PUT, "/ca", ca_body(cluster.etcd.pki())).await;
    let snapshot = format!("/snapshots/{}", text(&cluster.call_ok(Method::POST, "/snapshots", json!({})).await["id"]));
    until("the snapshot is good", async || cluster.api.get(&snapshot).await["state"] == "good").await;

    cluster.app.add_user("viewer", Role::Viewer).await;
    cluster.app.add_user("operator", Role::Operator).await;
    let (store, removed) = (cluster.app.open_store().await, cluster.id.parse::<ClusterId>().unwrap());
    let (viewer, operator) = (cluster.app.user_id("viewer").await, cluster.app.user_id("operator").await);
    let rule = |id: &ClusterId| KeyRule {
        cluster: Some(id.clone()),
        prefix: Key::raw("/app/"),
        read: true,
        write: false,
        delete: false,
    };
    let mut tx = store.begin().await.unwrap();
    tx.set_cluster_roles(&viewer, &[RoleAssignment { cluster: removed.clone(), role: ClusterRole::None }])
        .await
        .unwrap();
    tx.set_key_rules(&operator, &[rule(&removed)]).await.unwrap();
    tx.commit().await.unwrap();

    cluster.call_ok(Method::DELETE, "", Value::Null).await;
    store.prune(cluster.app.clock.now()).await.unwrap();
    let rules = format!("/users/{operator}/key-rules");
    cluster.api.try_put(&rules, cluster.api.get(&rules).await).await.assert_success();

    let RawCredentials { ca, certificate, key, .. } = cluster.etcd.credentials();
    let credentials = json!({"ca": ca, "certificate": certificate, "key": key.expose_secret()});
    cluster.id = cluster.api.adopt("renamed", cluster.etcd.process_mut().client_url(), credentials).await;
    until("the CA has returned", async || !cluster.call_ok(Method::GET, "/ca", Value::Null).await["current"].is_null())
        .await;
    cluster.call_ok(Method::POST, "/client-certificates", json!({"name": "patroni"})).await;
    assert_eq!(store.key_rules(&operator).await.unwrap(), [rule(&removed), rule(&cluster.id.parse().unwrap())]);

    // The cluster has no keys to compare, so an admin attaches the snapshots.
    cluster.api.try_put(&format!("{snapshot}/owner"), json!({"cluster": cluster.id})).await.assert_success();
    let hidden_from = cluster.app.api_as(Role::Viewer, false).await;
    assert_eq!([hidden_from.get("/clusters").await, hidden_from.get("/snapshots").await], [json!([]), json!([])]);

    store.prune(cluster.app.clock.now()).await.unwrap();
    assert!(store.certificates(&removed).await.unwrap().is_empty(), "the old copy has no snapshots left");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_list_shows_served_certificates_and_uploads_are_validated() {
    let cluster = AdoptedCluster::new().await;
    let (own_pki, other_pki) = (cluster.etcd.pki(), Pki::new("another CA"));
    let listed = async || {
        let list = cluster.call_ok(Method::GET, "/certificates", Value::Null).await;
        let row = |entry: &Value| format!("{} {}", text(&entry["usage"]), entry["validity"].as_str().unwrap_or("none"));
        list.items().map(row).collect::<Vec<_>>()
    };
    assert_eq!(listed().await, ["client valid", "console valid", "ca valid"]);
    cluster.etcd.serve(&other_pki.expired_member(&["elsewhere"]));
    assert_eq!(listed().await, ["client expired", "console valid", "ca valid"]);

    let path = "/member-certificates/db4";
    cluster.assert_rejected(Method::PUT, path, pair_body(&other_pki.member(&["db4"])), "does not chain").await;
    cluster.assert_rejected(Method::PUT, path, pair_body(&own_pki.expired_member(&["db4"])), "expired at").await;
    let stored = cluster.call_ok(Method::PUT, path, pair_body(&own_pki.member(&["db4", "10.0.0.4"]))).await;
    assert_eq!(stored["supplied"]["db4"]["names"], json!(["db4", "10.0.0.4"]));
    cluster.call_ok(Method::DELETE, path, Value::Null).await;
    cluster.assert_rejected(Method::DELETE, path, Value::Null, "not found").await;

    assert_eq!(stored["auto_renew"], true);
    assert_eq!(cluster.call_ok(Method::PUT, "/auto-renew", json!({"enabled": false})).await["auto_renew"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn x509_v1_client_certificate_works_and_a_ca_as_server_certificate_gives_a_clear_error() {
    let (etcd, dir) = (SecuredEtcd::start().await, tempfile::tempdir().unwrap());
    std::fs::write(dir.path().join("ca.pem"), etcd.pki().ca_pem() + &etcd.pki().ca_key_pem()).unwrap();
    let create = |sign: &str| {
        let request = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key.pem";
        let script = format!("{request} {sign} -CA ca.pem");
        let output = std::process::Command::new("sh").args(["-c", &script]).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let key = std::fs::read_to_string(dir.path().join("key.pem")).unwrap();
        PemPair { certificate: String::from_utf8(output.stdout).unwrap(), key }
    };
    // OpenSSL before 3.2 creates an X.509 version 1 certificate with this command.
    let PemPair { certificate, key } = create("| openssl x509 -req");
    let raw_credentials = RawCredentials { certificate, key: key.into(), ..etcd.credentials() };
    etcd.client(&raw_credentials).status(CALL_TIMEOUT).await.unwrap();

    etcd.serve(&create("-x509"));
    let error = etcd.client(&raw_credentials).status(CALL_TIMEOUT).await.unwrap_err().to_string();
    assert!(error.contains("basicConstraints=CA:FALSE"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_client_certificate_is_reported_until_it_is_reissued_or_retired() {
    let mut cluster = AdoptedCluster::new().await;
    cluster.assert_rejected(Method::POST, "/client-certificates", json!({"name": "app"}), "rotate the CA").await;
    cluster.call_ok(Method::PUT, "/ca", ca_body(cluster.etcd.pki())).await;
    for name in ["app", "old"] {
        cluster.call_ok(Method::POST, "/client-certificates", json!({"name": name})).await;
    }
    assert!(
        cluster.api.get("/audit").await.to_string().contains(", OU=old, SHA-256 "),
        "migration 0043 reads this form"
    );

    let is_issued =
        async || cluster.call(Method::POST, "/client-certificates", json!({"name": "app"})).await.0.is_success();
    cluster.app.clock.set_error(2 * 3_600_000);
    assert!(!is_issued().await, "a certificate from a fast clock is not valid yet");
    cluster.app.clock.set_error(0);
    assert!(is_issued().await);

    cluster.app.clock.advance(336 * 86_400_000);
    cluster.api = cluster.app.api_as(Role::Admin, true).await;
    let reported = async || cluster.api.get("/findings").await.to_string().matches("client_certificate_expiry").count();

    crate::support::until("both are reported", async || reported().await == 2).await;
    cluster.call_ok(Method::POST, "/client-certificates", json!({"name": "app"})).await;
    cluster.call_ok(Method::DELETE, "/client-certificates/old", Value::Null).await;
    crate::support::until("neither is reported", async || reported().await == 0).await;
}
