//! An admin does everything that takes a key to a hidden folder. A user with one key rule then calls every reading route
//! of the API, every download, page and call of the pages, and no response may have the folder's name.
//!
//! The routes come from the OpenAPI document and from the declarations of the calls. The test fails if a route that takes
//! a key, an operation kind that changes keys, or an action that can name a key was not used on the folder.

use crate::rpc_access::Samples;
use crate::support::{Api, App, read_stream};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, Role};
use quorate_etcd::{GuardedTxn, PutLease, RangeEnd, Write};
use quorate_rules::audit::Content;
use quorate_store::NewAuditEntry;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ValueExt, start_request_body};
use quorate_testkit::until::{until, until_some};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::Command;

const HIDDEN: &str = "payroll";
const HIDDEN_PATRONI: &str = "/service/payroll/";
const OWN_KEY: &str = "/app/mode";
const MINUTE: i64 = 60_000;

const DOWNLOADS: [&str; 9] = [
    "/transfers/audit",
    "/transfers/clusters/{id}/journals",
    "/transfers/clusters/{id}/support-bundle",
    "/transfers/clusters/{id}/value?key=/app/mode&reveal=true",
    "/transfers/clusters/{id}/export?prefix=/app/&reveal=true",
    "/transfers/clusters/{id}/keys/files/{file}?reveal=true",
    "/transfers/recovery-sheet",
    "/transfers/report",
    "/transfers/snapshots/{id}",
];

struct Route {
    id: String,
    method: Method,
    path: String,
    spec: Value,
}

struct Scenario {
    app: App,
    etcd: EtcdCluster,
    admin: Api,
    cluster: String,
    document: Value,
    routes: Vec<Route>,
    /// The routes and operation kinds that have succeeded with the hidden name in their request.
    used: BTreeSet<String>,
}

/// The text of each response, by route.
type Responses = BTreeMap<String, String>;

#[tokio::test(flavor = "multi_thread")]
async fn no_response_to_a_user_with_a_key_rule_has_the_name_of_a_hidden_folder() {
    assert_no_leak(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_no_page_or_released_hold_has_the_name_of_a_hidden_folder() {
    assert_no_leak(true).await;
}

async fn assert_no_leak(is_soak: bool) {
    let mut scenario = Scenario::start().await;
    scenario.lose_keys_and_patroni_leader().await;
    if is_soak {
        scenario.hold_and_release_snapshot().await;
    }
    scenario.defragment_and_delete_patroni_cluster().await;
    scenario.edit_keys().await;
    scenario.change_many_keys().await;
    scenario.configure().await;
    scenario.assert_everything_was_done(is_soak).await;
    scenario.store_earlier_and_future_records().await;

    let rules = json!([{"prefix": "/app/", "read": true, "write": true, "delete": true}]);
    let path = format!("/users/{}/key-rules", scenario.app.user_id("operator").await);
    scenario.admin.call_ok(Method::PUT, &path, rules).await;
    let reader = scenario.app.api_as(Role::Operator, true).await;
    let ids = scenario.ids().await;
    let mut responses = scenario.read_api(&reader, &ids, |_| true).await;
    responses.extend(scenario.browse(DOWNLOADS, &ids).await);
    if is_soak {
        let pages = leptos_axum::generate_route_list(quorate_app::App);
        responses.extend(scenario.browse(pages.iter().map(|page| page.path()), &ids).await);
        assert!(responses["/operations/{id}"].contains("your key rules"), "the pages have their data");
    }
    responses.extend(scenario.call_pages(&ids).await);

    let leaks = Vec::from_iter(responses.iter().filter_map(|(route, text)| {
        let (before, after) = text.split_once(HIDDEN)?;
        Some(format!(
            "{route}: {}{HIDDEN}{after:.80}",
            &before[before.floor_char_boundary(before.len().saturating_sub(200))..]
        ))
    }));
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));

    // The user sees their own names, and is told about the rest.
    for (route, expected) in [
        ("list_audit_events", "orders /app/mode"),
        ("list_audit_events", "Records are redacted"),
        ("export_audit_events", "audit-partial"),
        ("list_cluster_patroni_scopes", "shop-1"),
        ("list_cluster_patroni_scopes", "Your key rules apply"),
        ("list_queues", "Your key rules apply"),
        ("get_report", "shop-1"),
        ("get_report", "key rules can hide Patroni clusters"),
        ("make_plan", "Patroni"),
        ("get_operation", "can make Patroni demote a primary"),
        ("/transfers/audit", "audit-partial"),
        ("/transfers/report", "shop-1"),
    ] {
        assert!(responses[route].contains(expected), "{route} lacks {expected}: {}", responses[route]);
    }
    for filter in ["text", "object"] {
        assert_eq!(reader.get(&format!("/audit?{filter}={HIDDEN}")).await["events"], json!([]), "{filter}");
    }

    // The name is still there for an admin, so its absence above means something.
    let with_name = "list_audit_events export_audit_events list_cluster_patroni_scopes get_report list_findings \
        list_alerts list_silences metrics get_operation get_approval list_queues list_key_files list_key_undos make_plan \
        get_cluster_space";
    let unrestricted = scenario.read_api(&scenario.admin, &ids, |id| with_name.split(' ').any(|name| name == id)).await;
    assert!(unrestricted["get_operation"].contains("Patroni cluster payroll-old"));
    let without_name = Vec::from_iter(with_name.split(' ').filter(|route| !unrestricted[*route].contains(HIDDEN)));
    assert_eq!(without_name, [""; 0]);
    assert_eq!(scenario.admin.get("/audit/verify").await["finding"], "whole");
}

