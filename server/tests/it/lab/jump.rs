//! A host behind another: added, trusted, installed on and watched through it, while every direct way is closed.

use super::{PATIENCE, Site};
use quorate_testkit::{
    app::{App, text},
    lab::{Lab, LabHost, logins},
    until::until,
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

/// Drops whatever comes from this machine: only other hosts reach it.
pub(super) async fn hide(lab: &Lab, host: &LabHost) {
    let rules = format!(
        "nft add table inet hidden && nft 'add chain inet hidden in {{ type filter hook input priority 0; }}' && \
         nft add rule inet hidden in ip saddr {} drop",
        lab.console_address()
    );
    lab.exec(host, &rules).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_only_another_reaches_carries_a_cluster() {
    let mut site = Site::new(2).await;
    let (way, hidden) = (site.lab.hosts()[0].clone(), site.lab.hosts()[1].clone());
    let bastion = site.ids[0].clone();
    // It was registered as one that is dialled; the etcd archive is pushed, because the mirror is this machine.
    site.app.request(Method::DELETE, &format!("/hosts/{}", site.ids[1]), None).await;
    hide(&site.lab, &hidden).await;
    let line = json!({"target": hidden.target(logins::SUDO), "name": hidden.name, "jump": bastion});
    let added = site.app.post("/hosts", json!({ "hosts": [line] })).await;
    let id = text(&added[0]["id"]);
    let offered = site.app.offered(&id).await;
    site.app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
    let row = site.app.post(&format!("/hosts/{id}/facts"), json!({})).await;
    assert_eq!((&row["facts"]["hostname"], &row["jump"]), (&json!(hidden.name), &json!(bastion)));

    site.ids = vec![bastion.clone(), id.clone()];
    let mut params = site.install_params("inner");
    params["members"].as_array_mut().expect("members").remove(0);
    params["reach"] = json!("ssh");
    params["source"] = json!({"from": "push"});
    let operation = site.app.start_operation("install_cluster", params).await;
    let cluster = text(&site.app.done(&operation, PATIENCE).await["summary"]["cluster"]);
    let seen = async || {
        let status = site.app.get(&format!("/clusters/{cluster}/status")).await;
        status["tolerance"]["healthy"] == 1
    };
    until(Duration::from_secs(20), "the member is seen through both", seen).await;

    let (status, problem) = site.app.request(Method::DELETE, &format!("/hosts/{bastion}"), None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    let title = text(&problem["title"]).to_lowercase();
    assert!(title.contains(&format!("{} is reached through {}", hidden.name, way.name)), "{problem}");

    // The way's machine is another one: that is said of the way, and heals with it.
    site.lab.wipe(&way).await;
    let (status, problem) = site.app.request(Method::POST, &format!("/hosts/{id}/facts"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    let title = text(&problem["title"]);
    assert!(title.contains(&format!("{}: the host key does not match the trusted key", way.name)), "{title}");
    let trust = async |id: &str| text(&site.app.get(&format!("/hosts/{id}")).await["trust"]["state"]);
    until(Duration::from_secs(20), "the way's key is seen to be another", async || trust(&bastion).await == "changed")
        .await;
    assert_eq!(trust(&id).await, "trusted", "the host behind it is who it was");
    until(Duration::from_secs(30), "the member is not seen any more", async || !seen().await).await;
    let key = text(&site.app.get("/ssh-key").await["public_key"]);
    site.lab.authorize_on(&way, &key).await;
    let offered = site.app.offered(&bastion).await;
    site.app.post(&format!("/hosts/{bastion}/trust"), json!({ "fingerprints": offered })).await;
    until(Duration::from_secs(30), "the member is seen again", seen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_behind_one_that_nobody_trusts_yet_wait_for_it_and_are_asked_then() {
    let lab = Lab::lease(2).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    lab.authorize(&text(&app.get("/ssh-key").await["public_key"])).await;
    let (way, hidden) = (&lab.hosts()[0], &lab.hosts()[1]);
    hide(&lab, hidden).await;
    let add = async |target: String, name: &str, jump: Value| {
        let line = json!({"target": target, "name": name, "jump": jump});
        text(&app.post("/hosts", json!({ "hosts": [line] })).await[0]["id"])
    };
    let bastion = add(way.target(logins::PLAIN), &way.name, Value::Null).await;
    let offered = app.offered(&bastion).await;
    let id = add(hidden.target(logins::SUDO), &hidden.name, json!(bastion)).await;
    let (status, problem) = app.request(Method::POST, &format!("/hosts/{id}/keys"), Some(json!({}))).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "{problem}");
    let title = text(&problem["title"]);
    assert!(title.contains(&format!("jump host {}: the host key is not trusted", way.name)), "{title}");

    app.post(&format!("/hosts/{bastion}/trust"), json!({ "fingerprints": offered })).await;
    let offered = app.offered(&id).await;
    app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
    assert_eq!(app.post(&format!("/hosts/{id}/facts"), json!({})).await["facts"]["root"], true);
    // A host that is the way to others needs no root to be well.
    let row = app.post(&format!("/hosts/{bastion}/facts"), json!({})).await;
    assert_eq!((&row["contact"]["state"], &row["facts"]["root"]), (&json!("ok"), &json!(false)));
}
