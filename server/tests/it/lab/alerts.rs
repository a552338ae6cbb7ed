//! Findings and alerts of clusters on real hosts, with no browser open.

use super::{PATIENCE, Site, cluster::Cluster};
use crate::notifications::Receiver;
use quorate_testkit::{
    app::text,
    until::{until, until_some},
};
use serde_json::{Value, json};

async fn add_webhook(cluster: &Cluster) -> Receiver {
    let receiver = Receiver::start().await;
    cluster
        .site
        .app
        .post("/notification-channels", json!({"name": "team", "kind": "webhook", "url": receiver.url}))
        .await;
    receiver
}

/// Each notification as `status cluster code`.
fn notifications(receiver: &Receiver) -> Vec<String> {
    let summary = |body: &Value| {
        let alert = &body["alert"];
        format!("{} {} {}", text(&body["status"]), text(&alert["cluster_name"]), text(&alert["finding"]["code"]))
    };
    receiver.bodies().iter().map(summary).collect()
}

pub(super) async fn finding(cluster: &Cluster, code: &str) -> Option<Value> {
    let all = cluster.site.app.get(&format!("/clusters/{}/findings", cluster.id)).await;
    all.as_array()
        .expect("findings")
        .iter()
        .map(|status| &status["finding"])
        .find(|found| found["code"] == code)
        .cloned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_loss_gives_one_notification_and_one_resolution_across_a_console_crash() {
    let mut cluster = Cluster::of(3).await;
    let receiver = add_webhook(&cluster).await;
    let (lab, app) = (&cluster.site.lab, &mut cluster.site.app);
    let (second, third) = (&lab.hosts()[1], &lab.hosts()[2]);
    tokio::join!(lab.kill(second), lab.kill(third));
    until(PATIENCE, "the webhook is called", async || !receiver.bodies().is_empty()).await;
    // A delivery that the console has not recorded yet is repeated after a crash.
    until(PATIENCE, "the delivery is recorded", async || app.get("/notification-channels").await[0]["pending"] == 0)
        .await;
    let firing = app.get("/alerts").await;
    assert_eq!(firing[0]["finding"]["fix"], "rescue_cluster", "{firing}");

    app.kill().await;
    app.launch().await;
    assert_eq!(app.get("/alerts").await, firing);
    tokio::join!(lab.start(second), lab.start(third));
    until(PATIENCE, "the resolution arrives", async || receiver.bodies().len() > 1).await;
    assert_eq!(notifications(&receiver), ["firing demo no_quorum", "resolved demo no_quorum"]);
    assert_eq!(app.get("/alerts").await, json!([]));
    assert_eq!(app.get("/alerts?state=resolved").await[0]["id"], firing[0]["id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_slow_restart_is_expected_but_a_stopped_member_alerts() {
    let cluster = Cluster::of(3).await;
    let receiver = add_webhook(&cluster).await;
    let (lab, app) = (&cluster.site.lab, &cluster.site.app);
    let host = &lab.hosts()[(cluster.leading().await + 1) % 3];
    let params = json!({"cluster": cluster.id, "members": [cluster.member_id(host).await]});
    // Longer than the delay of the alert.
    let slow = "mkdir -p /run/systemd/system/etcd.service.d && cd /run/systemd/system/etcd.service.d";
    lab.exec(
        host,
        &format!("{slow} && printf '[Service]\\nExecStartPre=/bin/sleep 25\\n' > slow.conf && systemctl daemon-reload"),
    )
    .await;
    app.done(&app.start_operation("rolling_restart", params.clone()).await, PATIENCE).await;
    assert_eq!(app.get("/alerts?state=all").await, json!([]));

    lab.exec(host, &format!("{slow} && rm slow.conf && systemctl daemon-reload && systemctl stop etcd")).await;
    until(PATIENCE, "the webhook is called", async || !receiver.bodies().is_empty()).await;
    let down = finding(&cluster, "member_down").await.expect("a finding");
    assert_eq!((&down["subject"], &down["fix"]), (&json!(host.name), &json!("rolling_restart")), "{down}");
    app.done(&app.start_operation("rolling_restart", params).await, PATIENCE).await;
    until(PATIENCE, "the resolution arrives", async || receiver.bodies().len() > 1).await;
    assert_eq!(notifications(&receiver), ["firing demo member_down", "resolved demo member_down"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_disks_certificates_and_drift_are_inspected() {
    let site = Site::new(3).await;
    site.lab.use_memory_disk(&site.lab.hosts()[0]).await;
    let mut params = site.install_params("demo");
    params["scheme"] = json!("https");
    let cluster = Cluster::install(site, 3, params).await;
    let (lab, app) = (&cluster.site.lab, &cluster.site.app);
    let host = &lab.hosts()[0];
    lab.exec(host, "systemctl disable etcd").await;
    let thresholds = json!({"thresholds": {"disk_free_percent": 100, "certificate_days": 3650}});
    let path = format!("/clusters/{}/finding-settings", cluster.id);
    let (status, body) = app.request(reqwest::Method::PUT, &path, Some(thresholds)).await;
    assert!(status.is_success(), "{body}");

    let disk = until_some(PATIENCE, "the disk is read", async || finding(&cluster, "low_disk").await).await;
    assert!(text(&disk["evidence"]).contains(&host.name), "{disk}");
    let expiry =
        until_some(PATIENCE, "certificates are read", async || finding(&cluster, "certificate_expiry").await).await;
    assert_eq!(expiry["fix"], "renew_certificates", "{expiry}");
    let drift = until_some(PATIENCE, "the drift is found", async || finding(&cluster, "drift").await).await;
    assert!(text(&drift["evidence"]).contains(&format!("{} (enabled)", host.name)), "{drift}");
    app.done(&app.start_operation(&text(&drift["fix"]), json!({"cluster": cluster.id})).await, PATIENCE).await;
    until(PATIENCE, "the drift is gone", async || finding(&cluster, "drift").await.is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_an_adopted_cluster_with_tls_and_authentication_has_charts_and_reports_frequent_elections() {
    let cluster = Cluster::adopted("env-tls+fast+login", 3, 3).await;
    let receiver = add_webhook(&cluster).await;
    let site = &cluster.site;
    let history = async || site.app.get(&format!("/clusters/{}/metrics?range=1h", cluster.id)).await;
    until(PATIENCE, "each member has an fsync sample", async || {
        site.etcdctl(0, "put key value").await;
        let sampled = |series: &&Value| series["values"].as_array().unwrap().iter().any(Value::is_number);
        let all = history().await["series"].as_array().unwrap().clone();
        all.iter().filter(|series| series["metric"] == "wal_fsync_p99_seconds").filter(sampled).count() == 3
    })
    .await;

    for _ in 0..4 {
        let view = cluster.view().await;
        let members = view["members"].as_array().unwrap();
        let id = |host: usize| {
            let name = site.lab.hosts()[host % 3].name.replace("lab", "node");
            text(&members.iter().find(|member| member["name"] == name).unwrap()["id"])
        };
        let from = (0..3).find(|host| view["leader"] == id(*host)).unwrap();
        let to = id(from + 1);
        site.etcdctl(from, &format!("move-leader {to}")).await;
        until(PATIENCE, "the console sees the new leader", async || cluster.view().await["leader"] == to).await;
    }
    let elections = |notification: &String| notification.ends_with(" frequent_elections");
    until(PATIENCE, "the webhook is called", async || notifications(&receiver).iter().any(elections)).await;
}
