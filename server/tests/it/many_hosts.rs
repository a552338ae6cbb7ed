//! Bulk host features that need no real host: labels, filters, bulk checks and event history. Nothing listens on the
//! addresses of these hosts.

use crate::support::{Api, App, until};
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

struct HostsFixture {
    app: App,
    api: Api,
    ids: Vec<String>,
}

impl HostsFixture {
    /// Registers the hosts `h1`, `h2`, … with these labels.
    async fn with_labels(labels: &[&[&str]]) -> Self {
        let (app, api) = App::with_admin_api().await;
        let host_entry = |(n, labels): (usize, &&[&str])| json!({"target": format!("root@127.0.0.{}:9", n + 1), "name": format!("h{}", n + 1), "labels": labels});
        let entries: Vec<Value> = labels.iter().enumerate().map(host_entry).collect();
        let rows = api.try_post("/hosts", json!({ "hosts": entries })).await.assert_status(StatusCode::CREATED);
        let ids = rows.items().map(|row| row["id"].expect_str().to_owned()).collect();
        Self { app, api, ids }
    }

    async fn matching_names(&self, filter: &str) -> String {
        let rows = self.api.get(&format!("/hosts?filter={filter}")).await;
        let names: Vec<&str> = rows.items().filter_map(|row| row["name"].as_str()).collect();
        names.join(" ")
    }

    /// Returns a host's events, newest first.
    async fn events(&self, host: usize, query: &str) -> Vec<Value> {
        let events = self.api.get(&format!("/hosts/{}/events{query}", self.ids[host])).await;
        events.as_array().expect("events").clone()
    }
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
    let (status, stored) = hosts.api.try_put(&labels, json!(["team=db", " env=test "])).await;
    assert_eq!((status, stored), (StatusCode::OK, json!(["env=test", "team=db"])));
    hosts.api.try_put(&labels, json!(["env"])).await.assert_invalid("labels");

    let label = async |body: Value| hosts.api.try_post("/hosts/labels", body).await;
    let (status, result) = label(json!({"filter": "env=prod", "set": ["env=stage"], "drop": ["rack"]})).await;
    assert_eq!((status, result), (StatusCode::OK, json!({"changed": 2})));
    assert_eq!(hosts.matching_names("env=stage").await, "h1 h2");
    assert_eq!(hosts.matching_names("rack=").await, "");
    let (_, result) = label(json!({"hosts": [hosts.ids[0]], "filter": "env=", "set": ["env=stage"]})).await;
    assert_eq!(result, json!({"changed": 0}));
    for (body, expected_field) in [
        (json!({"set": ["a=b"]}), "filter"),
        (json!({"filter": "nowhere", "set": ["a=b"]}), "filter"),
        (json!({"filter": "", "set": ["a"]}), "set"),
        (json!({"filter": "", "drop": ["a=b"]}), "drop"),
        (json!({"filter": ""}), "set"),
    ] {
        label(body.clone()).await.assert_invalid(expected_field);
    }
    label(json!({"hosts": ["h-none"], "set": ["a=b"]})).await.assert_status(StatusCode::NOT_FOUND);
    assert_eq!(hosts.matching_names("a=b").await, "", "a rejected request changes nothing");
    let rows: Vec<String> =
        hosts.app.audit_log().await.into_iter().filter(|row| row.starts_with("host.labels|ok|")).collect();
    assert_eq!(rows.len(), 3, "{rows:?}");
    assert!(rows[0].ends_with("|h2|env=stage"), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_label_is_reported_on_its_host_entry() {
    let hosts = HostsFixture::with_labels(&[&[]]).await;
    let body = json!({"hosts": [{"target": "root@127.0.0.8:9"}, {"target": "root@127.0.0.9:9", "labels": ["env"]}]});
    hosts.api.try_post("/hosts", body).await.assert_invalid("hosts.1.labels");
    assert_eq!(hosts.matching_names("").await, "h1");
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_check_finishes_when_all_hosts_are_unreachable() {
    let hosts = HostsFixture::with_labels(&[&["env=prod"], &["env=prod"], &[]]).await;
    assert_eq!(hosts.api.get("/hosts/checks").await, json!({"done": 0, "of": 0, "failed": 0, "running": false}));
    let wait_for_bulk_check = async |total: u32| {
        until("the bulk check ends", async || {
            hosts.api.get("/hosts/checks").await
                == json!({"done": total, "of": total, "failed": total, "running": false})
        })
        .await;
    };
    let (status, started) = hosts.api.try_post("/hosts/checks", json!({})).await;
    assert_eq!((status, &started["running"]), (StatusCode::ACCEPTED, &json!(true)), "{started}");
    wait_for_bulk_check(3).await;
    hosts.api.try_post("/hosts/checks", json!({"filter": "env=prod"})).await.assert_status(StatusCode::ACCEPTED);
    wait_for_bulk_check(2).await;
    assert_eq!(hosts.matching_names("check=no_way_in").await, "h1 h2 h3");
    hosts.api.try_post("/hosts/checks", json!({"filter": "check=clock"})).await.assert_invalid("filter");
    let (status, sweep) = hosts.api.call(Method::DELETE, "/hosts/checks", Value::Null).await;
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
    until("the host is unreachable", has_lost_event).await;
    let path = format!("/hosts/{}", hosts.ids[0]);
    hosts.api.try_put(&format!("{path}/labels"), json!(["env=prod"])).await;
    let edit = json!({"name": "db1", "target": "ops@127.0.0.1:9", "elevation": "sudo", "jump": hosts.ids[1]});
    hosts.api.try_put(&path, edit).await.assert_status(StatusCode::OK);
    let (status, _) = hosts.api.try_put(&format!("{path}/sudo-password"), json!({"password": "hush"})).await;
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
    let older = hosts.events(0, &format!("?before={}", first[0]["mark"].expect_str())).await;
    assert_eq!([first, older].concat(), events);
    hosts.api.call(Method::GET, &format!("{path}/events?before=x"), Value::Null).await.assert_invalid("before");
}
