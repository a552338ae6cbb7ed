//! Prefix usage, the defragmentation schedule, and the warning about Kubernetes keys.

use super::ClusterFixture;
use crate::support::send_json;
use quorate_domain::Role;
use quorate_testkit::etcd::{ETCD_3_5, EtcdCluster};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until_some;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn prefixes_are_ranked_by_usage_and_bulk_changes_to_kubernetes_keys_get_a_warning() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/registry/pods/default/web", &"x".repeat(1000)).await;
    let revision = fixture.create_key("/service/pg/leader", "a").await;
    assert_eq!(fixture.put("/service/pg/leader", revision, "b").await.0, StatusCode::OK);
    let usage = fixture.get("/keys/usage", &[]).await;
    assert_eq!(usage["largest"][0], json!({"prefix": "/registry/pods/", "keys": "1", "bytes": "1026", "writes": "1"}));
    assert_eq!(usage["most_written"][0], json!({"prefix": "/service/pg/", "keys": "1", "bytes": "19", "writes": "2"}));
    assert_eq!(usage["complete"], true);

    let id = &fixture.cluster;
    let registry = fixture.admin.plan("delete_keys", json!({"cluster": id, "prefix": "/"})).await;
    assert!(!registry.to_string().contains("Kubernetes"), "the folder alone shows no Kubernetes: {registry}");

    fixture.create_key("/registry/namespaces/kube-system", "x").await;
    let copy = |from, to| json!({"cluster": id, "from": id, "prefix": from, "to_prefix": to, "mode": "skip"});
    for (kind, params, expected) in [
        ("delete_keys", json!({"cluster": id, "prefix": "/"}), true),
        ("delete_keys", json!({"cluster": id, "prefix": "/service/"}), false),
        ("copy_keys", copy("/service/", "/registry/"), true),
        ("copy_keys", copy("/registry/", "/old/"), false),
    ] {
        let plan = fixture.admin.plan(kind, params.clone()).await;
        assert_eq!(plan["warnings"].to_string().contains("Kubernetes"), expected, "{kind} {params}: {plan}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_defragmentation_schedule_is_validated_stored_and_deleted() {
    let fixture = ClusterFixture::new(1).await;
    let call = |method| fixture.cluster_request(Role::Operator, method, "/defrag-schedule", &[]);
    let saved = send_json(call(Method::PUT).json(&json!({"min_percent": 30}))).await.1;
    assert!(saved["next_at"].is_number() && saved["settings"]["cron"] == "0 3 * * *", "{saved}");
    for (name, value) in [("cron", json!("daily")), ("time_zone", json!("Berlin")), ("min_percent", json!(100))] {
        send_json(call(Method::PUT).json(&json!({name: value}))).await.assert_invalid(name);
    }
    assert_eq!(fixture.get("/defrag-schedule", &[]).await["settings"], saved["settings"]);
    for expected in [StatusCode::NO_CONTENT, StatusCode::NOT_FOUND] {
        assert_eq!(send_json(call(Method::DELETE)).await.0, expected);
    }
    assert_eq!(fixture.get("/defrag-schedule", &[]).await, Value::Null);
    assert_eq!(fixture.app.audit_log().await.iter().filter(|row| row.starts_with("defrag_schedule.")).count(), 2);
}

/// Sets a schedule for every minute, and waits for its next run.
async fn schedule_and_wait_for_run(fixture: &ClusterFixture, min_bytes: u64) -> Value {
    let settings = json!({"cron": "* * * * *", "min_bytes": min_bytes.to_string()});
    let before =
        fixture.admin.call_ok(Method::PUT, &format!("/clusters/{}/defrag-schedule", fixture.cluster), settings).await;
    fixture.app.clock.advance(60_000);
    until_some(Duration::from_secs(120), "the schedule runs", async || {
        Some(fixture.get("/defrag-schedule", &[]).await["last_run"].take()).filter(|run| *run != before["last_run"])
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_schedule_defragments_only_above_its_thresholds() {
    let fixture = ClusterFixture::with_cluster(EtcdCluster::start_version(ETCD_3_5, 3).await, Value::Null).await;
    let mut revision = 0;
    for _ in 0..20 {
        revision = super::parse_u64(&fixture.put("/large", revision, &"x".repeat(500_000)).await.1["revision"]);
    }
    let params = json!({"cluster": fixture.cluster, "keep_revisions": "0"});
    let plan = fixture.admin.plan("compact", params).await;
    let start = json!({"kind": "compact", "params": plan["params"], "digest": plan["digest"], "confirm": "orders"});
    fixture.wait_until_done(&fixture.admin.post("/operations", start).await).await;
    // etcd reports freed pages only after a later commit, so write once more.
    fixture.create_key("/small", "x").await;
    let sizes = async || {
        let mut sizes = Vec::new();
        for member in 0..3 {
            sizes.push(fixture.etcd.status(member).await.expect("status").status.db_size.0);
        }
        sizes
    };

    let skipped = schedule_and_wait_for_run(&fixture, 100 << 20).await;
    assert_eq!(skipped["skipped"], "No member reached the thresholds", "{skipped}");
    assert!(sizes().await.iter().all(|size| *size > 9_000_000));
    let started = schedule_and_wait_for_run(&fixture, 1 << 20).await;
    assert_eq!(started["skipped"], "", "{started}");
    fixture.wait_until_done(&started).await;
    let after = sizes().await;
    assert!(after.iter().all(|size| *size < 2_000_000), "{after:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_all_kubernetes_objects_needs_an_acceptance() {
    let fixture = ClusterFixture::new(1).await;
    fixture.create_key("/registry/namespaces/kube-system", "x").await;
    let params = |prefix: &str, accept: Value| json!({"cluster": fixture.cluster, "prefix": prefix, "accept": accept});
    let plan = async |prefix, accept| fixture.admin.plan("delete_keys", params(prefix, accept)).await;
    assert!(!plan("/registry/namespaces/", json!([])).await["checks"].to_string().contains("kubernetes_state"));

    let refused = plan("/registry/", json!([])).await;
    assert_eq!(refused["checks"].find_by("name", "kubernetes_state")["verdict"], "fail");
    let start = json!({"kind": "delete_keys", "params": refused["params"], "digest": refused["digest"]});
    assert_eq!(fixture.admin.try_post("/operations", start).await.0, StatusCode::CONFLICT);
    let request = json!({"kind": "delete_keys", "params": params("/registry/", json!(["keys"]))});
    fixture.admin.try_post("/plans", request).await.assert_invalid("accept");

    let accepted = plan("/registry/", json!("kubernetes_state")).await;
    assert_eq!(accepted["checks"].find_by("name", "kubernetes_state")["verdict"], "warn");
    assert_eq!(accepted["params"]["accept"], json!(["kubernetes_state"]));
    fixture.admin.run("delete_keys", accepted["params"].clone()).await;
    assert_eq!(
        plan("/registry/", json!([])).await["checks"].find_by("name", "keys")["verdict"],
        "fail",
        "none is left"
    );
}
