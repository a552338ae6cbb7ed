//! Hardened corporate hosts: login banners, `requiretty`, `secure_path`, umask 077, `noexec`, no Ed25519, and
//! firewalls.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::logins;
use serde_json::json;

/// Sets up two hardened hosts, of which one needs a sudo password. The console installs its SSH key with the login
/// password.
async fn hardened_hosts_env() -> LabEnv {
    let LabEnv { _dir, lab, app, .. } = LabEnv::unauthorized(2, &[]).await;
    let mut ids = Vec::new();
    let users = [(logins::SUDO, "sudo"), (logins::SUDO_WITH_PASSWORD, "sudo_password")];
    for (host, (login, elevation)) in lab.hosts().iter().zip(users) {
        lab.exec(host, include_str!("../../../../end2end/lab/company-host.sh")).await;
        let new_host = json!({"target": host.target(login), "name": host.name, "elevation": elevation});
        let id = app.add_host(new_host).await;
        let password = json!({"password": format!("lab-{login}")});
        if login == logins::SUDO_WITH_PASSWORD {
            app.set_sudo_password(&id, password["password"].expect_str()).await;
        }
        app.trust_host(&id).await;
        assert_eq!(app.post(&format!("/hosts/{id}/authorized-key"), password).await["placed"], "added");
        assert_eq!(app.post(&format!("/hosts/{id}/facts"), json!({})).await["facts"]["root"], true);
        ids.push(id);
    }
    LabEnv { app, lab, host_ids: ids, _dir, disk: None }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_install_restore_and_ssh_key_rotation_work_on_hardened_hosts() {
    let env = hardened_hosts_env().await;
    let params = env.install_params_with(&json!({"reach": "ssh"}));
    let cluster = LabCluster::install(env, 2, params).await;
    let env = &cluster.env;
    env.assert_installed().await;
    // The facts are refreshed after the install.
    env.app.wait_for(&format!("/hosts/{}", env.host_ids[1]), |host| host["facts"]["etcd"]["running"] == true).await;

    cluster.run_and_proceed("restore_in_place", cluster.prepare_restore().await).await;
    cluster.assert_restored().await;

    let old_key = env.app.get("/ssh-key").await;
    let rotation = cluster.run("rotate_ssh_key", json!({})).await;
    assert_eq!(env.app.get("/ssh-keys").await, json!([]), "no host keeps the old key: {}", rotation["output"]);
    let (new_key, file) = (env.app.get("/ssh-key").await, cluster.exec(0, "cat /home/ops/.ssh/authorized_keys").await);
    for field in ["public_key", "ecdsa_public_key"] {
        assert!(file.contains(&text(&new_key[field])) && !file.contains(&text(&old_key[field])), "{field}: {file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_command_suggested_by_a_failed_port_check_opens_the_port() {
    let env = LabEnv::new(2).await;
    let firewalls: [(&[&str], &str); 2] = [
        // firewalld needs /etc/protocols, which comes with ufw's dependencies.
        (&["firewalld", "ufw"], "systemctl start firewalld && firewall-cmd --zone=work --change-interface=eth0"),
        // No firewalld here: its package starts it, and stopping it right away leaves its rules in place.
        (&["ufw"], "ufw allow 22/tcp && ufw --force enable"),
    ];
    for (host, (packages, enable)) in env.lab.hosts().iter().zip(firewalls) {
        env.lab.install(host, packages).await;
        env.lab.exec(host, enable).await;
    }
    let params = env.install_params_with(&json!({"reach": "direct"}));
    let plan = env.app.plan("install_cluster", params.clone()).await;
    let failed = plan["checks"].items().filter(|check| check["verdict"] == "fail");
    let advice: Vec<String> = failed.map(|check| text(&check["advice"])).collect();
    assert_eq!(advice.len(), 4, "a peer port and a client port on each host: {}", plan["checks"]);
    for advice in advice {
        let host = env.lab.hosts().iter().find(|host| advice.contains(&host.name)).expect(&advice);
        env.lab.exec(host, advice.split_once("run as root: ").expect(&advice).1).await;
    }
    LabCluster::install(env, 2, params).await.env.assert_installed().await;
}
