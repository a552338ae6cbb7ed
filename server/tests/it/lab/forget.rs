//! Removing a cluster from the console changes only the console's database, and nothing on the hosts.

use super::LabEnv;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn cluster_removed_from_the_console_keeps_running_and_frees_its_name_and_hosts() {
    let env = LabEnv::new(1).await;
    let cluster = text(&env.install().await["summary"]["cluster"]);
    let (host, host_path) = (&env.lab.hosts()[0], format!("/hosts/{}", env.host_ids[0]));
    let plan = async |name: &str| env.app.try_plan("install_cluster", env.install_params(name)).await;
    let state_script = "systemctl show -p MainPID -p ActiveState etcd; sha256sum /etc/etcd/etcd.conf";

    // While the cluster is managed, its name is taken (case-insensitively) and its host is in use.
    for name in ["demo", "DEMO"] {
        plan(name).await.assert_invalid("name");
    }
    assert_eq!(env.app.get(&host_path).await["cluster"], *cluster);
    env.app.try_delete(&host_path).await.assert_status(StatusCode::CONFLICT);
    let before = env.lab.exec(host, state_script).await;

    env.app.try_delete(&format!("/clusters/{cluster}")).await.assert_status(StatusCode::NO_CONTENT);
    assert_eq!(env.app.get("/clusters").await, json!([]));
    env.app.request(Method::GET, &format!("/clusters/{cluster}"), None).await.assert_status(StatusCode::NOT_FOUND);

    assert_eq!(env.lab.exec(host, state_script).await, before);
    env.assert_installed().await;

    assert_eq!(env.app.get(&host_path).await["cluster"], Value::Null);
    let new_plan = plan("demo").await.assert_status(StatusCode::OK);
    let check = |name: &str| new_plan["checks"].items().find(|c| c["name"] == name);
    assert_eq!(check("free_host").expect("check")["verdict"], "pass");
    assert_eq!(check("etcd_running").expect("check")["verdict"], "fail", "a running etcd blocks the install");
    env.app.try_delete(&host_path).await.assert_status(StatusCode::NO_CONTENT);
    let audit = env.app.get("/audit").await;
    let is_forget_event = |e: &Value| e["action"] == "cluster.forget" && e["object"] == "demo";
    assert!(audit["events"].items().any(is_forget_event), "{audit}");
}
