//! `quorate ctl deleted`.

use super::Ctl;
use crate::support::{App, assert_contains_all};
use quorate_domain::Role;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn soak_deleted_prints_the_command_that_restores_a_namespace() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    // `--set` must not read this name as a number.
    for (name, deleted_at) in [("kube-system", None), ("2024", None), ("2024", Some("2020-01-01T00:00:00Z"))] {
        let metadata = json!({"name": name, "uid": name, "deletionTimestamp": deleted_at});
        let value = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string();
        let key = format!("/registry/namespaces/{name}");
        etcd.client(0).canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.expect("written");
    }
    let api = app.api_as(Role::Admin, true).await;
    api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let ctl = Ctl { url: format!("http://{}", app.address), token: api.token.clone() };

    let text = ctl.run(0, "deleted orders").await.0;
    assert_contains_all(&text, &["2020-01-01T00:00:00", "terminating", "--set namespace=2024", "--set from_revision="]);
    let (_, command) = text.split_once("quorate ctl ").expect("a command");
    for command in [command.trim(), "run undo_changes --set cluster=orders --set namespace=2024"] {
        let plan = ctl.run(0, &format!("{command} --dry-run")).await.0;
        assert_contains_all(&plan, &["restore a Kubernetes namespace"]);
    }
}
