//! No restore of keys writes a Kubernetes deletion mark, or an object without an active namespace, unasked.

use super::{apply_txn, continuous_backup_fixture};
use crate::keys_operations::{run_to_completion, start, wait_until_inactive};
use crate::support::{Fixture, expect_problem};
use quorate_core::Actor;
use quorate_domain::operations::plan::{PlanView, Verdict};
use quorate_domain::operations::{OperationAction, OperationState};
use quorate_etcd::etcd_client::TxnOp;
use serde_json::{Value, json};

const NAMESPACE: &str = "/registry/namespaces/shop";
const POD: &str = "/registry/pods/shop/web";
const SECRET: &str = "/registry/secrets/shop/db";

fn object(name: &str) -> String {
    json!({"apiVersion": "v1", "metadata": {"name": name}}).to_string()
}

fn marked() -> String {
    json!({"apiVersion": "v1", "metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}).to_string()
}

fn encrypted(text: &str) -> String {
    format!("k8s:enc:aescbc:v1:key1:{text}")
}

async fn remove(fixture: &Fixture, key: &str) -> u64 {
    apply_txn(&fixture.etcd.client(0), vec![TxnOp::delete(key, None)]).await;
    fixture.revision().await
}

async fn create_shop(fixture: &Fixture) {
    fixture.put("/registry/namespaces/kube-system", &object("kube-system")).await;
    fixture.put(NAMESPACE, &object("shop")).await;
    fixture.put(POD, &object("web")).await;
    fixture.put(SECRET, &encrypted("first")).await;
    fixture.put(SECRET, &encrypted("last")).await;
}

/// Deletes the namespace as Kubernetes does. Returns the revisions of the first mark, the first deletion and the last.
async fn delete_shop(fixture: &Fixture) -> [u64; 3] {
    let began = fixture.pitr_put(NAMESPACE, &marked()).await.0;
    fixture.put(POD, &marked()).await;
    fixture.put(SECRET, &encrypted("hidden mark")).await;
    fixture.put(NAMESPACE, &marked()).await;
    let first = remove(fixture, POD).await;
    remove(fixture, SECRET).await;
    [began, first, remove(fixture, NAMESPACE).await]
}

async fn assert_shop_is_back(fixture: &Fixture) {
    for (key, value) in [(NAMESPACE, object("shop")), (POD, object("web")), (SECRET, encrypted("last"))] {
        assert_eq!(fixture.value(key).await, Some(value));
    }
}

async fn plan(fixture: &Fixture, kind: &str, mut params: Value) -> PlanView {
    params["cluster"] = json!(fixture.id);
    fixture.plan(&Actor::cli(), kind, params).await.unwrap()
}

async fn plan_undo(fixture: &Fixture, prefix: &str, (from, to): (u64, u64), only_deleted: bool) -> PlanView {
    let (from, to) = (from.to_string(), to.to_string());
    let params = json!({"prefix": prefix, "from_revision": from, "to_revision": to, "only_deleted": only_deleted});
    plan(fixture, "undo_changes", params).await
}

async fn plan_import(fixture: &Fixture, keys: &[(&str, String)]) -> PlanView {
    let records = Vec::from_iter(keys.iter().map(|(key, value)| json!({"key": key, "value": value})));
    let file = fixture.store_key_file("keys.json", &json!(records).to_string()).await.unwrap();
    plan(fixture, "import_keys", json!({"file": file.id, "mode": "skip"})).await
}

async fn accept(fixture: &Fixture, refused: &PlanView) -> PlanView {
    let mut params = refused.params.clone();
    params["accept"] = json!(["kubernetes_deletion"]);
    plan(fixture, &refused.kind, params).await
}

#[track_caller]
fn assert_refused(plan: &PlanView, text: &str) {
    let mut failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
    assert!(
        failed.any(|check| check.name == "kubernetes_deletion" && check.message.contains(text)),
        "{:?}",
        plan.checks
    );
}

#[tokio::test]
async fn undo_takes_kubernetes_objects_from_the_log_as_they_were_before_their_marks() {
    let fixture = continuous_backup_fixture().await;
    create_shop(&fixture).await;
    for (includes_marks, only_deleted) in [(true, true), (false, true), (false, false)] {
        let [began, first, to] = delete_shop(&fixture).await;
        fixture.pitr_wait_for_revision(to).await;
        let range = (if includes_marks { began } else { first }, to);

        assert_refused(&plan_undo(&fixture, "/registry/pods/", range, only_deleted).await, "need: namespace shop");
        run_to_completion(&fixture, &plan_undo(&fixture, "/registry/", range, only_deleted).await).await;
        assert_shop_is_back(&fixture).await;
    }

    fixture.put("/app/a", &marked()).await;
    let deleted = remove(&fixture, "/app/a").await;
    fixture.pitr_wait_for_revision(deleted).await;
    run_to_completion(&fixture, &plan_undo(&fixture, "/", (deleted, deleted), true).await).await;
    assert_eq!(fixture.value("/app/a").await, Some(marked()), "another application's value is restored as it was");
    fixture.console.stop().await;
}

#[tokio::test]
async fn undo_from_etcds_history_skips_marks_and_fails_a_check_if_only_marks_remain() {
    let fixture = Fixture::with_data(1, 0).await;
    create_shop(&fixture).await;
    let [_, first, to] = delete_shop(&fixture).await;
    run_to_completion(&fixture, &plan_undo(&fixture, "/registry/", (first, to), true).await).await;
    assert_shop_is_back(&fixture).await;

    let [_, first, to] = delete_shop(&fixture).await;
    fixture.compact(first - 1).await;
    let refused = plan_undo(&fixture, "/registry/", (first, to), true).await;
    assert_refused(&refused, &format!("delete again: {NAMESPACE}, {POD}"));
    assert_refused(&refused, &format!("may hide a deletion mark: {SECRET}"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn encrypted_object_that_was_updated_and_then_deleted_on_its_own_needs_acceptance() {
    let fixture = continuous_backup_fixture().await;
    create_shop(&fixture).await;
    let from = fixture.pitr_put(SECRET, &encrypted("mark or update")).await.0;
    let to = remove(&fixture, SECRET).await;
    fixture.pitr_wait_for_revision(to).await;

    let refused = plan_undo(&fixture, "/registry/", (from, to), true).await;
    assert_refused(&refused, &format!("may hide a deletion mark: {SECRET}"));
    assert!(plan_undo(&fixture, "/registry/", (from, to), false).await.can_start(), "the advice passes its checks");
    run_to_completion(&fixture, &accept(&fixture, &refused).await).await;
    assert_eq!(fixture.value(SECRET).await, Some(encrypted("mark or update")));
    fixture.console.stop().await;
}

#[tokio::test]
async fn import_and_copy_write_a_marked_object_only_after_acceptance() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    create_shop(&fixture).await;
    let widget = ("/registry/example.com/widgets/shop/a", object("a"));
    assert_refused(&plan_import(&fixture, &[widget]).await, "need: CRD widgets.example.com");
    let with_namespace = [("/registry/configmaps/new/a", object("a")), ("/registry/namespaces/new", object("new"))];
    run_to_completion(&fixture, &plan_import(&fixture, &with_namespace).await).await;

    fixture.put("/old/pods/shop/job", &marked()).await;
    let params = json!({"from": fixture.id, "prefix": "/old/", "to_prefix": "/registry/", "mode": "skip"});
    let refused = plan(&fixture, "copy_keys", params).await;
    assert_refused(&refused, "delete again: /registry/pods/shop/job");
    run_to_completion(&fixture, &accept(&fixture, &refused).await).await;
    assert_eq!(fixture.value("/registry/pods/shop/job").await, Some(marked()));
}

#[tokio::test]
async fn retried_import_stops_if_its_namespace_has_begun_terminating() {
    let fixture = Fixture::with_system_clock(1, |_| {}).await;
    create_shop(&fixture).await;
    // etcd rejects the first value, so the operation pauses before it reaches the object.
    let keys = [("/large", "x ".repeat(850_000)), ("/registry/configmaps/shop/a", object("a"))];
    let id = start(&fixture, &plan_import(&fixture, &keys).await).await;
    assert!(wait_until_inactive(&fixture, &id).await.summary.reason.contains("too large"));

    fixture.put(NAMESPACE, &marked()).await;
    fixture.console.operations.apply_action(&Actor::cli(), &id, OperationAction::Retry).await.unwrap();
    let summary = wait_until_inactive(&fixture, &id).await.summary;
    assert_eq!(summary.state, OperationState::Stuck);
    assert!(
        summary.reason.contains("Terminating namespaces") && !summary.reason.contains("shop"),
        "{}",
        summary.reason
    );
}

#[tokio::test]
async fn deleted_key_returns_from_before_its_mark_and_other_restores_of_a_mark_are_refused() {
    let fixture = Fixture::new(1).await;
    create_shop(&fixture).await;
    delete_shop(&fixture).await;
    let pod = fixture.history(POD, None, 10).await.changes;
    assert!(expect_problem(fixture.restore_version(&pod[2]).await).title.ends_with("namespace shop does not exist"));

    for key in [NAMESPACE, POD, SECRET] {
        let last_put = fixture.history(key, None, 10).await.changes.remove(1);
        let note = fixture.restore_version(&last_put).await.unwrap().note;
        assert!(note.ends_with("the last version from before the deletion."), "{note}");
    }
    assert_shop_is_back(&fixture).await;
    let refused = expect_problem(fixture.restore_version(&pod[1]).await);
    assert!(refused.detail.contains(&format!("restore revision {},", pod[2].revision.0)), "{refused:?}");

    let revision = fixture.pitr_put(POD, &marked()).await.0;
    let undo = fixture.delete(POD, revision).await.undo.unwrap();
    assert!(expect_problem(fixture.undo(&undo).await).title.contains("already deleting"));
    fixture.put(NAMESPACE, &marked()).await;
    assert!(expect_problem(fixture.restore_version(&pod[2]).await).title.ends_with("namespace shop is terminating"));
    assert_eq!(fixture.value(POD).await, None);
}
