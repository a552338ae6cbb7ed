//! Adoption by host of a cluster that is down, with credentials that the console reads from the host.

use super::LabEnv;
use super::cluster::LabCluster;
use crate::support::read_files;
use quorate_testkit::app::text;
use quorate_testkit::json::ReplyExt;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_stopped_tls_cluster_is_adopted_with_credentials_from_its_host() {
    let env = LabEnv::with_layout("env-tls+fast", 3, 3).await;
    for host in env.lab.hosts() {
        env.lab.exec(host, "systemctl stop etcd").await;
    }
    let mut params = json!({"name": "down", "host": env.host_ids[0], "credentials_from_host": false});
    env.app.try_plan("adopt_cluster", params.clone()).await.assert_invalid("credentials_from_host");

    params.as_object_mut().expect("object").remove("credentials_from_host");
    let plan = env.app.plan("adopt_cluster", params.clone()).await;
    assert_eq!(plan["title"], "Adopt down: 3 members, etcd 3.5.16");
    let plan = plan.to_string();
    for expected in ["/etc/etcd/tls/ca.pem", "/etc/etcd/tls/own.pem", "/etc/etcd/tls/own.key", "member/snap/db"] {
        assert!(plan.contains(expected), "{expected} in {plan}");
    }
    assert!(!plan.contains("-----BEGIN"), "{plan}");

    let cluster = LabCluster::adopt(env, params).await;
    let tolerance = cluster.view().await["tolerance"].clone();
    assert!(tolerance["voters"] == 3 && tolerance["healthy"] == 0, "{tolerance}");
    for index in 0..3 {
        cluster.exec(index, "systemctl start --no-block etcd").await;
    }
    cluster.wait_healthy(3).await;
    for (path, content) in read_files(cluster.env.app.data_dir()) {
        assert!(!content.contains("-----BEGIN PRIVATE KEY"), "a key in {path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_adoption_imports_the_ca_key_from_the_host_of_a_stopped_member() {
    let env = LabEnv::with_layout("env-root", 3, 3).await;
    let first = &env.lab.hosts()[0];
    env.lab.exec(first, "systemctl stop etcd").await;
    let params = json!({"name": "ca", "host": env.host_ids[0], "credentials_from_host": true, "import_ca_key": true});
    let problem = env.app.try_plan("adopt_cluster", params.clone()).await.assert_invalid("import_ca_key");
    assert!(text(&problem["fields"][0]["message"]).contains("/etc/ssl/etcd/ca.key"), "{problem}");

    env.lab.exec(first, "cp /root/client/ca.key /etc/ssl/etcd/ca-key.pem").await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_for_voters(2, 3).await;
    cluster.exec(0, "systemctl start etcd").await;
    cluster.wait_healthy(3).await;
    cluster.run("renew_certificates", cluster.params()).await;
}
