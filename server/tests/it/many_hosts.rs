//! Bulk host features that need no real host: labels, filters, bulk checks and event history. Nothing listens on the
//! addresses of these hosts.

use crate::support::{App, until};
use quorate_domain::Role;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

struct HostsFixture {
    app: App,
    token: String,
    ids: Vec<String>,
}

impl HostsFixture {
    /// Registers the hosts `h1`, `h2`, … with these labels.
    async fn with_labels(labels: &[&[&str]]) -> Self {
        let app = App::with_users().await;
        let token = app.token(Role::Admin, false).await;
        let host_entry = |(n, labels): (usize, &&[&str])| json!({"target": format!("root@127.0.0.{}:9", n + 1), "name": format!("h{}", n + 1), "labels": labels});
        let entries: Vec<Value> = labels.iter().enumerate().map(host_entry).collect();
        let (status, rows) = app.api(&token, Method::POST, "/hosts", json!({ "hosts": entries })).await;
        assert_eq!(status, StatusCode::CREATED, "{rows}");
        let ids = rows.as_array().expect("rows").iter().map(|row| row["id"].as_str().expect("id").to_owned()).collect();
        Self { app, token, ids }
    }

    async fn call(&self, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        self.app.api(&self.token, method, path, body).await
    }

    async fn matching_names(&self, filter: &str) -> String {
        let (status, rows) = self.call(Method::GET, &format!("/hosts?filter={filter}"), Value::Null).await;
        assert_eq!(status, StatusCode::OK, "{rows}");
        let names: Vec<&str> = rows.as_array().expect("rows").iter().filter_map(|row| row["name"].as_str()).collect();
        names.join(" ")
    }

    /// Returns a host's events, newest first.
    async fn events(&self, host: usize, query: &str) -> Vec<Value> {
        let (status, events) =
            self.call(Method::GET, &format!("/hosts/{}/events{query}", self.ids[host]), Value::Null).await;
        assert_eq!(status, StatusCode::OK, "{events}");
        events.as_array().expect("events").clone()
    }

    async fn sweep_status(&self) -> Value {
        self.call(Method::GET, "/hosts/checks", Value::Null).await.1
    }
}

