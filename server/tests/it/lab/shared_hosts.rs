//! Hosts on which another tool, such as an Ansible playbook, also manages etcd.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;

/// A script that simulates an Ansible playbook run on a host with a stopped etcd, and prints the unit's state.
const PLAYBOOK_SCRIPT: &str = "sed -i '/^initial-cluster-state/s/existing/new/' /etc/etcd/etcd.conf
    systemctl daemon-reload; timeout 20 systemctl enable --quiet --now etcd; systemctl is-active etcd; true";

#[tokio::test(flavor = "multi_thread")]
async fn soak_fenced_host_cannot_start_etcd_until_it_is_added_again() {
    let (cluster, params) = LabCluster::without_quorum().await;
    cluster.run_and_proceed("rescue_cluster", params).await;
    cluster.env.lab.start(cluster.host(1)).await;
    cluster.wait_until_host_is_idle(1).await;
    assert_eq!(cluster.exec(1, PLAYBOOK_SCRIPT).await, "inactive\n");

    cluster.wait_healthy(1).await;
    cluster.run("add_member", cluster.add_member_params(1)).await;
    cluster.wait_healthy(2).await;
    assert_eq!(cluster.exec(1, "ls /etc/systemd/system/etcd.service.d").await, "quorate.conf\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_to_an_ansible_managed_cluster_lists_the_playbook_changes() {
    let env = LabEnv::with_layout("env-tls+fast", 2, 1).await;
    let add_ansible_marker_script =
        "echo '# Ansible managed' >>$(systemctl show --property=FragmentPath --value etcd); systemctl daemon-reload";
    env.lab.exec(&env.lab.hosts()[0], add_ansible_marker_script).await;
    // Edit /etc/passwd directly, because usermod refuses to change an account that has running processes.
    env.lab.exec(&env.lab.hosts()[0], "sed -i '/^etcd:/s,:/home/etcd:,:/var/lib/etcd:,' /etc/passwd").await;
    let params = env.adopt_params().await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(1).await;
    cluster.import_ca().await;

    let plan = cluster.plan("add_member", cluster.add_member_params(1)).await;
    let name = text(&plan["params"]["members"][0]["name"]);
    assert_eq!(name, format!("node{}", cluster.host(0).number + 1));
    let note = text(plan["warnings"].items().last().expect("a note"));
    assert!(note.contains("managed by Ansible"), "{note}");
    assert!(note.contains(&format!("add member {name} on host {}", cluster.host(1).name)), "{note}");

    cluster.run("add_member", cluster.add_member_params(1)).await;
    assert_eq!(cluster.exec(1, "getent passwd etcd | cut -d: -f6").await, "/var/lib/etcd\n");
}
