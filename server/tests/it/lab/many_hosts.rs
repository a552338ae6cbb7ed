//! A hundred registered hosts, looked at together: real sshds on many ports of the leased machines, some of them with something wrong.

use super::Site;
use quorate_testkit::{
    app::{App, text},
    lab::{Lab, logins},
    until::until,
};
use reqwest::Method;
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

const PATIENCE: Duration = Duration::from_secs(180);

async fn sweep(app: &App) -> Value {
    app.get("/hosts/checks").await
}

/// How many hosts a filter finds.
async fn found(app: &App, filter: &str) -> usize {
    app.get(&format!("/hosts?filter={filter}")).await.as_array().expect("rows").len()
}

async fn ended(app: &App) -> Value {
    until(PATIENCE, "the look at many hosts ends", async || sweep(app).await["running"] == false).await;
    sweep(app).await
}

/// Trusts whatever waits: each host's key was compared by whoever made the lab.
async fn trust_all(app: &App, ids: &[String]) {
    until(PATIENCE, "all keys are fetched", async || {
        let rows = app.get("/hosts").await;
        let waits = |row: &Value| row["trust"]["offered"].as_array().is_some_and(Vec::is_empty);
        !rows.as_array().expect("rows").iter().any(|row| waits(row) && row["contact"]["state"] != "failed")
    })
    .await;
    for id in ids {
        let row = app.get(&format!("/hosts/{id}")).await;
        let offered: Vec<&Value> =
            row["trust"]["offered"].as_array().into_iter().flatten().map(|key| &key["fingerprint"]).collect();
        if !offered.is_empty() {
            app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_hundred_hosts_are_looked_at_with_progress_and_each_says_what_is_wrong_with_it() {
    let lab = Lab::lease(2).await;
    let dir = tempfile::tempdir().expect("a directory");
    let mut app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    lab.authorize(&text(&app.get("/ssh-key").await["public_key"])).await;
    for host in lab.hosts() {
        lab.more_ports(host, 48).await;
    }
    // What is wrong with one of the machines.
    lab.fake_program(&lab.hosts()[1], "getenforce", "echo Enforcing").await;
    let line = |n: usize, login: &str, port: u16, labels: Value| {
        let target = format!("{login}@{}:{port}", lab.hosts()[n].address);
        json!({"target": target, "name": format!("m{n}-{port}"), "labels": labels})
    };
    let mut lines: Vec<Value> = (3001..=3048)
        .flat_map(|port| [0, 1].map(|n| line(n, logins::SUDO, port, json!([format!("rack={n}")]))))
        .collect();
    // Nothing listens on two, and two have a login that cannot become root.
    lines.extend([line(0, "ops", 4001, json!([])), line(1, "ops", 4002, json!([]))]);
    lines.extend([line(0, "guest", 22, json!([])), line(1, "guest", 22, json!([]))]);
    assert_eq!(lines.len(), 100);
    let added = app.post("/hosts", json!({ "hosts": lines })).await;
    let ids: Vec<String> = added.as_array().expect("rows").iter().map(|row| text(&row["id"])).collect();
    trust_all(&app, &ids).await;

    // While it runs, what is asked for twice is looked at once, and how far it is only grows.
    let begun = app.post("/hosts/checks", json!({})).await;
    assert_eq!((&begun["of"], &begun["running"]), (&json!(100), &json!(true)), "{begun}");
    let again = app.post("/hosts/checks", json!({"filter": "rack=1"})).await;
    assert!(again["of"].as_u64().is_some_and(|of| (100..=148).contains(&of)), "{again}");
    let mut seen = BTreeSet::new();
    until(PATIENCE, "the look ends", async || {
        let now = sweep(&app).await;
        seen.insert(now["done"].as_u64().expect("a number"));
        now["running"] == false
    })
    .await;
    assert!(seen.len() > 2, "there was progress to see: {seen:?}");
    let done = ended(&app).await;
    assert_eq!((&done["done"], &done["failed"]), (&done["of"], &json!(4)), "{done}");

    assert_eq!(found(&app, "check=no_way_in").await, 4);
    assert_eq!((found(&app, "check=selinux").await, found(&app, "check=selinux%20rack=0").await), (48, 0));
    assert_eq!(found(&app, "-check=no_way_in%20-check=selinux").await, 48);

    // Cancelled: it ends at once, and what was under way is noted all the same.
    app.post("/hosts/checks", json!({})).await;
    let (status, cancelled) = app.request(Method::DELETE, "/hosts/checks", None).await;
    assert!(status.is_success() && cancelled["running"] == false, "{cancelled}");
    assert!(cancelled["done"].as_u64() < Some(100), "{cancelled}");
    assert_eq!(sweep(&app).await, cancelled, "what ends later counts no more");

    // Killed: the next console knows of none, and of every host.
    app.post("/hosts/checks", json!({})).await;
    app.kill().await;
    app.launch().await;
    assert_eq!(sweep(&app).await["of"], 0);
    assert_eq!(found(&app, "").await, 100);
    app.post("/hosts/checks", json!({"filter": "m0-3001"})).await;
    let done = ended(&app).await;
    assert_eq!((&done["done"], &done["failed"]), (&json!(1), &json!(0)), "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_is_looked_at_again_after_its_login_was_mended_and_its_history_says_so() {
    let site = Site::new(1).await;
    let (host, path) = (&site.lab.hosts()[0], format!("/hosts/{}", site.ids[0]));
    let edit = async |login: &str| {
        let body = json!({"name": host.name, "target": host.target(login), "elevation": "sudo"});
        let (status, row) = site.app.request(Method::PUT, &path, Some(body)).await;
        assert!(status.is_success(), "{row}");
    };
    let contact = async |state: &str| {
        let wanted = format!("its contact is {state}");
        until(Duration::from_secs(30), &wanted, async || site.app.get(&path).await["contact"]["state"] == state).await;
    };
    edit(logins::PLAIN).await;
    contact("failed").await;
    edit(logins::SUDO).await;
    contact("ok").await;

    site.lab.fake_program(host, "uname", "[ \"$1\" = -r ] && { echo 9.9.9; exit; }; exec /usr/bin/uname \"$@\"").await;
    site.app.post(&format!("{path}/facts"), json!({})).await;
    let operation = site.app.start_operation("install_cluster", site.install_params("demo")).await;
    site.app.done(&operation, PATIENCE).await;
    site.app.post(&format!("{path}/facts"), json!({})).await;
    let events = site.app.get(&format!("{path}/events")).await;
    let events = events.as_array().expect("events");
    let kinds: Vec<&str> = events.iter().rev().filter_map(|event| event["kind"].as_str()).collect();
    assert_eq!(
        kinds,
        ["added", "trusted", "edited", "lost", "edited", "back", "machine", "operation", "etcd"],
        "{events:#?}"
    );
    let text_of = |kind: &str| {
        let event = events.iter().find(|event| event["kind"] == kind).expect(kind);
        text(&event["text"])
    };
    assert!(text_of("machine").starts_with("Kernel ") && text_of("machine").ends_with(" → 9.9.9"), "{events:#?}");
    assert!(text_of("operation").starts_with("Install demo") && text_of("etcd") == "etcd 3.5.16 installed");
    assert_eq!(events[1]["operation"], json!(operation));
}
