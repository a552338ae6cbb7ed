//! The AWS credential chain. Chains are built only by `AwsFixture::chain`, which points instance metadata and STS at a
//! loopback server and ignores the environment of the test process.

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use quorate_backup_storage::{AwsChain, Vault, VaultError, VaultSecrets};
use quorate_domain::backups::snapshots::{S3Credentials, VaultLocation};
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, Requirements, SECRET_ACCESS_KEY, Server};
use serde_json::json;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

const TOKEN: &str = "session-token";
const FUTURE_EXPIRY: &str = "2999-01-01T00:00:00Z";
const ROLE_ARN_VARIABLE: (&str, &str) = ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/backup");
const INSTANCE_ROLE_PATH: &str = "/latest/meta-data/iam/security-credentials/backup";

/// A bucket, the services that issue credentials for it, and a home directory.
struct AwsFixture {
    s3: Server,
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
    home: TempDir,
}

fn credentials(expiration: &str) -> String {
    let credentials = json!({
        "Code": "Success", "Version": 1, "AccessKeyId": ACCESS_KEY_ID, "SecretAccessKey": SECRET_ACCESS_KEY, "Token": TOKEN,
        "SessionToken": TOKEN, "Expiration": expiration,
    });
    credentials.to_string()
}

async fn respond(request: Request) -> Result<String, StatusCode> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, 4096).await.unwrap();
    let has_header = |name: &str, value: &str| parts.headers.get(name).is_some_and(|header| header == value);
    let has_imds_token = has_header("x-aws-ec2-metadata-token", "imds-token");
    match parts.uri.path() {
        "/latest/api/token" => Ok("imds-token".into()),
        "/latest/meta-data/iam/security-credentials/" if has_imds_token => Ok("backup".into()),
        INSTANCE_ROLE_PATH if has_imds_token => Ok(credentials(FUTURE_EXPIRY)),
        "/container" if has_header("authorization", "container-token") => Ok(credentials(FUTURE_EXPIRY)),
        "/expired" => Ok(credentials("2001-01-01T00:00:00Z")),
        "/sts/" if String::from_utf8_lossy(&body).contains("WebIdentityToken=pod-token&") => Ok(format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>{ACCESS_KEY_ID}</AccessKeyId><SecretAccessKey>{SECRET_ACCESS_KEY}</SecretAccessKey>\
             <SessionToken>{TOKEN}</SessionToken><Expiration>{FUTURE_EXPIRY}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        )),
        _ => Err(StatusCode::FORBIDDEN),
    }
}

