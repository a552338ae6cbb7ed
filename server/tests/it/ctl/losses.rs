//! A loss in the exit status of `quorate ctl`.

use super::Ctl;
use crate::support::{App, assert_contains_all, until};
use quorate_domain::Role;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn soak_status_fails_after_members_were_removed_by_hand_until_that_is_accepted() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(3));
    let api = app.api_as(Role::Admin, true).await;
    let cluster = api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let ctl = Ctl { url: format!("http://{}", app.address), token: api.token.clone() };
    let (id, path) = (cluster.parse().expect("an ID"), format!("/clusters/{cluster}/status"));
    let evaluate = async || {
        app.clock.advance(1);
        let is_recorded = app.console.backups.intact_until(&id).await.is_some();
        app.console.monitoring.refresh().await.expect("findings");
        is_recorded
    };
    let health = async || api.get(&path).await["health"].take();
    until("the members are recorded", async || health().await["level"] == "healthy" && evaluate().await).await;

    let leader = etcd.wait_for_leader_among(&[0, 1, 2]).await;
    for member in (0..3).filter(|member| *member != leader) {
        let (id, client) = (etcd.id(member).await, etcd.client(leader));
        // etcd refuses a removal until its peers have been connected for five seconds.
        until("the member is removed", async || client.remove(id, SETTLE_TIMEOUT).await.is_ok()).await;
    }
    until("one member remains", async || health().await["text"] == "Healthy: 1 of 1 voters, can lose 0").await;
    evaluate().await;

    app.clock.advance(5 * 60_000);
    until("the loss is reported", async || evaluate().await && health().await["reason"] == "hazard").await;
    assert_contains_all(&ctl.run(5, "status orders").await.0, &["Fault tolerance lost: 1 of 1 voters"]);

    ctl.run(0, "accept orders tolerance_lost --yes").await;
    until("the loss is accepted", async || evaluate().await && health().await["level"] == "healthy").await;
    ctl.run(0, "status orders").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_is_marked_listed_and_unmarked() {
    let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
    let api = app.api_as(Role::Admin, true).await;
    api.adopt("orders", etcd.member(0).client_url(), Value::Null).await;
    let ctl = Ctl { url: format!("http://{}", app.address), token: api.token.clone() };

    ctl.run(0, "queue mark orders /jobs/a&b/").await;
    assert_eq!(ctl.json(0, "queue list orders").await, serde_json::json!([{"prefix": "/jobs/a&b/"}]));
    assert_eq!(ctl.json(0, "queue unmark orders /jobs/a&b/").await, serde_json::json!([]));
    assert_contains_all(&ctl.run(1, "queue unmark orders /jobs/a&b/").await.1, &["not marked"]);
}
