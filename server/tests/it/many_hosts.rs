//! Many hosts over the API, as far as it takes none: labels, filters, the look at all of them, and what is told of each afterwards.
//! Nothing listens where these hosts are said to be.

use crate::support::{App, until};
use quorate_domain::Role;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

struct Hosts {
    app: App,
    token: String,
    ids: Vec<String>,
}

impl Hosts {
    /// Registered hosts `h1`, `h2` … with these labels.
    async fn of(labels: &[&[&str]]) -> Self {
        let app = App::with_users().await;
        let token = app.token(Role::Admin, false).await;
        let line = |(n, labels): (usize, &&[&str])| json!({"target": format!("root@127.0.0.{}:9", n + 1), "name": format!("h{}", n + 1), "labels": labels});
        let lines: Vec<Value> = labels.iter().enumerate().map(line).collect();
        let (status, rows) = app.api(&token, Method::POST, "/hosts", json!({ "hosts": lines })).await;
        assert_eq!(status, StatusCode::CREATED, "{rows}");
        let ids = rows.as_array().expect("rows").iter().map(|row| row["id"].as_str().expect("id").to_owned()).collect();
        Self { app, token, ids }
    }

    async fn ask(&self, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        self.app.api(&self.token, method, path, body).await
    }

    async fn found(&self, filter: &str) -> String {
        let (status, rows) = self.ask(Method::GET, &format!("/hosts?filter={filter}"), Value::Null).await;
        assert_eq!(status, StatusCode::OK, "{rows}");
        let names: Vec<&str> = rows.as_array().expect("rows").iter().filter_map(|row| row["name"].as_str()).collect();
        names.join(" ")
    }

    /// What is told of a host, newest first.
    async fn told(&self, host: usize, query: &str) -> Vec<Value> {
        let (status, events) =
            self.ask(Method::GET, &format!("/hosts/{}/events{query}", self.ids[host]), Value::Null).await;
        assert_eq!(status, StatusCode::OK, "{events}");
        events.as_array().expect("events").clone()
    }

    async fn sweep(&self) -> Value {
        self.ask(Method::GET, "/hosts/checks", Value::Null).await.1
    }
}

