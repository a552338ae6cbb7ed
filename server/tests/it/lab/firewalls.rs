//! `open_firewall` on real firewalld and ufw.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::json::failed_checks;
use serde_json::json;

const FIREWALLD_RULES: &str =
    "firewall-cmd --zone=work --list-rich-rules; firewall-cmd --permanent --zone=work --list-rich-rules";
const UFW_RULES: &str = "ufw show added";

#[tokio::test(flavor = "multi_thread")]
async fn soak_ports_are_opened_for_members_and_closed_when_they_leave() {
    let env = LabEnv::new(3).await;
    let hosts = env.lab.hosts().to_vec();
    env.lab.install(&hosts[0], &["firewalld", "netbase"]).await;
    env.lab.exec(&hosts[0], "systemctl start firewalld && firewall-cmd --zone=work --change-interface=eth0").await;
    for host in &hosts[1..] {
        env.lab.install(host, &["ufw"]).await;
        let enable = "ufw limit 22/tcp && ufw allow proto tcp from 10.77.0.1 to any port 2379 && ufw --force enable";
        env.lab.exec(host, enable).await;
    }
    let own_rules = env.lab.exec(&hosts[1], UFW_RULES).await;

    let options = json!({"reach": "direct", "open_firewall": true, "client_networks": ["192.0.2.9/24"]});
    let params = env.install_params_with(&options);
    let cluster = LabCluster::install(env, 2, params).await;
    let installed = cluster.exec(0, FIREWALLD_RULES).await;
    for (source, port) in
        [(&*hosts[1].address, 2380), (&hosts[1].address, 2379), ("10.77.0.1", 2379), ("192.0.2.0/24", 2379)]
    {
        assert_eq!(installed.matches(&format!("\"{source}\" port port=\"{port}\"")).count(), 2, "{installed}");
    }
    assert_eq!(installed.matches("accept").count(), 8, "{installed}");
    let assert_unchanged = async || {
        assert_eq!(cluster.exec(0, FIREWALLD_RULES).await.matches("accept").count(), 8);
        assert_eq!(cluster.exec(2, UFW_RULES).await, own_rules);
    };

    let mut add = cluster.add_member_params(2);
    assert!(!failed_checks(&cluster.plan("add_member", add.clone()).await).is_empty());
    add["open_firewall"] = true.into();
    cluster.env.lab.partition(&hosts[2], &[&hosts[0]]).await;
    cluster.env.app.roll_back(&cluster.env.app.run_until("stuck", "add_member", add.clone()).await).await;
    assert_unchanged().await;

    cluster.env.lab.heal(&hosts[2]).await;
    cluster.run("add_member", add.clone()).await;
    assert!(cluster.exec(2, UFW_RULES).await.contains("192.0.2.0/24"));
    cluster.run_and_proceed("restore_in_place", cluster.prepare_restore().await).await;
    cluster.wait_healthy(3).await;
    cluster.remove_member(&hosts[2]).await;
    assert_unchanged().await;

    add["leaving"] = json!([cluster.member_id(&hosts[1]).await]);
    cluster.run_and_proceed("move_members", add).await;
    let moved = cluster.exec(0, FIREWALLD_RULES).await;
    assert!(moved.contains(&hosts[2].address) && !moved.contains(&hosts[1].address), "{moved}");

    cluster.run("uninstall_cluster", cluster.params()).await;
    assert_eq!((cluster.exec(0, FIREWALLD_RULES).await.trim(), cluster.exec(1, UFW_RULES).await), ("", own_rules));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_opened_ports_take_effect_beside_existing_rules() {
    let env = LabEnv::new(3).await;
    let hosts = env.lab.hosts().to_vec();
    let client = &hosts[2].address;
    env.lab.install(&hosts[0], &["firewalld", "netbase"]).await;
    env.lab
        .exec(&hosts[0], &format!("systemctl start firewalld && firewall-cmd --zone=work --add-source={client}"))
        .await;
    env.lab.install(&hosts[1], &["ufw"]).await;
    env.lab.exec(&hosts[1], &format!("ufw allow 22/tcp && ufw deny from {client} && ufw --force enable")).await;

    let params =
        env.install_params_with(&json!({"reach": "direct", "open_firewall": true, "client_networks": [client]}));
    let checks = env.app.plan("install_cluster", params.clone()).await["checks"].to_string();
    assert!(checks.contains(&format!("blocks {client} on port 2379: deny from")), "{checks}");

    let cluster = LabCluster::install(env, 1, params).await;
    cluster.exec(2, &format!("curl -fsSm 5 http://{}:2379/version", hosts[0].address)).await;
    cluster.run("uninstall_cluster", cluster.params()).await;
    assert_eq!(cluster.exec(0, FIREWALLD_RULES).await.trim(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_key_is_installed_by_password_under_a_connection_limit() {
    let env = LabEnv::unauthorized(1, &[]).await;
    let host = &env.lab.hosts()[0];
    env.lab.install(host, &["ufw"]).await;
    env.lab.exec(host, "ufw limit 22/tcp && ufw --force enable").await;

    let added = env.app.post("/hosts", json!({"hosts": [{"target": host.target("ops"), "name": host.name}]})).await;
    let id = added[0]["id"].as_str().unwrap();
    env.app.trust_host(id).await;
    env.app.wait_for(&format!("/hosts/{id}"), |host| host["contact"]["state"] == "failed").await;

    // A mistyped password takes the last of the five connections.
    let (_, problem) = env.app.try_post(&format!("/hosts/{id}/authorized-key"), json!({"password": "typo"})).await;
    assert!(problem.to_string().contains("cannot log in with this password"), "{problem}");
    env.app.post(&format!("/hosts/{id}/authorized-key"), json!({"password": "lab-ops"})).await;
    env.app.wait_for(&format!("/hosts/{id}"), |host| host["facts"].is_object()).await;
}
