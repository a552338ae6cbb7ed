//! Keys on an installed cluster: bulk operations, and saves while a host loses power.

use super::{PATIENCE, cluster::Cluster};
use quorate_testkit::until::{until, until_some};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};

/// Saves that are done before the power goes, so that it goes under load.
const BEFORE: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn soak_saves_while_the_leaders_host_loses_power_are_answered_and_the_answers_are_right() {
    let cluster = Cluster::of(3).await;
    let (app, lab) = (&cluster.site.app, &cluster.site.lab);
    let leader = lab.hosts()[cluster.leading().await].clone();
    let path = format!("/clusters/{}/keys/value", cluster.id);
    let (load, dead) = (AtomicBool::new(false), AtomicBool::new(false));
    let save = async || {
        let mut answers: Vec<(StatusCode, Value)> = Vec::new();
        loop {
            let (alone, n) = (dead.load(Ordering::Relaxed), answers.len());
            let put = json!({"key": format!("/save/{n}"), "seen": "0", "value": format!("value {n}")});
            let answer = app.request(Method::PUT, &path, Some(put)).await;
            let saved = answer.0 == StatusCode::OK;
            answers.push(answer);
            load.store(n >= BEFORE, Ordering::Relaxed);
            // The two that are left took one.
            if alone && saved {
                return answers;
            }
        }
    };
    let cut = async {
        until(PATIENCE, "saves are on their way", async || load.load(Ordering::Relaxed)).await;
        lab.kill(&leader).await;
        dead.store(true, Ordering::Relaxed);
    };
    let (answers, ()) = tokio::join!(save(), cut);

    for (n, (status, answer)) in answers.iter().enumerate() {
        let read = format!("{path}?key=/save/{n}");
        let (there, value) = until_some(PATIENCE, "the key is read", async || {
            let read = app.request(Method::GET, &read, None).await;
            [StatusCode::OK, StatusCode::NOT_FOUND].contains(&read.0).then_some(read)
        })
        .await;
        if *status == StatusCode::OK {
            assert_eq!((there, &value["text"]), (StatusCode::OK, &json!(format!("value {n}"))), "{n}: {answer}");
            assert_eq!(value["meta"]["mod_revision"], answer["revision"], "{n}");
        } else {
            let said = answer["title"].as_str().expect("words");
            assert!(status.is_server_error() && !said.is_empty(), "{n}: {status} {answer}");
            let unknown = said.contains("is unknown") || said.contains("did not confirm");
            assert!(unknown || there == StatusCode::NOT_FOUND, "{n}: {said}, but it is there");
        }
    }
    lab.start(&leader).await;
    cluster.healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_imported_copied_and_deleted_and_survive_a_shrink_to_one_member() {
    let cluster = Cluster::of(3).await;
    let (app, lab, id) = (&cluster.site.app, &cluster.site.lab, &cluster.id);
    let stored = async || lab.exec(&lab.hosts()[0], "etcdctl get / --prefix").await;

    let upload = reqwest::Client::new().post(app.url(&format!("/api/v1/clusters/{id}/keys/files?name=keys.ndjson")));
    let uploaded = upload.bearer_auth(app.token()).body(r#"{"key": "/old/a", "value": "1"}"#).send().await;
    let file: Value = uploaded.expect("a response").json().await.expect("json");
    cluster.run("import_keys", json!({"cluster": id, "file": file["id"], "mode": "skip"})).await;
    assert_eq!(stored().await, "/old/a\n1\n");

    let copy = json!({"cluster": id, "from": id, "prefix": "/old/", "to_prefix": "/new/", "mode": "skip"});
    cluster.run("copy_keys", copy).await;
    assert_eq!(stored().await, "/new/a\n1\n/old/a\n1\n");

    cluster.run("delete_keys", json!({"cluster": id, "prefix": "/old/"})).await;
    assert_eq!(stored().await, "/new/a\n1\n");

    cluster.run("shrink_cluster", json!({"cluster": id, "voters": 1})).await;
    cluster.healthy(1).await;
    let left = &lab.hosts()[cluster.leading().await];
    assert_eq!(lab.exec(left, "etcdctl member list | wc -l; etcdctl get / --prefix").await, "1\n/new/a\n1\n");
    for host in lab.hosts().iter().filter(|host| *host != left) {
        assert_ne!(lab.exec(host, "systemctl is-active etcd; true").await, "active\n", "on {}", host.name);
    }
}
