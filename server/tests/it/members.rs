//! Members of a cluster whose hosts the console does not know: what it does with their client ports alone.

use crate::keys::Keys;
use quorate_testkit::{
    etcd::{EtcdCluster, PATIENCE},
    until::until,
};
use reqwest::Method;
use secrecy::ExposeSecret;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_gets_a_vote_where_etcd_asks_for_users() {
    // The guide's release tells its status to anybody, and so a learner's too.
    let mut etcd = EtcdCluster::start_version("3.5.30", 1).await;
    let learner = etcd.add_learner(0).await;
    let name = etcd.member(learner).name().to_owned();
    let login = etcd.enable_users(0).await;
    let credentials = json!({"user": login.user, "password": login.password.expose_secret()});
    let keys = Keys::over(etcd, credentials).await;
    let member = async || {
        let view = keys.get("", &[]).await;
        let members = view["members"].as_array().expect("members");
        members.iter().find(|member| member["name"] == name).cloned().unwrap_or_default()
    };
    until(PATIENCE, "it is listed", async || member().await["role"] == "learner").await;

    let params = json!({"cluster": keys.cluster, "member": member().await["id"]});
    let plan = keys.json(Method::POST, "/plans", json!({"kind": "promote_member", "params": params})).await;
    let start = json!({"kind": "promote_member", "params": plan["params"], "digest": plan["digest"]});
    let started = keys.json(Method::POST, "/operations", start).await;
    keys.done(&started).await;
    until(PATIENCE, "the screen shows its vote", async || member().await["role"] == "voter").await;
}
