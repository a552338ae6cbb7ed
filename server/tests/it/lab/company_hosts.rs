//! Hosts with company restrictions: banners, `requiretty`, `secure_path`, umask 077, `noexec`, no Ed25519, and firewalls.

use super::{Site, cluster::Cluster};
use quorate_testkit::{
    app::{App, text},
    lab::{Lab, logins},
    until::until,
};
use reqwest::Method;
use serde_json::json;

/// Two restricted hosts, one with a sudo password. The console installs its own key with the login password.
async fn restricted_site() -> Site {
    let lab = Lab::lease(2).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    let mut ids = Vec::new();
    let users = [(logins::SUDO, "sudo"), (logins::SUDO_WITH_PASSWORD, "sudo_password")];
    for (host, (login, elevation)) in lab.hosts().iter().zip(users) {
        lab.exec(host, include_str!("../../../../end2end/lab/company-host.sh")).await;
        let new = json!({"target": host.target(login), "name": host.name, "elevation": elevation});
        let id = text(&app.post("/hosts", json!({ "hosts": [new] })).await[0]["id"]);
        let password = json!({"password": format!("lab-{login}")});
        if login == logins::SUDO_WITH_PASSWORD {
            let path = format!("/hosts/{id}/sudo-password");
            let (status, answer) = app.request(Method::PUT, &path, Some(password.clone())).await;
            assert!(status.is_success(), "{status} {answer}");
        }
        app.post(&format!("/hosts/{id}/trust"), json!({"fingerprints": app.offered(&id).await})).await;
        assert_eq!(app.post(&format!("/hosts/{id}/authorized-key"), password).await["placed"], "added");
        assert_eq!(app.post(&format!("/hosts/{id}/facts"), json!({})).await["facts"]["root"], true);
        ids.push(id);
    }
    Site { app, lab, ids, _dir: dir }
}

#[tokio::test(flavor = "multi_thread")]
async fn install_snapshot_restore_and_key_rotation_work_on_restricted_hosts() {
    let site = restricted_site().await;
    let mut params = site.install_params("demo");
    params["reach"] = json!("ssh");
    let cluster = Cluster::install(site, 2, params).await;
    let site = &cluster.site;
    site.assert_installed().await;
    until(super::PATIENCE, "the facts are refreshed after the install", async || {
        site.app.get(&format!("/hosts/{}", site.ids[1])).await["facts"]["etcd"]["running"] == true
    })
    .await;

    cluster.run_and_open("restore_in_place", cluster.damaged().await).await;
    cluster.assert_restored().await;

    let old = site.app.get("/ssh-key").await;
    let rotation = cluster.run("rotate_ssh_key", json!({})).await;
    assert_eq!(site.app.get("/ssh-keys").await, json!([]), "no host keeps the old key: {}", rotation["output"]);
    let (new, file) = (site.app.get("/ssh-key").await, cluster.on_first("cat /home/ops/.ssh/authorized_keys").await);
    for field in ["public_key", "ecdsa_public_key"] {
        assert!(file.contains(&text(&new[field])) && !file.contains(&text(&old[field])), "{field}: {file}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_the_command_in_a_failed_port_check_opens_the_firewall() {
    let site = Site::new(2).await;
    let firewalls = [
        "systemctl start firewalld && firewall-cmd --zone=work --change-interface=eth0",
        "systemctl stop firewalld && ufw allow 22/tcp && ufw --force enable",
    ];
    for (host, enable) in site.lab.hosts().iter().zip(firewalls) {
        // firewalld needs /etc/protocols, which comes with ufw's dependencies.
        site.lab.install(host, &["firewalld", "ufw"]).await;
        site.lab.exec(host, enable).await;
    }
    let mut params = site.install_params("demo");
    params["reach"] = json!("direct");
    let plan = site.app.post("/plans", json!({"kind": "install_cluster", "params": params})).await;
    let failed = plan["checks"].as_array().expect("checks").iter().filter(|check| check["verdict"] == "fail");
    let advice: Vec<String> = failed.map(|check| text(&check["advice"])).collect();
    assert_eq!(advice.len(), 4, "a peer port and a client port on each host: {}", plan["checks"]);
    for advice in advice {
        let host = site.lab.hosts().iter().find(|host| advice.contains(&host.name)).expect(&advice);
        site.lab.exec(host, advice.split_once("run as root: ").expect(&advice).1).await;
    }
    Cluster::install(site, 2, params).await.site.assert_installed().await;
}
