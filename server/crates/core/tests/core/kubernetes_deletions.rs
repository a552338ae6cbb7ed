//! The record of deleted Kubernetes namespaces and CRDs.

use crate::support::{Fixture, actor};
use quorate_core::Actor;
use quorate_domain::Role;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{DeletedScope, Scope, ScopeKind};
use quorate_domain::operations::plan::Verdict;
use quorate_keys::kubernetes::restore::read::find_mark;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};
use serde_json::json;

fn namespace(name: &str) -> Scope {
    Scope { prefix: Key::raw("/k8s/"), kind: ScopeKind::Namespace, name: name.into() }
}

async fn write(etcd: &EtcdCluster, scope: &Scope, uid: &str, deleted_at: Option<&str>) {
    let metadata = json!({"name": scope.name, "uid": uid, "deletionTimestamp": deleted_at});
    let value = json!({"apiVersion": "v1", "metadata": metadata}).to_string();
    etcd.client(0).canary_put(scope.key().as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.unwrap();
}

async fn create(etcd: &EtcdCluster, scope: &Scope) {
    write(etcd, scope, &scope.name, None).await;
}

async fn mark(etcd: &EtcdCluster, scope: &Scope) {
    write(etcd, scope, &scope.name, Some("2020-01-01T00:00:00Z")).await;
}

async fn remove(etcd: &EtcdCluster, scope: &Scope) {
    assert!(etcd.client(0).canary_delete(scope.key().as_bytes(), CALL_TIMEOUT).await.unwrap());
}

/// Creates kube-system at revision 2, and `scopes` from revision 3 on.
async fn kubernetes(scopes: &[&Scope]) -> EtcdCluster {
    let etcd = EtcdCluster::start(1).await;
    create(&etcd, &namespace("kube-system")).await;
    for scope in scopes {
        create(&etcd, scope).await;
    }
    etcd
}

async fn adopt(etcd: EtcdCluster) -> Fixture {
    let fixture = Fixture::with_config(etcd, |_| {}).await;
    fixture.wait_until_healthy(1).await;
    fixture
}

async fn start_console(fixture: &mut Fixture) {
    fixture.console = fixture.new_console();
    fixture.console.start().await.unwrap();
    fixture.wait_until_healthy(1).await;
}

fn describe(deleted: DeletedScope) -> String {
    let relation = if deleted.exact { "at" } else { "from" };
    let state = if deleted.terminating { ", terminating" } else { "" };
    format!("{} {relation} {}{state}", deleted.scope, deleted.from_revision)
}

async fn listed_for(fixture: &Fixture, reader: &Actor) -> Vec<String> {
    let permit = fixture.permit_as(reader, fixture.cluster_scope()).await;
    fixture.console.keys.kubernetes_deletions(&permit).await.unwrap().into_iter().map(describe).collect()
}

async fn listed(fixture: &Fixture) -> Vec<String> {
    listed_for(fixture, &Actor::cli()).await
}

async fn last(fixture: &Fixture, scope: &Scope) -> Option<String> {
    fixture.console.keys.last_deletion(&fixture.id, scope).await.unwrap().map(describe)
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_is_listed_at_once_and_until_its_object_is_restored() {
    let (shop, widgets) = (namespace("shop"), Scope { kind: ScopeKind::Crd, ..namespace("widgets.example.com") });
    let etcd = kubernetes(&[&shop, &widgets]).await;
    mark(&etcd, &widgets).await;
    remove(&etcd, &widgets).await;
    let fixture = adopt(etcd).await;
    let (etcd, crd) = (&fixture.etcd, "CRD widgets.example.com at 5");
    assert_eq!(listed(&fixture).await, [crd], "the deletion precedes the adoption");
    assert_eq!(last(&fixture, &shop).await, None);

    mark(etcd, &shop).await;
    mark(etcd, &shop).await;
    assert_eq!(last(&fixture, &shop).await.unwrap(), "namespace shop at 7, terminating");
    remove(etcd, &shop).await;
    assert_eq!(listed(&fixture).await, ["namespace shop at 7", crd]);

    let rule = KeyRule { cluster: None, prefix: Key::raw("/k8s/api"), read: false, write: false, delete: false };
    assert_eq!(listed_for(&fixture, &actor(Role::Viewer, vec![rule])).await, [crd]);

    write(etcd, &shop, "recreated", None).await;
    create(etcd, &widgets).await;
    assert_eq!(listed(&fixture).await, ["namespace shop at 7"]);

    fixture.compact(7).await;
    assert_eq!(listed(&fixture).await, [""; 0], "no source has the namespace");
    assert_eq!(last(&fixture, &shop).await.unwrap(), "namespace shop at 7");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_while_the_console_is_stopped_is_exact_unless_it_was_compacted() {
    let [gone, stuck, recent] = ["gone", "stuck", "recent"].map(namespace);
    let mut fixture = adopt(kubernetes(&[&gone, &stuck, &recent]).await).await;
    fixture.take_snapshot().await;
    assert_eq!(listed(&fixture).await, [""; 0]);
    fixture.console.stop().await;

    let etcd = &fixture.etcd;
    mark(etcd, &gone).await;
    remove(etcd, &gone).await;
    mark(etcd, &stuck).await;
    fixture.compact(8).await;
    mark(etcd, &recent).await;

    start_console(&mut fixture).await;
    let mut list = listed(&fixture).await;
    list.sort();
    let expected =
        ["namespace gone from 6", "namespace recent at 9, terminating", "namespace stuck from 6, terminating"];
    assert_eq!(list, expected);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mark_is_found_in_the_history_unless_the_revision_before_it_is_compacted() {
    let shop = namespace("shop");
    let etcd = kubernetes(&[&shop]).await;
    let client = etcd.client(0);
    let find = async |end| find_mark(&client, &shop, 3..end).await.unwrap().map(|(revision, _)| revision);
    assert_eq!(find(4).await, None);

    mark(&etcd, &shop).await;
    mark(&etcd, &shop).await;
    remove(&etcd, &shop).await;
    assert_eq!([find(5).await, find(6).await, find(7).await], [Some(4); 3]);

    client.compact(JsonU64(4), CALL_TIMEOUT).await.unwrap();
    assert_eq!(find(7).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_that_reuses_revisions_discards_the_deletions() {
    let shop = namespace("shop");
    let mut fixture = adopt(kubernetes(&[&shop]).await).await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    mark(&fixture.etcd, &shop).await;
    remove(&fixture.etcd, &shop).await;
    assert_eq!(listed(&fixture).await, ["namespace shop at 4"]);
    fixture.console.stop().await;

    let token = fixture.etcd.token().to_owned();
    fixture.etcd.member_mut(0).restore(&file, &token, &[]);
    fixture.etcd.wait_for_leader_among(&[0]).await;
    for value in ["4", "5", "6"] {
        fixture.put("/k8s/configmaps/shop/a", value).await;
    }

    start_console(&mut fixture).await;
    assert_eq!(last(&fixture, &shop).await, None);
    mark(&fixture.etcd, &shop).await;
    assert_eq!(listed(&fixture).await, ["namespace shop at 7, terminating"]);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_namespace_is_restored_from_the_history_without_a_backup() {
    let fixture = adopt(kubernetes(&[]).await).await;
    let shop = namespace("shop");
    fixture.put("/k8s/namespaces/shop", "k8s:enc:aescbc:v1:one:active").await;
    fixture.put("/k8s/secrets/shop/a", "k8s:enc:aescbc:v1:one:password").await;
    fixture.put("/k8s/namespaces/shop", "k8s:enc:aescbc:v1:one:terminating").await;
    remove(&fixture.etcd, &shop).await;
    assert_eq!(listed(&fixture).await, ["namespace shop from 5"]);

    let params = json!({"cluster": fixture.id, "namespace": "shop"});
    let plan = fixture.plan(&Actor::cli(), "undo_changes", params).await.unwrap();
    let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
    assert_eq!(Vec::from_iter(failed.map(|check| check.name.as_str())), ["earlier_backup"]);
    assert!(plan.notes.iter().any(|note| note == "Source: etcd's own history, at revision 4."), "{:?}", plan.notes);
    fixture.console.stop().await;
}