fn field(problem: &Value) -> &str {
    problem["fields"][0]["field"].as_str().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_are_labelled_one_by_one_and_together_and_found_by_it() {
    let hosts = Hosts::of(&[&["env=prod", "rack=4a"], &["env=prod", "rack=4b"], &[]]).await;
    for (filter, found) in
        [("", "h1 h2 h3"), ("env=prod", "h1 h2"), ("-rack=", "h3"), ("env=%20-rack=4a", "h2"), ("127.0.0.3", "h3")]
    {
        assert_eq!(hosts.found(filter).await, found, "{filter}");
    }
    let labels = format!("/hosts/{}/labels", hosts.ids[2]);
    let (status, kept) = hosts.ask(Method::PUT, &labels, json!(["team=db", " env=test "])).await;
    assert_eq!((status, kept), (StatusCode::OK, json!(["env=test", "team=db"])));
    let (status, problem) = hosts.ask(Method::PUT, &labels, json!(["env"])).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "labels"));

    let label = async |body: Value| hosts.ask(Method::POST, "/hosts/labels", body).await;
    let (status, done) = label(json!({"filter": "env=prod", "set": ["env=stage"], "drop": ["rack"]})).await;
    assert_eq!((status, done), (StatusCode::OK, json!({"changed": 2})));
    assert_eq!((hosts.found("env=stage").await, hosts.found("rack=").await), ("h1 h2".into(), String::new()));
    let (_, done) = label(json!({"hosts": [hosts.ids[0]], "filter": "env=", "set": ["env=stage"]})).await;
    assert_eq!(done, json!({"changed": 0}), "it has that already");
    for (body, wrong) in [
        (json!({"set": ["a=b"]}), "filter"),
        (json!({"filter": "nowhere", "set": ["a=b"]}), "filter"),
        (json!({"filter": "", "set": ["a"]}), "set"),
        (json!({"filter": "", "drop": ["a=b"]}), "drop"),
        (json!({"filter": ""}), "set"),
    ] {
        let (status, problem) = label(body.clone()).await;
        assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, wrong), "{body}: {problem}");
    }
    let (status, _) = label(json!({"hosts": ["h-none"], "set": ["a=b"]})).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert_eq!(hosts.found("a=b").await, "", "what is refused changes nothing");
    let rows: Vec<String> =
        hosts.app.audit().await.into_iter().filter(|row| row.starts_with("host.labels|ok|")).collect();
    assert_eq!(rows.len(), 3, "{rows:?}");
    assert!(rows[0].ends_with("|h2|env=stage"), "{rows:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_label_is_named_at_its_line_when_hosts_are_added() {
    let hosts = Hosts::of(&[&[]]).await;
    let lines = json!({"hosts": [{"target": "root@127.0.0.8:9"}, {"target": "root@127.0.0.9:9", "labels": ["env"]}]});
    let (status, problem) = hosts.ask(Method::POST, "/hosts", lines).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "hosts.1.labels"), "{problem}");
    assert_eq!(hosts.found("").await, "h1");
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_are_off_end_a_look_at_all_of_them_as_well() {
    let hosts = Hosts::of(&[&["env=prod"], &["env=prod"], &[]]).await;
    assert_eq!(hosts.sweep().await, json!({"done": 0, "of": 0, "failed": 0, "running": false}));
    let ended = async |of: u32| {
        until("the look has ended", async || {
            hosts.sweep().await == json!({"done": of, "of": of, "failed": of, "running": false})
        })
        .await;
    };
    let (status, begun) = hosts.ask(Method::POST, "/hosts/checks", json!({})).await;
    assert_eq!((status, &begun["running"]), (StatusCode::ACCEPTED, &json!(true)), "{begun}");
    ended(3).await;
    let (status, _) = hosts.ask(Method::POST, "/hosts/checks", json!({"filter": "env=prod"})).await;
    assert_eq!(status, StatusCode::ACCEPTED);
    ended(2).await;
    assert_eq!(hosts.found("check=no_way_in").await, "h1 h2 h3");
    let (status, problem) = hosts.ask(Method::POST, "/hosts/checks", json!({"filter": "check=clock"})).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "filter"));
    let (status, left) = hosts.ask(Method::DELETE, "/hosts/checks", Value::Null).await;
    assert_eq!((status, &left["done"]), (StatusCode::OK, &json!(2)), "there is nothing to cancel");
    let rows = hosts.app.audit().await;
    assert!(
        rows.iter().any(|row| row.starts_with("host.check_many|ok|") && row.ends_with("2 hosts: env=prod")),
        "{rows:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_happened_to_a_host_is_told_with_who_did_it() {
    let hosts = Hosts::of(&[&[], &[]]).await;
    let lost = async || hosts.told(0, "").await.iter().any(|event| event["kind"] == "lost");
    until("its port was found closed", lost).await;
    let path = format!("/hosts/{}", hosts.ids[0]);
    hosts.ask(Method::PUT, &format!("{path}/labels"), json!(["env=prod"])).await;
    let edit = json!({"name": "db1", "target": "ops@127.0.0.1:9", "elevation": "sudo", "jump": hosts.ids[1]});
    let (status, row) = hosts.ask(Method::PUT, &path, edit).await;
    assert_eq!(status, StatusCode::OK, "{row}");
    let (status, _) = hosts.ask(Method::PUT, &format!("{path}/sudo-password"), json!({"password": "hush"})).await;
    assert_eq!(status, StatusCode::NO_CONTENT);

    let told = hosts.told(0, "").await;
    let mine: Vec<&Value> = told.iter().filter(|event| event["actor"] != "").collect();
    let texts: Vec<&str> = mine.iter().filter_map(|event| event["text"].as_str()).collect();
    assert_eq!(
        texts,
        [
            "Sudo password stored",
            "Name h1 → db1; root@127.0.0.1:9 → ops@127.0.0.1:9 through h2; uses sudo without a password",
            "Labels: env=prod",
            "Added as root@127.0.0.1:9",
        ]
    );
    assert!(mine.iter().all(|event| event["actor"] == "token:admin (admin)"), "{mine:?}");
    assert!(!json!(told).to_string().contains("hush"));

    let first = hosts.told(0, "?limit=1").await;
    let rest = hosts.told(0, &format!("?before={}", first[0]["mark"].as_str().expect("a mark"))).await;
    assert_eq!([first, rest].concat(), told);
    let (status, problem) = hosts.ask(Method::GET, &format!("{path}/events?before=x"), Value::Null).await;
    assert_eq!((status, field(&problem)), (StatusCode::UNPROCESSABLE_ENTITY, "before"));
}
