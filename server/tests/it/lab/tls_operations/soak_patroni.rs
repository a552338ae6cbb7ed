//! A real Patroni must keep its primary during all TLS operations.

use crate::lab::cluster::LabCluster;
use crate::lab::patroni::{PATRONI_ETCD_LOGIN, Patroni};
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn patroni_keeps_committing_through_all_tls_operations_and_with_authentication() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    let endpoints = |scheme: &str| -> Vec<String> {
        cluster.env.lab.hosts().iter().map(|host| format!("{scheme}://{}:2379", host.address)).collect()
    };
    let mut patroni = Patroni::start(Patroni::pypi_bin_dir(&cluster.env.lab), &endpoints("http"), None).await;
    cluster.assert_activity_is_harmless().await;
    let role = json!({"permissions": [{"key": "/service/", "access": "readwrite"}]});
    cluster.put("/etcd-roles/patroni", role).await.assert_success();
    cluster
        .put("/etcd-users/patroni", json!({"password": PATRONI_ETCD_LOGIN.1, "roles": ["patroni"]}))
        .await
        .assert_success();

    let warnings = async |kind| cluster.plan(kind, cluster.params()).await["warnings"].to_string();
    assert!(!warnings("rolling_restart").await.contains("patronictl"));
    assert!(warnings("enable_tls").await.contains("`patronictl pause pg`"));
    patroni.patronictl("pause");

    let operation = cluster.start_until_waiting("enable_tls").await;
    patroni.assert_primary_uninterrupted().await;
    let (status, refusal) =
        cluster.env.app.request(Method::POST, &format!("/operations/{operation}/proceed"), None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refusal}");
    // The node is the only client. Its name mentions other programs if one of its connections was idle.
    let names = text(&refusal["title"]).split_once("would lose access: ").expect("a list").1.to_owned();
    assert!(names.starts_with("Patroni node pg1 of pg") && !names.contains(','), "{refusal}");

    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    let survey = cluster.env.app.get(&format!("/operations/{operation}/clients")).await;
    let node = survey["clients"].find_by("patroni_node", "pg1");
    assert!(node["status"] == "unknown" && text(&node["reason"]).starts_with("It has restarted"), "{survey}");
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    patroni.assert_primary_uninterrupted().await;

    let node = cluster.get("/patroni").await[0]["nodes"][0].clone();
    assert!(node["role"] == "leader" && node["state"] == "running" && node["version"].is_string(), "{node}");

    assert!(!warnings("rolling_restart").await.contains("patronictl"), "Patroni is paused already");
    patroni.patronictl("resume");
    assert!(warnings("rolling_restart").await.contains("`patronictl pause pg`"));

    cluster.run("set_authentication", json!({"cluster": cluster.id, "enabled": true})).await;
    patroni.assert_primary_uninterrupted().await;
    assert!(!warnings("renew_certificates").await.contains("patronictl"));
    let main_pid = "systemctl show --property=MainPID etcd";
    let pid = cluster.exec(0, main_pid).await;
    cluster.run("renew_certificates", cluster.params()).await;
    assert_eq!(cluster.exec(0, main_pid).await, pid, "a renewal that restarts members would need the warning");
    patroni.assert_primary_uninterrupted().await;

    patroni.patronictl("pause");
    let operation = cluster.start_until_waiting("rotate_ca").await;
    patroni.assert_primary_uninterrupted().await;
    patroni.switch_endpoints(&endpoints("https"), &cluster.issue_client_certificate("patroni").await).await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    patroni.patronictl("resume");
    patroni.assert_primary_uninterrupted().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_http_closes_on_a_plain_client_only_if_that_is_accepted_by_name() {
    let cluster = LabCluster::adopted("rpm", 3, 3).await;
    let (app, hosts) = (&cluster.env.app, cluster.env.lab.hosts());
    let operation = cluster.start_until_waiting("enable_tls").await;
    cluster.install_client_certificate("new").await;

    // A watch sends a keepalive every ten seconds, unless it is told otherwise.
    let (address, files) =
        (&hosts[0].address, "--cacert=/root/new/ca --cert=/root/new/certificate --key=/root/new/key");
    let plain = format!("--endpoints=http://{address}:2379");
    let clients =
        [format!("--endpoints=https://{address}:2379 {files}"), plain.clone(), format!("{plain} --keepalive-time=1h")];
    for (index, flags) in clients.iter().enumerate() {
        let is_watching = "until grep -q PUT /root/events; do $etcdctl put /$(hostname) x; sleep 0.2; done";
        let watch = "systemd-run --quiet -p StandardOutput=file:/root/events $etcdctl watch /$(hostname)";
        cluster.exec(index, &format!("etcdctl='/root/client/etcdctl.bin {flags}'; {watch}; {is_watching}")).await;
    }

    let survey = app.get(&format!("/operations/{operation}/clients")).await;
    let names = [0, 1, 2].map(|index| format!("etcdctl.bin on {} ({})", hosts[index].name, hosts[index].address));
    let statuses = names.each_ref().map(|name| text(&survey["clients"].find_by("name", name)["status"]));
    assert_eq!(statuses, ["moved", "not_moved", "unknown"], "{survey}");
    // The console and etcd's gateway are connected too.
    assert!(survey["clients"].items().count() == 3 && survey["gaps"] == json!([]), "{survey}");

    let proceed =
        async |query: &str| app.request(Method::POST, &format!("/operations/{operation}/proceed{query}"), None).await;
    let (status, refusal) = proceed("").await;
    assert!(status == StatusCode::CONFLICT && refusal.to_string().contains(&names[1]), "{refusal}");
    assert_eq!(proceed("?accept=quorum").await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(proceed("?accept=plain_http_clients").await.0, StatusCode::OK);
    app.wait_done(&operation, crate::lab::TIMEOUT).await;
    assert!(app.get("/audit?action=operation.proceed").await.to_string().contains("accepted: plain_http_clients"));
}
