//! The key browser over HTTP, on real etcd that is adopted as a person would: without a host. What bytes, numbers and
//! races do on the way is asked here; rules that are pure are asked beside their code.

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

/// A console that has a cluster, and its three users with tokens.
pub(crate) struct ClusterFixture {
    pub(crate) app: App,
    etcd: EtcdCluster,
    pub(crate) cluster: String,
    tokens: [String; 3],
    pub(crate) http: Client,
}

impl ClusterFixture {
    /// Over a new cluster of so many members.
    pub(crate) async fn new(members: usize) -> Self {
        Self::with_cluster(EtcdCluster::start(members).await, Value::Null).await
    }

    /// Over a cluster that wants this of its clients.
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

    /// Takes another cluster in; answers its id.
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

    /// As admin, expecting success; null sends no body.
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

    /// Something below this cluster.
    pub(crate) fn cluster_request(
        &self,
        role: Role,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
    ) -> RequestBuilder {
        self.request(role, method, &format!("/clusters/{}{path}", self.cluster)).query(query)
    }

    /// GET as admin, expecting success.
    pub(crate) async fn get(&self, path: &str, query: &[(&str, &str)]) -> Value {
        let (status, response) = send_json(self.cluster_request(Role::Admin, Method::GET, path, query)).await;
        assert_eq!(status, StatusCode::OK, "{path} {query:?}: {response}");
        response
    }

    /// POST as admin.
    async fn post(&self, path: &str, body: Value) -> (StatusCode, Value) {
        send_json(self.cluster_request(Role::Admin, Method::POST, path, &[]).json(&body)).await
    }

    /// Writes a key as admin; `seen` 0 makes it.
    async fn put(&self, key: &str, mod_revision: u64, value: &str) -> (StatusCode, Value) {
        self.put_with(json!({"key": key, "seen": mod_revision.to_string(), "value": value})).await
    }

    async fn put_with(&self, body: Value) -> (StatusCode, Value) {
        send_json(self.cluster_request(Role::Admin, Method::PUT, "/keys/value", &[]).json(&body)).await
    }

    /// Makes a key as admin; its revision.
    async fn create_key(&self, key: &str, value: &str) -> u64 {
        let (status, response) = self.put(key, 0, value).await;
        assert_eq!((status, &response["outcome"]), (StatusCode::OK, &json!("done")), "{key}: {response}");
        parse_u64(&response["revision"])
    }

    async fn get_raw(&self, key: &str) -> Response {
        self.cluster_request(Role::Admin, Method::GET, "/keys/value/raw", &[("key", key)]).send().await.expect("answer")
    }

    /// The bytes of a value, as admin.
    async fn value_bytes(&self, key: &str) -> Vec<u8> {
        let response = self.get_raw(key).await;
        assert_eq!(response.status(), StatusCode::OK, "{key}");
        response.bytes().await.expect("bytes").to_vec()
    }

    /// The names below `prefix`, all pages.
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

/// A 64-bit number.
fn parse_u64(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{value} is no 64-bit number"))
}

/// The field that a problem is about.
pub(crate) fn error_field(problem: &Value) -> &str {
    problem["fields"][0]["field"].as_str().unwrap_or_default()
}
