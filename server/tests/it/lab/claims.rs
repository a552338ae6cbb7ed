//! A running operation locks its hosts and its cluster name.

use super::mirror::{Fault, Mirror};
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt, start_request_body};
use reqwest::StatusCode;
use serde_json::{Value, json};

/// Returns the parameters for an install on the hosts with these indexes.
fn install_params_for(env: &LabEnv, name: &str, hosts: &[usize]) -> Value {
    let mut params = env.install_params(name);
    let members: Vec<Value> = hosts.iter().map(|&host| params["members"][host].clone()).collect();
    params["members"] = json!(members);
    params
}

/// Plans an install and tries to start it. Returns the failed checks (name, subject, answer) and the start response.
async fn try_start_install(env: &LabEnv, params: &Value) -> (Vec<[String; 3]>, StatusCode, Value) {
    let plan = env.app.plan("install_cluster", params.clone()).await;
    let checks = plan["checks"].items().filter(|check| check["verdict"] == "fail");
    let failed = checks.map(|check| ["name", "subject", "answer"].map(|key| text(&check[key]))).collect();
    let (status, response) = env.app.try_post("/operations", start_request_body("install_cluster", &plan)).await;
    (failed, status, response)
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_host_or_cluster_name_blocks_a_second_install() {
    let env = LabEnv::new(3).await;
    // A mirror that does not respond keeps the first operation running until the test clears the fault.
    let mirror = Mirror::start(&env.lab, Fault::Hang).await;
    let mut params = install_params_for(&env, "first", &[0, 1]);
    params["download_url"] = json!(mirror.url());
    let operation = env.app.start_operation("install_cluster", params).await;

    let (failed, status, response) = try_start_install(&env, &install_params_for(&env, "second", &[1, 2])).await;
    let lock_message = format!("locked by operation {operation}");
    assert_eq!(failed, [["free_host", env.lab.hosts()[1].name.as_str(), lock_message.as_str()]]);
    assert_eq!(status, StatusCode::CONFLICT, "{response}");
    assert!(text(&response["title"]).contains(&operation), "{response}");

    let (failed, status, response) = try_start_install(&env, &install_params_for(&env, "FIRST", &[2])).await;
    assert_eq!((failed, status), (vec![], StatusCode::CONFLICT), "{response}");
    assert!(text(&response["title"]).contains(&operation), "{response}");

    let rows = env.app.get("/hosts").await;
    let hosts_locked: Vec<bool> =
        env.host_ids.iter().map(|id| rows.find_by("id", id)["operation"] == *operation).collect();
    assert_eq!(hosts_locked, [true, true, false]);

    assert_eq!(env.app.get(&format!("/operations/{operation}")).await["summary"]["state"], "running");
    mirror.set_fault(Fault::None);
    env.app.wait_done(&operation, TIMEOUT).await;
    assert_eq!(env.app.get("/operations").await.as_array().map(Vec::len), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_member_names_are_rejected_including_default_names() {
    let env = LabEnv::new(2).await;
    let first = &env.lab.hosts()[0].name;
    for names in [["twin", "twin"], ["", first.as_str()]] {
        let mut params = env.install_params("demo");
        for (member, name) in names.iter().enumerate() {
            params["members"][member]["name"] = json!(name);
        }
        env.app.try_plan("install_cluster", params).await.assert_invalid("members");
    }
}
