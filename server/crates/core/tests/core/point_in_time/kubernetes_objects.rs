//! The restore of a namespace by name. The tests do the controllers' work; the browser's soak tests have real ones.

use super::{apply_txn, continuous_backup_fixture};
use crate::keys_operations::{run_to_completion, start, wait_until_inactive};
use crate::support::{Fixture, assert_field_error};
use quorate_core::{Actor, act};
use quorate_domain::Problem;
use quorate_domain::operations::OperationState;
use quorate_domain::operations::plan::{PlanView, Verdict};
use quorate_etcd::etcd_client::TxnOp;
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::time::Duration;

const NAMESPACE: &str = "/k8s/namespaces/shop";
const SETTINGS: &str = "/k8s/configmaps/shop/settings";
const SECRET: &str = "/k8s/secrets/shop/db";
const ELSEWHERE: &str = "/k8s/configmaps/shop2/settings";

fn object(uid: &str, mark: Option<&str>) -> String {
    json!({"apiVersion": "v1", "metadata": {"uid": uid, "deletionTimestamp": mark}}).to_string()
}

async fn remove(fixture: &Fixture, key: &str) {
    apply_txn(&fixture.etcd.client(0), vec![TxnOp::delete(key, None)]).await;
}

async fn deleted_shop() -> Fixture {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    for key in ["/k8s/namespaces/kube-system", NAMESPACE, SETTINGS, ELSEWHERE] {
        fixture.put(key, &object(key, None)).await;
    }
    fixture.put(SECRET, "k8s:enc:aescbc:v1:one:a").await;

    fixture.put(NAMESPACE, &object(NAMESPACE, Some("2026-01-01T00:00:00Z"))).await;
    for key in [SETTINGS, ELSEWHERE, SECRET, NAMESPACE] {
        remove(&fixture, key).await;
    }
    fixture
}

async fn plan(fixture: &Fixture, mut params: Value) -> Result<PlanView, Problem> {
    params["cluster"] = json!(fixture.id);
    fixture.plan(&Actor::cli(), "undo_changes", params).await
}

async fn unpassed_checks(fixture: &Fixture, params: Value) -> Vec<String> {
    let checks = plan(fixture, params).await.unwrap().checks.into_iter();
    checks.filter(|check| check.verdict != Verdict::Pass).map(|check| check.name).collect()
}

#[tokio::test]
async fn encrypted_service_fails_a_check_because_its_address_is_unknown() {
    let fixture = deleted_shop().await;
    let service = "/k8s/services/specs/shop/web";
    fixture.put(NAMESPACE, &object("second", None)).await;
    fixture.put(service, "k8s:enc:aescbc:v1:one:a").await;
    fixture.put(NAMESPACE, &object("second", Some("2026-01-02T00:00:00Z"))).await;
    remove(&fixture, service).await;
    assert!(unpassed_checks(&fixture, json!({"namespace": "shop"})).await.contains(&"encrypted_objects".into()));
}

#[tokio::test]
async fn objects_that_were_deleted_just_before_their_namespace_are_named_and_can_be_included() {
    let fixture = continuous_backup_fixture().await;
    for key in ["/k8s/namespaces/kube-system", NAMESPACE, SETTINGS] {
        fixture.put(key, &object(key, None)).await;
    }
    // The objects must be older than the shortest range that is searched in a backup.
    for _ in 0..8 {
        fixture.put(ELSEWHERE, &object(ELSEWHERE, None)).await;
    }
    fixture.put(SETTINGS, &object(SETTINGS, Some("2026-01-01T00:00:00Z"))).await;
    remove(&fixture, SETTINGS).await;
    let began = fixture.pitr_put(NAMESPACE, &object(NAMESPACE, Some("2026-01-01T00:00:01Z"))).await.0;
    fixture.pitr_wait_for_revision(began).await;

    for source in ["etcd's own history", "the continuous backup"] {
        let reviewed = plan(&fixture, json!({"namespace": "shop"})).await.unwrap();
        let omitted = reviewed.checks.iter().find(|check| check.name == "deleted_before");
        assert!(omitted.is_some_and(|check| check.message.ends_with("\nconfigmaps/settings")), "{:?}", reviewed.checks);
        assert!(reviewed.notes[0].contains(source), "{:?}", reviewed.notes);

        let checks = plan(&fixture, json!({"namespace": "shop", "include_deleted_before": true})).await.unwrap().checks;
        assert!(
            checks.iter().any(|check| check.subject == "configmaps" && check.message == "1 to recreate"),
            "{checks:?}"
        );
        if source.starts_with("etcd") {
            fixture.compact(began).await;
        }
    }
    fixture.console.stop().await;
}

#[tokio::test]
async fn namespace_returns_by_its_name_alone_and_a_retired_encryption_key_fails_a_check() {
    let fixture = deleted_shop().await;
    for (params, field, message) in [
        (json!({}), "from_revision", "or set `namespace`"),
        (json!({"namespace": "shop/a"}), "namespace", "such as shop"),
        (json!({"crd": "widgets"}), "crd", "full name"),
        (json!({"namespace": "shop", "to_revision": "9"}), "to_revision", "Omit"),
    ] {
        assert_field_error(&plan(&fixture, params).await.unwrap_err(), field, message);
    }
    assert!(!plan(&fixture, json!({"namespace": "shoe"})).await.unwrap().can_start());

    let rotated = "/k8s/secrets/kube-system/token";
    fixture.put(rotated, "k8s:enc:aescbc:v1:two:b").await;
    assert_eq!(unpassed_checks(&fixture, json!({"namespace": "shop"})).await, ["encryption_key"]);
    remove(&fixture, rotated).await;

    let reviewed = plan(&fixture, json!({"namespace": "shop"})).await.unwrap();
    assert!(reviewed.notes[0].contains("began at 2026-01-01 00:00:00 UTC"), "{:?}", reviewed.notes);
    run_to_completion(&fixture, &reviewed).await;
    for key in [NAMESPACE, SETTINGS] {
        assert_eq!(fixture.value(key).await, Some(object(key, None)));
    }
    assert!(fixture.value(SECRET).await.is_some() && fixture.value(ELSEWHERE).await.is_none());

    remove(&fixture, SETTINGS).await;
    assert_eq!(unpassed_checks(&fixture, json!({"namespace": "shop"})).await, ["earlier_backup"]);
}

#[tokio::test]
async fn soak_restore_pauses_and_names_an_object_that_is_deleted_again_each_time() {
    let fixture = deleted_shop().await;
    let id = start(&fixture, &plan(&fixture, json!({"namespace": "shop"})).await.unwrap()).await;
    for _ in 0..3 {
        until(Duration::from_mins(1), "the object is written", async || fixture.value(SETTINGS).await.is_some()).await;
        remove(&fixture, SETTINGS).await;
    }

    let summary = wait_until_inactive(&fixture, &id).await.summary;
    assert_eq!(summary.state, OperationState::Stuck);
    assert!(summary.reason.contains("1 object did not stay") && !summary.reason.contains("settings"), "{summary:?}");
    let permit = fixture.global_permit::<act::ViewOperations>().await;
    until(Duration::from_mins(1), "the output names the object", async || {
        let lines = fixture.console.operations.output(&permit, &id, 0).await.unwrap();
        lines.iter().any(|line| line.text == "configmaps/settings: deleted again by Kubernetes")
    })
    .await;
}
