//! Installing with mutual TLS, and the daily backup of a new cluster.

use super::{PATIENCE, Site, cluster::Cluster, crash::sigkill_in_every_step, soak::ABORT};
use quorate_testkit::app::text;
use reqwest::Method;
use serde_json::{Value, json};

const ETCDCTL: &str = "etcdctl --endpoints=https://localhost:2379 --cacert=/etc/etcd/tls/ca.crt";
const CERTIFICATE: &str = "--cert=/etc/etcd/tls/member.crt --key=/etc/etcd/tls/member.key";

fn tls_params(site: &Site, name: &str) -> Value {
    let mut params = site.install_params(name);
    params["scheme"] = json!("https");
    params
}

async fn etcdctl(site: &Site, host: usize, arguments: &str) -> String {
    site.lab.exec(&site.lab.hosts()[host], &format!("{ETCDCTL} {CERTIFICATE} {arguments}")).await
}

/// Fails unless each host's member serves the whole cluster and refuses clients and peers without a certificate.
async fn assert_mutual_tls(site: &Site) {
    for (index, host) in site.lab.hosts().iter().enumerate() {
        assert_eq!(etcdctl(site, index, "member list").await.lines().count(), site.lab.hosts().len());
        etcdctl(site, index, "endpoint health --cluster").await;
        for port in [2379, 2380] {
            let curl =
                format!("curl -fsS --http1.1 --cacert /etc/etcd/tls/ca.crt https://{}:{port}/version", host.address);
            assert!(!site.lab.try_exec(host, &curl).await.status.success(), "{curl}");
            site.lab.exec(host, &format!("{curl} {}", CERTIFICATE.replace('=', " "))).await;
        }
        assert_eq!(site.lab.exec(host, "stat -c '%U %a' /etc/etcd/tls/member.key").await, "etcd 600\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_tls_cluster_grows_is_backed_up_and_restores_to_a_new_tls_cluster() {
    let site = Site::new(3).await;
    let mut params = tls_params(&site, "demo");
    (params["reach"], params["daily_backup"]) = (json!("ssh"), json!(true));
    let cluster = Cluster::install(site, 1, params).await;
    let (site, app) = (&cluster.site, &cluster.site.app);
    cluster.run("add_member", cluster.add(1)).await;
    etcdctl(site, 1, "put kept yes").await;
    assert_eq!(app.get(&format!("/clusters/{}/schedules", cluster.id)).await[0]["given"]["cron"], "0 2 * * *");
    let snapshot = cluster.gone_through().await;

    let mut install = tls_params(site, "copy");
    install["members"].as_array_mut().expect("members").drain(..2);
    let done = cluster.run("restore_new", json!({"snapshot": snapshot, "install": install})).await;
    assert!(!done.to_string().contains("PRIVATE KEY"));
    assert_eq!(etcdctl(site, 2, "get kept --print-value-only").await, "yes\n");
    let ca = async |host: usize| site.lab.exec(&site.lab.hosts()[host], "cat /etc/etcd/tls/ca.crt").await;
    assert_eq!(ca(0).await.trim(), ca(1).await.trim());
    assert_ne!(ca(0).await, ca(2).await, "each cluster has its own CA");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_sigkill_in_every_step_of_a_tls_install() {
    let mut site = Site::new(3).await;
    let operation = site.app.start_operation("install_cluster", tls_params(&site, "demo")).await;
    sigkill_in_every_step(&mut site, &operation).await;
    assert_mutual_tls(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_tls_install_that_loses_a_host_is_rolled_back_or_retried() {
    let mut site = Site::new(3).await;
    let victim = site.lab.hosts()[1].clone();
    for (step, choice, outcome) in [("write_files", "undo", "unwound"), ("start", "retry", "done")] {
        let params = tls_params(&site, "demo");
        let plan = site.app.post("/plans", json!({"kind": "install_cluster", "params": params})).await;
        let index = plan["steps"].as_array().expect("steps").iter().position(|s| s["key"] == step).expect(step);
        // The console exits when the step begins, and returns to hosts of which one has lost power.
        site.app.kill().await;
        site.app.set_environment(ABORT, Some(&(2 * index + 1).to_string()));
        site.app.launch().await;
        let operation = site.app.start_operation("install_cluster", params).await;
        site.app.ended(PATIENCE).await;
        site.lab.kill(&victim).await;
        site.app.set_environment(ABORT, None);
        site.app.launch().await;
        let stuck = site.app.rest(&operation, PATIENCE).await;
        assert!(text(&stuck["summary"]["reason"]).contains(&victim.name), "{}", stuck["summary"]);
        site.lab.start(&victim).await;
        site.app.post(&format!("/operations/{operation}/{choice}"), json!({})).await;
        let ended = site.app.rest(&operation, PATIENCE).await;
        assert_eq!(ended["summary"]["state"], outcome, "{}", ended["summary"]);
        if choice == "undo" {
            for host in site.lab.hosts() {
                assert_eq!(site.lab.exec(host, "ls -d /etc/etcd /usr/bin/etcd 2>/dev/null; true").await, "");
            }
        }
    }
    assert_mutual_tls(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_the_plan_warns_if_the_daily_backup_has_no_storage() {
    let site = Site::new(1).await;
    let mut params = site.install_params("demo");
    params["daily_backup"] = json!(true);
    let warning = async || {
        let plan = site.app.post("/plans", json!({"kind": "install_cluster", "params": params})).await;
        plan["checks"].as_array().expect("checks").iter().find(|check| check["name"] == "daily_backup").cloned()
    };
    assert_eq!(warning().await, None);
    let storage = text(&site.app.get("/vaults").await[0]["id"]);
    let (status, body) = site.app.request(Method::DELETE, &format!("/vaults/{storage}"), None).await;
    assert!(status.is_success(), "{status} {body}");
    let check = warning().await.expect("a warning");
    assert!(check["verdict"] == "warn" && text(&check["answer"]).contains("backup storage"), "{check}");
    let operation = site.app.start_operation("install_cluster", params.clone()).await;
    site.app.done(&operation, PATIENCE).await;
}
