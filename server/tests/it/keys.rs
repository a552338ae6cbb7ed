//! The key API over HTTP, on a real etcd cluster that is adopted without hosts. These tests cover encodings, large
//! numbers
//! and races end to end. Pure rules have unit tests next to their code.

mod crash;
mod edge_cases;
mod edits;
mod files;
mod formats;
mod input;
mod maintenance;
mod permissions;
mod reading;
mod roles;
mod snapshots;
mod soak_kubernetes;

use crate::support::{App, send_json, until};
use quorate_domain::Role;
use quorate_testkit::etcd::EtcdCluster;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};

/// A console with one adopted cluster, and an API token for each of the three roles.
pub(crate) struct ClusterFixture {
    pub(crate) app: App,
    etcd: EtcdCluster,
    pub(crate) cluster: String,
    tokens: [String; 3],
    pub(crate) http: Client,
}

impl ClusterFixture {
    /// Starts and adopts a cluster with `members` members.
    pub(crate) async fn new(members: usize) -> Self {
        Self::with_cluster(EtcdCluster::start(members).await, Value::Null).await
    }

    /// Adopts a running cluster with `credentials`, which may be null.
    pub(crate) async fn with_cluster(etcd: EtcdCluster, credentials: Value) -> Self {
        let app = App::with_users().await;
        let tokens = [
            app.token(Role::Viewer, true).await,
            app.token(Role::Operator, true).await,
            app.token(Role::Admin, true).await,
        ];
        let mut fixture = Self { app, etcd, cluster: String::new(), tokens, http: Client::new() };
        fixture.adopt(credentials).await;
        fixture
    }

    async fn adopt(&mut self, credentials: Value) {
        self.cluster = self.adopt_cluster("orders", &self.etcd, credentials).await;
    }

    /// Adopts another cluster and returns its ID.
    pub(crate) async fn adopt_cluster(&self, name: &str, etcd: &EtcdCluster, credentials: Value) -> String {
        self.adopt_endpoint(name, etcd.member(0).client_url(), credentials).await
    }

    async fn adopt_endpoint(&self, name: &str, endpoint: &str, credentials: Value) -> String {
        let mut params = json!({"name": name, "endpoint": endpoint});
        if !credentials.is_null() {
            params["access"] = self.json(Method::POST, "/credentials", credentials).await["id"].clone();
        }
        let plan = self.json(Method::POST, "/plans", json!({"kind": "adopt_cluster", "params": params})).await;
        let start = json!({"kind": "adopt_cluster", "params": plan["params"], "digest": plan["digest"]});
        let started = self.json(Method::POST, "/operations", start).await;
        self.wait_until_done(&started).await;
        let clusters = self.json(Method::GET, "/clusters", Value::Null).await;
        let mut clusters = clusters.as_array().expect("clusters").iter();
        let cluster = clusters.find(|cluster| cluster["name"] == name).expect("it is listed");
        let cluster = cluster["id"].as_str().expect("an id").to_owned();
        let path = format!("/clusters/{cluster}");
        until("the cluster is seen", async || !self.json(Method::GET, &path, Value::Null).await["leader"].is_null())
            .await;
        cluster
    }

    /// Waits until the operation that this response started is done.
    pub(crate) async fn wait_until_done(&self, started: &Value) {
        self.app.wait_until_done(&self.tokens[2], started["operation"].as_str().expect("an id")).await;
    }

    pub(crate) fn request(&self, role: Role, method: Method, path: &str) -> RequestBuilder {
        let token = &self.tokens[Role::ALL.iter().position(|candidate| *candidate == role).expect("a role")];
        self.http.request(method, self.app.url(&format!("/api/v1{path}"))).bearer_auth(token)
    }

    /// Sends a request as admin, asserts success and returns the JSON response. A null `body` is not sent.
    pub(crate) async fn json(&self, method: Method, path: &str, body: Value) -> Value {
        let mut request = self.request(Role::Admin, method, path);
        if !body.is_null() {
            request = request.json(&body);
        }
        let response = request.send().await.expect(path);
        let status = response.status();
        let response_body = response.json().await.unwrap_or(Value::Null);
        assert!(status.is_success(), "{path}: {status} {response_body}");
        response_body
    }

    /// Builds a request for a path under `/clusters/{id}`.
    pub(crate) fn cluster_request(
        &self,
        role: Role,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
    ) -> RequestBuilder {
        self.request(role, method, &format!("/clusters/{}{path}", self.cluster)).query(query)
    }

    /// Sends a GET for a cluster path as admin and asserts success.
    pub(crate) async fn get(&self, path: &str, query: &[(&str, &str)]) -> Value {
        let (status, response) = send_json(self.cluster_request(Role::Admin, Method::GET, path, query)).await;
        assert_eq!(status, StatusCode::OK, "{path} {query:?}: {response}");
        response
    }

    /// Sends a POST for a cluster path as admin.
    async fn post(&self, path: &str, body: Value) -> (StatusCode, Value) {
        send_json(self.cluster_request(Role::Admin, Method::POST, path, &[]).json(&body)).await
    }

    /// Writes a key as admin. A `mod_revision` of 0 creates the key.
    async fn put(&self, key: &str, mod_revision: u64, value: &str) -> (StatusCode, Value) {
        self.put_with(json!({"key": key, "seen": mod_revision.to_string(), "value": value})).await
    }

    async fn put_with(&self, body: Value) -> (StatusCode, Value) {
        send_json(self.cluster_request(Role::Admin, Method::PUT, "/keys/value", &[]).json(&body)).await
    }

    /// Creates a key as admin and returns its revision.
    async fn create_key(&self, key: &str, value: &str) -> u64 {
        let (status, response) = self.put(key, 0, value).await;
        assert_eq!((status, &response["outcome"]), (StatusCode::OK, &json!("done")), "{key}: {response}");
        parse_u64(&response["revision"])
    }

    async fn get_raw(&self, key: &str) -> Response {
        self.cluster_request(Role::Admin, Method::GET, "/keys/value/raw", &[("key", key)]).send().await.expect("answer")
    }

    /// Reads the raw value of `key` as admin.
    async fn value_bytes(&self, key: &str) -> Vec<u8> {
        let response = self.get_raw(key).await;
        assert_eq!(response.status(), StatusCode::OK, "{key}");
        response.bytes().await.expect("bytes").to_vec()
    }

    /// Lists the names under `prefix`, following all pages.
    async fn list_names(&self, role: Role, prefix: &str, separator: &str, limit: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut after: Option<String> = None;
        loop {
            let mut query = vec![("prefix", prefix), ("separator", separator), ("limit", limit)];
            query.extend(after.as_deref().map(|after| ("after", after)));
            let (status, page) = send_json(self.cluster_request(role, Method::GET, "/keys", &query)).await;
            assert_eq!(status, StatusCode::OK, "{page}");
            let entries = page["entries"].as_array().expect("entries");
            names.extend(entries.iter().map(|entry| entry["name"].as_str().expect("a name").to_owned()));
            after = page["next"].as_str().map(str::to_owned);
            if after.is_none() {
                return names;
            }
        }
    }
}

/// Parses a 64-bit number that the API encodes as a JSON string.
fn parse_u64(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{value} is no 64-bit number"))
}

/// Returns the name of the first invalid field in a problem response.
pub(crate) fn error_field(problem: &Value) -> &str {
    problem["fields"][0]["field"].as_str().unwrap_or_default()
}
