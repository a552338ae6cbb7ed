//! Forgetting a cluster changes only the console's database, and nothing on the hosts.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_cluster_keeps_running_and_frees_its_name_and_hosts() {
    let env = LabEnv::new(1).await;
    let operation = env.app.start_operation("install_cluster", env.install_params("demo")).await;
    let cluster = text(&env.app.wait_done(&operation, TIMEOUT).await["summary"]["cluster"]);
    let (host, host_path) = (&env.lab.hosts()[0], format!("/hosts/{}", env.host_ids[0]));
    let plan = async |name: &str| {
        let body = json!({"kind": "install_cluster", "params": env.install_params(name)});
        env.app.request(Method::POST, "/plans", Some(body)).await
    };
    let state_script = "systemctl show -p MainPID -p ActiveState etcd; sha256sum /etc/etcd/etcd.conf";

    // While the cluster is managed, its name is taken (case-insensitively) and its host is in use.
    for name in ["demo", "DEMO"] {
        let (status, problem) = plan(name).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{name}: {problem}");
        assert_eq!(problem["fields"][0]["field"], "name", "{name}: {problem}");
    }
    assert_eq!(env.app.get(&host_path).await["cluster"], *cluster);
    let (status, problem) = env.app.request(Method::DELETE, &host_path, None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{problem}");
    let before = env.lab.exec(host, state_script).await;

    let (status, problem) = env.app.request(Method::DELETE, &format!("/clusters/{cluster}"), None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    assert_eq!(env.app.get("/clusters").await, json!([]));
    let (status, problem) = env.app.request(Method::GET, &format!("/clusters/{cluster}"), None).await;
    assert_eq!(status, StatusCode::NOT_FOUND, "{problem}");

    assert_eq!(env.lab.exec(host, state_script).await, before, "the same process, the same configuration");
    env.assert_installed().await;

    assert_eq!(env.app.get(&host_path).await["cluster"], Value::Null);
    let (status, new_plan) = plan("demo").await;
    assert_eq!(status, StatusCode::OK, "{new_plan}");
    let check = |name: &str| new_plan["checks"].as_array().expect("checks").iter().find(|c| c["name"] == name);
    assert_eq!(check("free_host").expect("checked")["verdict"], "pass");
    assert_eq!(check("etcd_running").expect("checked")["verdict"], "fail", "what runs there is never touched");
    let (status, problem) = env.app.request(Method::DELETE, &host_path, None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
    let audit = env.app.get("/audit").await;
    let forgotten = |e: &Value| e["action"] == "cluster.forget" && e["object"] == "demo";
    assert!(audit["events"].as_array().expect("rows").iter().any(forgotten), "{audit}");
}
