//! `quorate ctl` on real hosts.

use super::cluster::LabCluster;
use crate::ctl::Ctl;
use crate::support::assert_contains_all;
use quorate_testkit::json::ReplyExt;
use serde_json::{Value, json};
use std::process::Stdio;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn soak_ctl_member_restart_inventory_and_restore_commands_work_on_a_real_cluster() {
    let cluster = LabCluster::with_members(2).await;
    let ctl = Ctl { url: cluster.env.app.url(""), token: cluster.env.app.token().to_owned() };
    let third = cluster.host(2);
    let name = third.name.as_str();
    let mirror = cluster.env.lab.mirror();
    let (_, progress) =
        ctl.run(0, &format!("member add demo {name} --name {name} --set download_url={mirror} --yes")).await;
    assert_contains_all(&progress, &["[1/", ": done"]);
    cluster.wait_healthy(3).await;

    cluster.put("/labels", json!(["env=prod"])).await.assert_success();
    let restart = ctl.json(0, "restart --selector env=prod --yes").await;
    assert_eq!((&restart["kind"], &restart["state"]), (&json!("rolling_restart"), &json!("done")));
    ctl.run(0, "status demo").await;
    assert!(ctl.run(0, "logs demo").await.0.contains(" info ready to serve client requests"));

    let dir = tempfile::tempdir().expect("directory");
    let file = dir.path().join("etcd.json");
    std::fs::write(&file, ctl.run(0, "inventory").await.0).expect("write");
    let mut ansible = Command::new("ansible-inventory");
    ansible.arg("--list").arg("-i").arg(&file).stdin(Stdio::null());
    ansible.env("HOME", dir.path()).env("LC_ALL", "C.UTF-8").env("ANSIBLE_INVENTORY_UNPARSED_FAILED", "true");
    let output = ansible.output().await.expect("ansible-inventory, which `make soak` installs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let listed: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(listed["etcd_demo"]["hosts"].as_array().map(Vec::len), Some(3), "{listed}");
    assert_eq!(listed["label_env_prod"]["children"], json!(["etcd_demo"]));
    let variables = &listed["_meta"]["hostvars"][name];
    let host = cluster.env.app.get(&format!("/hosts/{}", cluster.env.host_ids[2])).await;
    assert_eq!((&variables["ansible_host"], &variables["ansible_user"]), (&host["address"], &host["user"]));
    assert_eq!(variables["etcd_members"]["demo"]["id"], cluster.member_id(third).await);

    ctl.run(0, &format!("member remove demo {name} --yes")).await;
    cluster.wait_healthy(2).await;

    // A restore pauses before it admits clients.
    ctl.run(0, "snapshot save demo").await;
    assert_eq!(ctl.json(4, "restore demo latest --yes").await["state"], "waiting");
    cluster.env.app.wait_for(&format!("/clusters/{}", cluster.id), |view| view["tolerance"]["healthy"] == 0).await;
    assert_contains_all(&ctl.run(5, "status demo").await.1, &["The unfinished operation op-"]);
    ctl.run(2, "operation continue demo").await;
    assert_eq!(ctl.json(0, "operation continue demo --yes").await["state"], "done");

    cluster.wait_healthy(2).await;
    let verified = cluster.take_verified_snapshot_id().await;
    assert_eq!(ctl.json(0, &format!("restore demo {verified} --open-when-verified --yes")).await["state"], "done");
}
