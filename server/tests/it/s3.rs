//! S3 backup storage through the API: session tokens, a private CA, Object Lock and the AWS credential chain.

use crate::support::{Api, App};
use quorate_domain::Role;
use quorate_testkit::app::text;
use quorate_testkit::json::ReplyExt;
use quorate_testkit::pki::Pki;
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, Requirements, SECRET_ACCESS_KEY, Server};
use reqwest::Method;
use serde_json::{Value, json};

async fn app_with_allowed_buckets(buckets: &[String]) -> (App, Api) {
    let app = App::with_settings(|settings| settings.aws_credential_buckets = buckets.to_vec()).await;
    app.add_user("admin", Role::Admin).await;
    let api = app.api_as(Role::Admin, true).await;
    (app, api)
}

impl Api {
    /// Asserts that creating the storage fails with an error on `field`, and returns the error message.
    async fn expect_storage_error(&self, body: &Value, field: &str) -> String {
        let problem = self.try_post("/vaults", body.clone()).await.assert_invalid(field);
        text(&problem["fields"][0]["message"])
    }

    /// Creates the storage, checks that its stored settings work, and returns its path.
    async fn create_storage(&self, body: &Value) -> String {
        let path = format!("/vaults/{}", text(&self.post("/vaults", body.clone()).await["id"]));
        assert_eq!(self.post(&format!("{path}/try"), json!({})).await["problem"], "");
        path
    }
}

fn storage_body(scheme: &str, server: &Server) -> Value {
    let endpoint = format!("{scheme}://{}", server.address);
    let location = json!({"kind": "s3", "endpoint": endpoint, "bucket": BUCKET, "access_key_id": ACCESS_KEY_ID});
    json!({"name": "remote", "place": location, "secret_access_key": SECRET_ACCESS_KEY, "encryption": "none"})
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_session_token_is_stored_with_its_access_key_and_never_returned() {
    const TOKEN: &str = "temporary-token";
    let server =
        Server::start_with_requirements(Requirements { session_token: Some(TOKEN), ..Requirements::default() }).await;
    let ((app, api), mut body) = (app_with_allowed_buckets(&[]).await, storage_body("http", &server));
    assert!(api.expect_storage_error(&body, "session_token").await.contains("InvalidToken"));
    body["session_token"] = json!("two\u{1}parts");
    assert!(api.expect_storage_error(&body, "session_token").await.contains("invalid character"));
    body["session_token"] = json!(format!("{TOKEN}\n"));
    let path = api.create_storage(&body).await;

    let renamed = api.call_ok(Method::PUT, &path, json!({"name": "renamed", "place": body["place"]})).await;
    let visible = format!("{renamed} {:?}", app.audit_log().await);
    assert!(!visible.contains(TOKEN) && !visible.contains(SECRET_ACCESS_KEY), "{visible}");
    let (_, problem) = api.try_put(&path, storage_body("http", &server)).await;
    assert_eq!(problem["fields"][0]["field"], "session_token", "a new key drops the old token: {problem}");
    body["secret_access_key"] = Value::Null;
    assert!(api.expect_storage_error(&body, "session_token").await.contains("Enter the secret access key"));
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_access_key_is_not_used_for_another_endpoint() {
    let (server, other) = (Server::start().await, Server::start().await);
    let (_app, api) = app_with_allowed_buckets(&[]).await;
    let path = api.create_storage(&storage_body("http", &server)).await;

    let moved = storage_body("http", &other);
    let without_secret = json!({"name": "remote", "place": moved["place"]});
    api.try_put(&path, without_secret).await.assert_invalid("secret_access_key");
    api.try_put(&path, moved).await.assert_success();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endpoint_with_a_private_ca_is_trusted_only_with_its_certificate() {
    let (pki, other_ca) = (Pki::new("storage CA"), Pki::new("other CA").ca_pem());
    let tls = Some(pki.member(&["127.0.0.1"]));
    let server = Server::start_with_requirements(Requirements { tls, ..Requirements::default() }).await;
    let ((_app, api), mut body) = (app_with_allowed_buckets(&[]).await, storage_body("https", &server));
    for (pem, expected) in [
        ("", "unknown CA"),
        (&other_ca, "unknown CA"),
        ("/etc/ssl/ca.pem", "Invalid CA certificate"),
        ("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----", "Invalid CA certificate"),
        (&pki.client("key").key, "Remove the private key"),
    ] {
        body["place"]["ca_certificate"] = json!(pem);
        let message = api.expect_storage_error(&body, "ca_certificate").await;
        assert!(message.contains(expected), "{message}");
    }
    let indented_bundle = format!("\u{feff}{other_ca}# comment\n{}", pki.ca_pem()).replace('\n', "\r\n  ");
    body["place"]["ca_certificate"] = json!(indented_bundle);
    api.create_storage(&body).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_with_object_lock_accepts_uploads_with_checksums() {
    let server = Server::start_with_requirements(Requirements { object_lock: true, ..Requirements::default() }).await;
    let ((_app, api), mut body) = (app_with_allowed_buckets(&[]).await, storage_body("http", &server));
    assert!(api.expect_storage_error(&body, "checksums").await.contains("requires upload checksums"));
    body["place"]["checksums"] = json!(true);
    api.create_storage(&body).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn switching_to_the_aws_credential_chain_needs_an_allowed_bucket_and_deletes_the_access_key() {
    let server = Server::start().await;
    let (endpoint, with_key) = (format!("http://{}", server.address), storage_body("http", &server));
    let location =
        json!({"kind": "s3", "endpoint": endpoint, "bucket": BUCKET, "credentials": "aws_chain", "access_key_id": ""});
    let (body, entry) =
        (json!({"name": "remote", "place": location, "encryption": "none"}), format!("{endpoint}/{BUCKET}"));
    let (_app, api) = app_with_allowed_buckets(&[]).await;
    let message = api.expect_storage_error(&body, "credentials").await;
    assert!(message.contains(&format!("Add \"{entry}\" to aws_credential_buckets")), "{message}");

    let (app, api) = app_with_allowed_buckets(&[entry]).await;
    let path = api.create_storage(&with_key).await;
    assert_eq!(api.call_ok(Method::PUT, &path, body).await["place"]["credentials"], "aws_chain");
    assert!(app.audit_log().await.iter().any(|row| row.contains("with the AWS credential chain")));
    let without_secret = json!({"place": {"credentials": "access_key", "access_key_id": ACCESS_KEY_ID}});
    let (_, problem) = api.try_put(&path, without_secret).await;
    assert_eq!(problem["fields"][0]["field"], "secret_access_key", "the stored key was deleted: {problem}");
}