fn error_field(problem: &Value) -> &str {
    problem["fields"][0]["field"].as_str().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_are_labelled_singly_or_in_bulk_and_filtered_by_label() {
    let hosts = HostsFixture::with_labels(&[&["env=prod", "rack=4a"], &["env=prod", "rack=4b"], &[]]).await;
    for (filter, expected) in
        [("", "h1 h2 h3"), ("env=prod", "h1 h2"), ("-rack=", "h3"), ("env=%20-rack=4a", "h2"), ("127.0.0.3", "h3")]
    {
        assert_eq!(hosts.matching_names(filter).await, expected, "{filter}");
    }
    let labels = format!("/hosts/{}/labels", hosts.ids[2]);
    let (status, stored) = hosts.call(Method::PUT, &labels, json!(["team=db", " env=test "])).await;
    assert_eq!((status, stored), (StatusCode::OK, json!(["env=test", "team=db"])));
    let (status, problem) = hosts.call(Method::PUT, &labels, json!(["env"])).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "labels"));

    let label = async |body: Value| hosts.call(Method::POST, "/hosts/labels", body).await;
    let (status, result) = label(json!({"filter": "env=prod", "set": ["env=stage"], "drop": ["rack"]})).await;
    assert_eq!((status, result), (StatusCode::OK, json!({"changed": 2})));
    assert_eq!(
        (hosts.matching_names("env=stage").await, hosts.matching_names("rack=").await),
        ("h1 h2".into(), String::new())
    );
    let (_, result) = label(json!({"hosts": [hosts.ids[0]], "filter": "env=", "set": ["env=stage"]})).await;
    assert_eq!(result, json!({"changed": 0}), "it has that already");
    for (body, expected_field) in [
        (json!({"set": ["a=b"]}), "filter"),
        (json!({"filter": "nowhere", "set": ["a=b"]}), "filter"),
        (json!({"filter": "", "set": ["a"]}), "set"),
        (json!({"filter": "", "drop": ["a=b"]}), "drop"),
        (json!({"filter": ""}), "set"),
    ] {
        let (status, problem) = label(body.clone()).await;
        assert_eq!(
            (status, error_field(&problem)),
            (StatusCode::UNPROCESSABLE_ENTITY, expected_field),
            "{body}: {problem}"
        );
    }
    let (status, _) = label(json!({"hosts": ["h-none"], "set": ["a=b"]})).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert_eq!(hosts.matching_names("a=b").await, "", "what is refused changes nothing");
    let rows: Vec<String> =
        hosts.app.audit_log().await.into_iter().filter(|row| row.starts_with("host.labels|ok|")).collect();
    assert_eq!(rows.len(), 3, "{rows:?}");
    assert!(rows[0].ends_with("|h2|env=stage"), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_label_is_reported_on_its_host_entry() {
    let hosts = HostsFixture::with_labels(&[&[]]).await;
    let body = json!({"hosts": [{"target": "root@127.0.0.8:9"}, {"target": "root@127.0.0.9:9", "labels": ["env"]}]});
    let (status, problem) = hosts.call(Method::POST, "/hosts", body).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "hosts.1.labels"), "{problem}");
    assert_eq!(hosts.matching_names("").await, "h1");
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_check_finishes_when_all_hosts_are_unreachable() {
    let hosts = HostsFixture::with_labels(&[&["env=prod"], &["env=prod"], &[]]).await;
    assert_eq!(hosts.sweep_status().await, json!({"done": 0, "of": 0, "failed": 0, "running": false}));
    let wait_for_sweep = async |total: u32| {
        until("the look has ended", async || {
            hosts.sweep_status().await == json!({"done": total, "of": total, "failed": total, "running": false})
        })
        .await;
    };
    let (status, started) = hosts.call(Method::POST, "/hosts/checks", json!({})).await;
    assert_eq!((status, &started["running"]), (StatusCode::ACCEPTED, &json!(true)), "{started}");
    wait_for_sweep(3).await;
    let (status, _) = hosts.call(Method::POST, "/hosts/checks", json!({"filter": "env=prod"})).await;
    assert_eq!(status, StatusCode::ACCEPTED);
    wait_for_sweep(2).await;
    assert_eq!(hosts.matching_names("check=no_way_in").await, "h1 h2 h3");
    let (status, problem) = hosts.call(Method::POST, "/hosts/checks", json!({"filter": "check=clock"})).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "filter"));
    let (status, sweep) = hosts.call(Method::DELETE, "/hosts/checks", Value::Null).await;
    assert_eq!((status, &sweep["done"]), (StatusCode::OK, &json!(2)), "there is nothing to cancel");
    let rows = hosts.app.audit_log().await;
    assert!(
        rows.iter().any(|row| row.starts_with("host.check_many|ok|") && row.ends_with("2 hosts: env=prod")),
        "{rows:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn host_events_record_each_change_and_its_actor() {
    let hosts = HostsFixture::with_labels(&[&[], &[]]).await;
    let has_lost_event = async || hosts.events(0, "").await.iter().any(|event| event["kind"] == "lost");
    until("its port was found closed", has_lost_event).await;
    let path = format!("/hosts/{}", hosts.ids[0]);
    hosts.call(Method::PUT, &format!("{path}/labels"), json!(["env=prod"])).await;
    let edit = json!({"name": "db1", "target": "ops@127.0.0.1:9", "elevation": "sudo", "jump": hosts.ids[1]});
    let (status, row) = hosts.call(Method::PUT, &path, edit).await;
    assert_eq!(status, StatusCode::OK, "{row}");
    let (status, _) = hosts.call(Method::PUT, &format!("{path}/sudo-password"), json!({"password": "hush"})).await;
    assert_eq!(status, StatusCode::NO_CONTENT);

    let events = hosts.events(0, "").await;
    let user_events: Vec<&Value> = events.iter().filter(|event| event["actor"] != "").collect();
    let texts: Vec<&str> = user_events.iter().filter_map(|event| event["text"].as_str()).collect();
    assert_eq!(
        texts,
        [
            "Sudo password stored",
            "Name h1 → db1; root@127.0.0.1:9 → ops@127.0.0.1:9 through h2; uses sudo without a password",
            "Labels: env=prod",
            "Added as root@127.0.0.1:9",
        ]
    );
    assert!(user_events.iter().all(|event| event["actor"] == "token:admin (admin)"), "{user_events:?}");
    assert!(!json!(events).to_string().contains("hush"));

    let first = hosts.events(0, "?limit=1").await;
    let older = hosts.events(0, &format!("?before={}", first[0]["mark"].as_str().expect("a mark"))).await;
    assert_eq!([first, older].concat(), events);
    let (status, problem) = hosts.call(Method::GET, &format!("{path}/events?before=x"), Value::Null).await;
    assert_eq!((status, error_field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "before"));
}