impl AwsFixture {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let services = Router::new().fallback(move |request: Request| {
            log.lock().unwrap().push(request.uri().path().to_owned());
            respond(request)
        });
        tokio::spawn(async move { axum::serve(listener, services).await });
        let s3 =
            Server::start_with_requirements(Requirements { session_token: Some(TOKEN), ..Requirements::default() })
                .await;
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        Self { s3, url, requests, home }
    }

    fn endpoint(&self) -> String {
        format!("http://{}", self.s3.address)
    }

    /// Writes a file in the home directory and returns its path.
    fn write_home_file(&self, name: &str, content: &str) -> String {
        let path = self.home.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    fn chain(&self, variables: &[(&str, &str)]) -> AwsChain {
        let (sts, home) = (format!("{}/sts", self.url), self.home.path().display().to_string());
        let loopback =
            [("AWS_EC2_METADATA_SERVICE_ENDPOINT", self.url.as_str()), ("AWS_ENDPOINT_URL_STS", &sts), ("HOME", &home)];
        let environment = variables.iter().chain(&loopback).map(|&(name, value)| (name.to_owned(), value.to_owned()));
        AwsChain::new(&[format!("{}/{BUCKET}/", self.endpoint()), "s3://at-aws".into()], environment.collect())
    }

    async fn probe(&self, chain: &AwsChain) -> Result<(), VaultError> {
        open(chain, &self.endpoint(), "", BUCKET)?.probe().await
    }

    /// The paths requested since the last call.
    fn take_requested_paths(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

/// Opens backup storage that uses `chain`, without sending a request.
fn open(chain: &AwsChain, endpoint: &str, region: &str, bucket: &str) -> Result<Vault, VaultError> {
    let location = VaultLocation::S3 {
        endpoint: endpoint.into(),
        region: region.into(),
        bucket: bucket.into(),
        prefix: String::new(),
        access_key_id: String::new(),
        credentials: S3Credentials::AwsChain,
        ca_certificate: String::new(),
        checksums: false,
    };
    Vault::open(&location, None, &VaultSecrets { aws_chain: chain.clone(), ..VaultSecrets::default() })
}

fn profile_keys(secret: &str) -> String {
    format!("aws_access_key_id = {ACCESS_KEY_ID}\naws_secret_access_key={secret}\naws_session_token = {TOKEN}\n")
}

#[tokio::test]
async fn environment_credentials_override_the_profile_and_an_edited_profile_is_reloaded() {
    let aws = AwsFixture::start().await;
    aws.write_home_file(".aws/credentials", &format!("[default]\n{}", profile_keys("wrong")));
    let variables = [
        ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
        ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
        ("AWS_SESSION_TOKEN", TOKEN),
    ];
    aws.probe(&aws.chain(&variables)).await.unwrap();

    let chain = aws.chain(&[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")]);
    let error = aws.probe(&chain).await.unwrap_err();
    assert!(error.field() == Some("credentials") && error.to_string().contains("SignatureDoesNotMatch"), "{error}");
    let saved_on_windows =
        format!("\u{feff}[default]\n# comment\n{}", profile_keys(SECRET_ACCESS_KEY)).replace('\n', "\r\n");
    aws.write_home_file(".aws/credentials", &saved_on_windows);
    aws.probe(&chain).await.unwrap();
    assert_eq!(aws.take_requested_paths(), [""; 0]);
}

#[tokio::test]
async fn a_named_profile_can_hold_keys_or_a_credential_process() {
    let aws = AwsFixture::start().await;
    let output = aws.write_home_file("output.json", &credentials(FUTURE_EXPIRY));
    let config = format!(
        "[profile keys]\n{}[profile process]\ncredential_process = cat {output}\n",
        profile_keys(SECRET_ACCESS_KEY)
    );
    let config = aws.write_home_file("config", &config);
    for profile in ["keys", "process"] {
        aws.probe(&aws.chain(&[("AWS_CONFIG_FILE", &config), ("AWS_PROFILE", profile)])).await.expect(profile);
    }
    assert_eq!(aws.take_requested_paths(), [""; 0]);
}

#[tokio::test]
async fn role_credentials_are_cached_until_they_expire() {
    let aws = AwsFixture::start().await;
    let token = aws.write_home_file("pod-token", "pod-token");
    aws.probe(&aws.chain(&[ROLE_ARN_VARIABLE, ("AWS_WEB_IDENTITY_TOKEN_FILE", &token)])).await.unwrap();
    assert_eq!(aws.take_requested_paths(), ["/sts/"]);

    let (url, token) = (format!("{}/container", aws.url), aws.write_home_file("container-token", "container-token\n"));
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token)];
    aws.probe(&aws.chain(&container)).await.unwrap();
    assert_eq!(aws.take_requested_paths(), ["/container"]);

    let instance = aws.chain(&[]);
    aws.probe(&instance).await.unwrap();
    aws.probe(&instance).await.unwrap();
    assert_eq!(aws.take_requested_paths().iter().filter(|path| *path == INSTANCE_ROLE_PATH).count(), 1);

    aws.probe(&aws.chain(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/expired", aws.url))])).await.unwrap();
    assert!(aws.take_requested_paths().len() > 1);
}

#[tokio::test]
async fn failing_credential_source_is_reported_without_fallback_to_the_instance_role() {
    let aws = AwsFixture::start().await;
    let token = aws.write_home_file("pod-token", "revoked-token");
    let error = aws
        .probe(&aws.chain(&[ROLE_ARN_VARIABLE, ("AWS_WEB_IDENTITY_TOKEN_FILE", &token)]))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("web identity failed") && !error.contains("revoked-token"), "{error}");
    assert_eq!(aws.take_requested_paths(), ["/sts/"]);

    let error = aws.probe(&aws.chain(&[("AWS_EC2_METADATA_DISABLED", "true")])).await.unwrap_err();
    assert!(error.to_string().contains("no credentials found"), "{error}");
}

#[tokio::test]
async fn only_allowed_buckets_may_use_the_aws_credential_chain() {
    let aws = AwsFixture::start().await;
    let (chain, endpoint) = (aws.chain(&[]), aws.endpoint());
    assert!(open(&chain, "", "eu-west-1", "at-aws").is_ok());
    for (endpoint, region, bucket, field) in [
        (endpoint.as_str(), "", "at-aws", "credentials"),
        ("http://127.0.0.1:9", "", BUCKET, "credentials"),
        ("", "", BUCKET, "credentials"),
        ("", "localhost/", "at-aws", "region"),
    ] {
        assert_eq!(open(&chain, endpoint, region, bucket).unwrap_err().field(), Some(field), "{endpoint} {bucket}");
    }
    assert!(!format!("{:?}", aws.chain(&[("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY)])).contains(SECRET_ACCESS_KEY));
}