impl Scenario {
    async fn start() -> Self {
        let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
        let mut keys = Vec::from_iter((0..30).map(|number| (format!("/payroll/lost/{number}"), "1".to_owned())));
        keys.extend((0..30).map(|number| (format!("/other/{number}"), "1".to_owned())));
        for (prefix, node) in [(HIDDEN_PATRONI, "payroll-1"), ("/app/shop/", "shop-1")] {
            let member = (format!("members/{node}"), r#"{"state":"running","version":"4.1.5"}"#);
            let config = r#"{"retry_timeout":1}"#;
            let state = [("config".into(), config), ("initialize".into(), "7"), ("leader".into(), node), member];
            keys.extend(state.map(|(key, value)| (format!("{prefix}{key}"), value.to_owned())));
        }
        let put =
            |(key, value): (String, String)| Write::Put { key: key.into(), value: value.into(), lease: PutLease::None };
        let change = GuardedTxn { guards: Vec::new(), writes: keys.into_iter().map(put).collect() };
        etcd.client(0).guarded_txn(&change, SETTLE_TIMEOUT).await.unwrap();

        let admin = app.api_as(Role::Admin, true).await;
        let cluster = admin.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
        let (document, mut routes) = (quorate_server::api::document(), Vec::new());
        for (path, item) in document["paths"].as_object().unwrap() {
            routes.extend(item.as_object().unwrap().iter().map(|(method, spec)| Route {
                id: spec["operationId"].expect_str().to_owned(),
                method: method.to_uppercase().parse().unwrap(),
                path: path.trim_start_matches("/api/v1").replace("/clusters/{id}", &format!("/clusters/{cluster}")),
                spec: spec.clone(),
            }));
        }
        Self { app, etcd, admin, cluster, document, routes, used: BTreeSet::new() }
    }

    /// Calls a route as the admin. `id` replaces its placeholder, and `input` is its body or else its query.
    async fn call(&mut self, name: &str, id: &str, input: Value) -> Value {
        let route = self.routes.iter().find(|route| route.id == name).unwrap();
        let request = self.admin.request(route.method.clone(), &with_id(&route.path, id));
        let request = match &input {
            Value::Null => request,
            _ if route.spec["requestBody"].is_null() => request.query(&input),
            _ => request.json(&input),
        };
        let response = request.send().await.unwrap();
        let (status, text) = (response.status(), response.text().await.unwrap());
        assert!(status.is_success(), "{name}: {status} {text}");
        self.used.extend(input.to_string().contains(HIDDEN).then(|| name.to_owned()));
        serde_json::from_str(&text).unwrap_or_default()
    }

    async fn run(&mut self, kind: &str, mut params: Value) {
        params["cluster"] = json!(self.cluster);
        let plan = self.call("make_plan", "", json!({"kind": kind, "params": params})).await;
        let started = self.admin.post("/operations", start_request_body(kind, &plan)).await;
        self.admin.wait_until_done(started["operation"].expect_str()).await;
        self.used.insert(kind.to_owned());
    }

    async fn put(&mut self, key: &str, seen: &Value) -> Value {
        self.call("put_key", "", json!({"key": key, "seen": seen, "value": seen})).await["revision"].clone()
    }

    /// Moves the clock, and compares the cluster with its record.
    async fn pass(&self, millis: i64) {
        self.app.clock.advance(millis);
        self.app.console.backups.intact_until(&self.cluster.parse::<ClusterId>().unwrap()).await;
        self.app.console.monitoring.refresh().await.unwrap();
    }

    async fn lose_keys_and_patroni_leader(&mut self) {
        let (console, id) = (&self.app.console, self.cluster.parse::<ClusterId>().unwrap());
        for _ in 0..2 {
            self.app.clock.advance(5 * MINUTE);
            let is_compared = async || console.backups.intact_until(&id).await == Some(console.now());
            until(SETTLE_TIMEOUT, "the keys are compared", is_compared).await;
        }
        for prefix in ["/payroll/lost/", "/service/payroll/leader"] {
            self.delete_directly(prefix).await;
        }
        until(SETTLE_TIMEOUT, "both losses fire an alert", async || {
            self.pass(MINUTE / 2).await;
            let alerts = self.admin.get("/alerts").await.to_string();
            alerts.contains("keys_deleted") && alerts.contains("patroni_leader_lost")
        })
        .await;

        let silence = json!({
            "cluster": self.cluster, "code": "patroni_paused", "subject": HIDDEN_PATRONI, "severity": "warning",
            "until": self.app.console.now().plus_millis(600 * MINUTE), "reason": "planned",
        });
        let ended = self.call("create_silence", "", silence.clone()).await;
        self.call("end_silence", ended["id"].expect_str(), Value::Null).await;
        self.call("create_silence", "", silence).await;
        self.call("accept_loss", "", json!({"code": "keys_deleted"})).await;
    }

    async fn put_directly(&self, keys: impl IntoIterator<Item = (String, &'static str)>) {
        let put = |(key, value): (String, &str)| Write::Put {
            key: key.into(),
            value: value.to_owned().into(),
            lease: PutLease::None,
        };
        let change = GuardedTxn { guards: Vec::new(), writes: keys.into_iter().map(put).collect() };
        self.etcd.client(0).guarded_txn(&change, SETTLE_TIMEOUT).await.unwrap();
    }

    async fn delete_directly(&self, prefix: &str) {
        let end = RangeEnd::of_prefix(prefix.as_bytes());
        self.etcd.client(0).delete_range(prefix.as_bytes(), &end, SETTLE_TIMEOUT).await.unwrap();
    }

    async fn take_snapshot(&mut self) -> String {
        let id = self.call("take_snapshot", "", json!({})).await["id"].expect_str().to_owned();
        self.wait_for(&format!("/snapshots/{id}"), "state", "good").await;
        id
    }

    async fn hold_and_release_snapshot(&mut self) {
        self.put_directly((0..60).map(|number| (format!("/payroll/held/{number}"), "1"))).await;
        let held = self.take_snapshot().await;
        self.delete_directly("/payroll/held/").await;
        self.app.clock.advance(MINUTE);
        self.take_snapshot().await;

        let path = format!("/snapshots/{held}");
        let is_held = async || self.admin.get(&path).await["hold"].to_string().contains(HIDDEN);
        until(SETTLE_TIMEOUT, "the last copy of the folder is held", is_held).await;
        self.call("release_snapshot", &held, Value::Null).await;
        self.app.clock.advance(MINUTE);
    }

    /// Afterwards, only the stored plan has the name of this Patroni cluster.
    async fn defragment_and_delete_patroni_cluster(&mut self) {
        let prefix = "/service/payroll-old/";
        let state = [("config", r#"{"retry_timeout":1}"#), ("initialize", "7"), ("leader", "payroll-old-1")];
        self.put_directly(state.map(|(key, value)| (format!("{prefix}{key}"), value))).await;
        self.run("defragment", json!({})).await;
        self.delete_directly(prefix).await;
    }

    async fn edit_keys(&mut self) {
        let (key, new) = ("/payroll/a", json!("0"));
        self.put(OWN_KEY, &new).await;
        let first = self.put(key, &new).await;
        let second = self.put(key, &first).await;
        let restored = self.call("restore_key", "", json!({"key": key, "revision": first, "seen": second})).await;
        let copy = json!({"from": key, "seen": restored["revision"], "to": "/payroll/b", "keep": true});
        let copied = self.call("move_key", "", copy).await;
        self.call("delete_key", "", json!({"key": "/payroll/b", "seen": copied["revision"]})).await;

        // These have a visible key as their object.
        let own = self.put("/app/moved", &new).await;
        self.call("move_key", "", json!({"from": "/app/moved", "seen": own, "to": "/payroll/moved"})).await;

        for is_revoked in [true, false] {
            let lease = self.call("grant_lease", "", json!({"ttl": 3600})).await["id"].clone();
            let put = json!({"key": "/payroll/lock", "seen": "0", "value": "x", "lease": "set", "lease_id": lease});
            self.call("put_key", "", put).await;
            self.call(if is_revoked { "revoke_lease" } else { "keep_lease_alive" }, lease.expect_str(), Value::Null)
                .await;
        }

        self.call("set_key_settings", "", json!({"masked": ["/payroll/a"]})).await;
        self.call("get_key_value", "", json!({"key": key, "reveal": true})).await;
        self.call("export_keys", "", json!({"prefix": "/payroll/", "reveal": true})).await;
        self.call("set_key_settings", "", json!({"masked": ["/payroll/secrets/"]})).await;
    }

    async fn change_many_keys(&mut self) {
        let cluster = self.cluster.clone();
        self.run("copy_keys", json!({"from": cluster, "prefix": "/payroll/a", "to_prefix": "/app/c", "mode": "skip"}))
            .await;
        let snapshot = self.take_snapshot().await;
        self.call("analyze_cluster_space", "", json!({"prefix": "/payroll/"})).await;
        self.call("analyze_snapshot_space", &snapshot, json!({"prefix": "/payroll/"})).await;
        let opened = self.call("open_snapshot", &snapshot, Value::Null).await["id"].expect_str().to_owned();
        self.wait_for(&format!("/opened-snapshots/{opened}"), "phase", "open").await;
        let take = json!({"cluster": cluster, "prefix": "/payroll/moved"});
        let file = self.call("take_keys_of_snapshot", &opened, take.clone()).await["id"].clone();
        let dropped = self.call("take_keys_of_snapshot", &opened, take).await["id"].clone();
        self.call("get_key_file", dropped.expect_str(), Value::Null).await;
        self.call("drop_key_file", dropped.expect_str(), Value::Null).await;

        self.run("delete_keys", json!({"prefix": "/payroll/moved"})).await;
        self.run("import_keys", json!({"file": file, "mode": "skip"})).await;

        self.call("set_continuous_backup", "", json!({"enabled": true})).await;
        let path = format!("/clusters/{cluster}/continuous-backup");
        until(SETTLE_TIMEOUT, "the log has begun", async || self.admin.get(&path).await["windows"][0].is_object())
            .await;
        let revision = self.put("/payroll/undone", &json!("0")).await;
        let path = format!("/clusters/{cluster}/changes?from_revision={0}&to_revision={0}", revision.expect_str());
        let is_recorded = async || self.admin.call(Method::GET, &path, Value::Null).await.0 == StatusCode::OK;
        until(SETTLE_TIMEOUT, "the revision is recorded", is_recorded).await;
        self.run("undo_changes", json!({"from_revision": revision, "to_revision": revision, "prefix": "/payroll/"}))
            .await;
    }

    async fn configure(&mut self) {
        for (route, prefix) in
            [("mark_queue", "/payroll/x/"), ("unmark_queue", "/payroll/x/"), ("mark_queue", "/payroll/y/")]
        {
            self.call(route, "", json!({"prefix": prefix})).await;
        }
        let application = json!({"name": "hr", "prefixes": ["/payroll/"], "client": "grpc", "tls": false});
        self.call("add_application", "", application).await;
        self.call("replace_application_credentials", "hr", json!({"overlap": true})).await;
        self.call("end_old_application_credentials", "hr", Value::Null).await;
        self.call("put_etcd_role", "x", json!({"permissions": [{"key": "/payroll/", "access": "read"}]})).await;
        self.call("put_etcd_user", "x", json!({"password": crate::support::PASSWORD, "roles": ["x"]})).await;
        self.call("delete_etcd_user", "x", Value::Null).await;
        self.call("delete_etcd_role", "x", Value::Null).await;
        self.call("export_audit_events", "", json!({"text": HIDDEN})).await;

        // The denial lists the prefixes that this user may use.
        let viewer = self.app.user_id("viewer").await;
        self.call("set_key_rules", viewer.as_str(), json!([{"prefix": "/payroll/", "read": true}])).await;
        let (viewer, path) =
            (self.app.api_as(Role::Viewer, false).await, format!("/clusters/{}/keys/value", self.cluster));
        assert_eq!(
            viewer.call(Method::GET, &format!("{path}?key={OWN_KEY}"), Value::Null).await.0,
            StatusCode::FORBIDDEN
        );

        self.app.add_user("second", Role::Admin).await;
        self.call("set_two_person_rule", "", json!({"on": true, "reason": "production"})).await;
        let plan = self.admin.plan("delete_keys", json!({"cluster": self.cluster, "prefix": "/payroll/a"})).await;
        let mut request = start_request_body("delete_keys", &plan);
        request["reason"] = json!("unused");
        self.admin.post("/operations", request).await;
    }

    async fn wait_for(&self, path: &str, field: &str, value: &str) {
        until(SETTLE_TIMEOUT, path, async || self.admin.get(path).await[field] == value).await;
    }

    fn takes_key(&self, schema: &Value, seen: &mut BTreeSet<String>) -> bool {
        match (schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()), schema) {
            (Some("Key"), _) => true,
            (Some(name), _) => {
                seen.insert(name.to_owned()) && self.takes_key(&self.document["components"]["schemas"][name], seen)
            }
            (None, Value::Object(fields)) => fields.values().any(|field| self.takes_key(field, seen)),
            (None, Value::Array(items)) => items.iter().any(|item| self.takes_key(item, seen)),
            _ => false,
        }
    }

    async fn assert_everything_was_done(&self, is_soak: bool) {
        let changes = self.routes.iter().filter(|route| route.method != Method::GET && self.read_body(route).is_none());
        let with_key = changes.filter(|route| {
            self.takes_key(&json!([route.spec["parameters"], route.spec["requestBody"]]), &mut BTreeSet::new())
        });
        let kinds = OperationKind::ALL.iter().filter(|kind| kind.properties().changes_keys).map(|kind| kind.name());
        let expected = with_key.map(|route| route.id.as_str()).chain(kinds);
        assert_eq!(
            Vec::from_iter(expected.filter(|name| !self.used.contains(*name))),
            [""; 0],
            "use these on the folder"
        );

        // One denial stands for all, and the stored records cover the others.
        let log = self.app.audit_log().await;
        let mut missing = [Content::Key, Content::ClusterKeys].map(Content::actions).concat();
        missing.retain(|action| (is_soak || action != "snapshot.release") && !action.starts_with("permit."));
        missing.retain(|action| !log.iter().any(|record| record.starts_with(&format!("{action}|"))));
        assert_eq!(missing, [""; 0], "do these actions on the folder");
    }

    /// Earlier releases stored a key only as text, and so could the author of a new action.
    async fn store_earlier_and_future_records(&self) {
        let store = self.app.open_store().await;
        let mut tx = store.begin().await.unwrap();
        for action in
            [Content::Key.actions(), Content::ClusterKeys.actions(), vec!["cluster.new_action".into()]].concat()
        {
            let entry = NewAuditEntry {
                at: self.app.console.now(),
                actor: "operator".into(),
                source: String::new(),
                action,
                object: "orders /payroll/".into(),
                outcome: AuditOutcome::Ok,
                detail: "/payroll/".into(),
            };
            let seq = tx.insert_audit(&entry).await.unwrap();
            tx.set_audit_subject(seq, None).await.unwrap();
        }
        tx.commit().await.unwrap();
    }

    /// The existing objects, by the path segment that precedes their ID and by the type of their ID.
    async fn ids(&self) -> BTreeMap<&'static str, Vec<String>> {
        let mut ids = BTreeMap::from([("ClusterId", vec![self.cluster.clone()])]);
        for (segment, id_type, path) in [
            ("operations", "OperationId", "/operations".to_owned()),
            ("approvals", "ApprovalId", "/approvals".to_owned()),
            ("snapshots", "SnapshotId", "/snapshots".to_owned()),
            ("vaults", "VaultId", "/vaults".to_owned()),
            ("files", "KeyFileId", format!("/clusters/{}/keys/files", self.cluster)),
            ("leases", "LeaseId", format!("/clusters/{}/leases", self.cluster)),
        ] {
            let list = until_some(SETTLE_TIMEOUT, segment, async || {
                let response = self.admin.get(&path).await;
                let list = if response.is_array() { &response } else { &response[segment] };
                list.as_array().filter(|list| !list.is_empty()).cloned()
            });
            let found = Vec::from_iter(list.await.iter().map(|item| item["id"].expect_str().to_owned()));
            ids.extend([(segment, found.clone()), (id_type, found)]);
        }
        ids
    }

    /// The body for a `POST` that only reads.
    fn read_body(&self, route: &Route) -> Option<Value> {
        let copy = json!({"cluster": self.cluster, "from": self.cluster, "prefix": "/app/", "to_prefix": "/app2/", "mode": "skip"});
        Some(match route.id.as_str() {
            "search_keys" => json!({"pattern": "a"}),
            "scan_key_sizes" => json!({"prefix": ""}),
            "compare_keys" => json!({"prefix": "/app/", "other_revision": "2"}),
            "compare_key_values" => json!({"key": OWN_KEY, "other_key": "/app/c"}),
            "preview_key_import" => json!({"mode": "skip"}),
            "make_plan" => json!({"kind": "defragment", "params": {"cluster": self.cluster}}),
            "get_plan_differences" => json!({"kind": "copy_keys", "params": copy}),
            "diagnose_cluster" | "check_cluster_consistency" => json!({}),
            _ => return None,
        })
    }

    async fn read_api(
        &self,
        api: &Api,
        ids: &BTreeMap<&str, Vec<String>>,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Responses {
        let mut responses = Responses::new();
        for route in self.routes.iter().filter(|route| is_wanted(&route.id)) {
            let body = self.read_body(route);
            if route.method != Method::GET && body.is_none() {
                continue;
            }

            for id in &ids_in(&route.path, ids) {
                let request = api.request(route.method.clone(), &with_id(&route.path, id)).query(&query_for(route));
                let text = read(body.iter().fold(request, RequestBuilder::json)).await;
                assert!(!text.contains("Invalid query parameter"), "give {} its parameters in query_for", route.id);
                *responses.entry(route.id.clone()).or_default() += &text;
            }
        }
        let metrics = http_client().get(self.app.url("/metrics")).bearer_auth(&api.token);
        responses.insert("metrics".into(), read(metrics).await);
        responses
    }

    /// Gets each route with the restricted user's session, once for each object that it can name.
    async fn browse<'a>(
        &self,
        routes: impl IntoIterator<Item = &'a str>,
        ids: &BTreeMap<&str, Vec<String>>,
    ) -> Responses {
        let (browser, mut responses) = (self.app.logged_in("operator").await, Responses::new());
        for route in routes {
            let path = route.replace("/clusters/{id}", &format!("/clusters/{}", self.cluster));
            let (path, query) = path.split_once('?').unwrap_or((&path, ""));
            for id in ids_in(path, ids) {
                let text = read(browser.get(format!("{}?{query}", with_id(path, &id)).trim_end_matches('?'))).await;
                assert!(!text.contains("Invalid query parameter"), "{route}: {text}");
                *responses.entry(route.to_owned()).or_default() += &text;
            }
        }
        responses
    }

    /// The declarations do not say which calls only read, so this makes all of them.
    async fn call_pages(&self, ids: &BTreeMap<&str, Vec<String>>) -> Responses {
        let (browser, samples) = (self.app.logged_in("operator").await, Samples(self.document.clone()));
        let mut responses = Responses::from([("/events".to_owned(), text_of(browser.events().await).await)]);
        for endpoint in quorate_app::rpc::endpoints() {
            let name = endpoint.path.trim_start_matches("/rpc/");
            if !["viewer", "operator"].contains(&endpoint.role) || name == "logout" {
                continue;
            }

            let known = |id_type: &str| {
                ids.iter().find(|(name, _)| name.ends_with("Id") && id_type.contains(**name)).map(|(_, found)| found)
            };
            let count = endpoint.arguments.iter().filter_map(|(_, id_type)| known(id_type)).map(Vec::len).max();
            for number in 0..count.unwrap_or(1) {
                let argument = |name: &str, kind: &str| match known(kind).filter(|_| !kind.starts_with("Vec")) {
                    Some(found) => json!(found[number % found.len()]),
                    None if name == "limit" => json!(100),
                    None if kind.ends_with("KeyQuery") => json!({"limit": 1000}),
                    None if kind.ends_with("SpaceRequest") => {
                        json!({"cluster": self.cluster, "query": {"by": "most_history"}})
                    }
                    None => samples.of_type(kind),
                };
                let body = endpoint.arguments.iter().map(|(name, kind)| (*name, argument(name, kind))).collect();
                let response = browser.rpc(name, body).await;
                *responses.entry(endpoint.path.to_owned()).or_default() += &text_of(response).await;
            }
        }
        assert!(browser.user_name().await.is_some(), "a call has ended the session");
        responses
    }
}

/// The values for a path's placeholder. The scenario has no hosts, so it lacks some kinds of objects.
fn ids_in(path: &str, ids: &BTreeMap<&str, Vec<String>>) -> Vec<String> {
    let segment = path.split_once("/{").and_then(|(start, _)| start.rsplit('/').next());
    segment.and_then(|segment| ids.get(segment)).cloned().unwrap_or_else(|| vec!["x".to_owned()])
}

fn with_id(path: &str, id: &str) -> String {
    Vec::from_iter(path.split('/').map(|segment| if segment.starts_with('{') { id } else { segment })).join("/")
}

/// Asks for as much as possible. A required parameter without a value here fails the test.
fn query_for(route: &Route) -> Vec<(&str, &str)> {
    let parameters = route.spec["parameters"].as_array().into_iter().flatten();
    let names =
        parameters.filter(|parameter| parameter["in"] == "query").map(|parameter| parameter["name"].expect_str());
    let value = |name| match (route.id.as_str(), name) {
        (_, "key") => Some(OWN_KEY),
        ("get_cluster_space", "by") => Some("largest_keys"),
        (_, "reveal") => Some("true"),
        (_, "from_revision" | "to_revision") | ("get_key_diff", "from") => Some("2"),
        (_, "cron") => Some("0 0 * * *"),
        (_, "time_zone") => Some("UTC"),
        (_, "download_url") => Some("http://127.0.0.1:1/"),
        ("list_alerts", "state") => Some("all"),
        ("list_audit_events", "limit") => Some("10000"),
        ("export_keys" | "watch_keys", "prefix") => Some("/app/"),
        _ => None,
    };
    names.filter_map(|name| Some((name, value(name)?))).collect()
}

async fn read(request: RequestBuilder) -> String {
    text_of(request.send().await.unwrap()).await
}

/// The headers and the body. An archive is decompressed, and a stream is read until its first pause.
async fn text_of(mut response: Response) -> String {
    let headers = format!("{:?}", response.headers());
    if headers.contains("text/event-stream") {
        return headers + &read_stream(&mut response, "\0", 1).await;
    }

    let mut body = response.bytes().await.unwrap().to_vec();
    if headers.contains("application/gzip") {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&body).unwrap();
        let output = Command::new("gzip").arg("-d").stdin(file.reopen().unwrap()).output().unwrap();
        assert!(output.status.success());
        body = output.stdout;
    }
    headers + &String::from_utf8_lossy(&body)
}
