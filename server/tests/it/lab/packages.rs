//! etcd out of the hosts' package manager: the same cluster as from an archive, and nothing of it left running after undo.

use super::{PATIENCE, Site, install::by_runbook};
use quorate_testkit::{app::text, lab::LabHost};
use reqwest::Method;
use serde_json::{Value, json};

/// What apt and systemd say of etcd on a host, and whose unit it is.
const STATE: &str =
    "dpkg-query --show --showformat '${Package} ${Version} ${db:Status-Abbrev}\n' etcd-server etcd-client
    systemctl show --property=FragmentPath --value etcd.service; systemctl is-active etcd; systemctl is-enabled etcd";

/// What undo leaves: no binary, no unit of any kind, no user; configuration of the package is in nobody's way.
const LEFT: &str = "ls -d /usr/bin/etcd* /etc/etcd /var/lib/etcd /etc/systemd/system/etcd* \
    /etc/systemd/system/multi-user.target.wants/etcd.service /usr/lib/systemd/system/etcd.service 2>/dev/null
    getent passwd etcd; apt-mark showhold; pidof etcd; true";

/// Hosts that know the packages of the lab's mirror.
async fn site(hosts: usize) -> Site {
    let site = Site::new(hosts).await;
    for host in site.lab.hosts() {
        site.lab.exec(host, "apt-get update").await;
    }
    site
}

fn params(site: &Site) -> Value {
    let mut params = site.install_params("packaged");
    params["source"] = json!({"from": "package"});
    params
}

async fn state(site: &Site, host: &LabHost) -> String {
    site.lab.exec(host, &format!("{STATE}; true")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn packages_make_the_same_cluster_are_held_and_stay_after_an_uninstall() {
    let site = site(3).await;
    let all = params(&site);
    let members = all["members"].as_array().expect("members");
    let mut one = all.clone();
    one["members"] = json!(members[..1]);
    let operation = site.app.start_operation("install_cluster", one).await;
    let cluster = text(&site.app.done(&operation, PATIENCE).await["summary"]["cluster"]);
    let others = json!({"cluster": cluster, "members": members[1..], "source": {"from": "package"}});
    let added = site.app.start_operation("add_member", others).await;
    site.app.done(&added, PATIENCE).await;
    site.assert_installed().await;
    for host in site.lab.hosts() {
        let held =
            "etcd-client 3.5.16-4 hi \netcd-server 3.5.16-4 hi \n/etc/systemd/system/etcd.service\nactive\nenabled\n";
        assert_eq!(state(&site, host).await, held, "on {}", host.name);
        assert_eq!(site.lab.exec(host, "ls /var/lib/etcd").await, "member\n", "the package made no cluster of its own");
    }
    // The unit beside the package's is no drift.
    for member in site.app.get(&format!("/clusters/{cluster}/configurations")).await.as_array().expect("members") {
        assert_eq!(member["drift"], json!([]), "{member}");
    }

    // After an uninstall the same hosts take the same packages again, though nobody offers them any more.
    let uninstalled = site.app.start_operation("uninstall_cluster", json!({"cluster": cluster})).await;
    site.app.done(&uninstalled, PATIENCE).await;
    for host in site.lab.hosts() {
        assert!(state(&site, host).await.ends_with("inactive\ndisabled\n"), "on {}", host.name);
        site.lab.exec(host, "rm /etc/apt/sources.list.d/* && apt-get update").await;
    }
    let again = site.app.start_operation("install_cluster", all).await;
    site.app.done(&again, PATIENCE).await;
    site.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_undo_removes_the_packages_and_brings_back_what_they_replaced() {
    let site = site(2).await;
    let [fresh, used] = site.lab.hosts() else { panic!("two hosts") };
    // Of an earlier install from an archive.
    let old = "printf '#!/bin/sh\\necho etcd Version: 3.5.15\\n' >/usr/bin/etcd; chmod 0755 /usr/bin/etcd
        printf '[Service]\\nExecStart=/usr/bin/etcd\\n' >/usr/lib/systemd/system/etcd.service; systemctl daemon-reload";
    site.lab.exec(used, old).await;
    let left = async |host| {
        site.lab.exec(host, &format!("{LEFT}; cat /usr/bin/etcd /usr/lib/systemd/system/etcd.service; true")).await
    };
    let before = [left(fresh).await, left(used).await];
    assert_eq!(before[0], "");

    let operation = site.app.start_operation("install_cluster", params(&site)).await;
    let path = format!("/operations/{operation}");
    // It stops right behind the packages, before the console has written a unit of its own.
    site.app.begins(&operation, 1, PATIENCE).await;
    let (status, body) = site.app.request(Method::POST, &format!("{path}/cancel"), Some(json!({}))).await;
    assert!(status.is_success(), "{status} {body}");
    let stopped = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(
        (&stopped["steps"][1], &stopped["steps"][2]),
        (&json!("done"), &json!("waiting")),
        "{}",
        stopped["steps"]
    );
    for host in site.lab.hosts() {
        let between =
            site.lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; ls /var/lib/etcd; true").await;
        assert_eq!(between, "inactive\nmasked\n", "the package started nothing on {}", host.name);
    }
    site.app.post(&format!("{path}/undo"), json!({})).await;
    let back = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(back["summary"]["state"], "unwound", "{}", back["summary"]);
    assert_eq!([left(fresh).await, left(used).await], before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_the_runbook_installs_packages_too() {
    let site = site(1).await;
    by_runbook(&site, params(&site)).await;
    site.assert_installed().await;
    let unit = "systemctl show --property=FragmentPath --value etcd.service; apt-mark showhold";
    let seen = site.lab.exec(&site.lab.hosts()[0], unit).await;
    assert_eq!(seen, "/etc/systemd/system/etcd.service\netcd-client\netcd-server\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_that_is_not_offered_is_refused_with_those_that_are() {
    let site = site(1).await;
    let checked = site.app.post(&format!("/hosts/{}/facts", site.ids[0]), json!({})).await;
    assert_eq!(checked["facts"]["packages"]["manager"], "apt", "{checked}");
    let mut params = params(&site);
    params["version"] = json!("3.5.30");
    let plan = site.app.post("/plans", json!({"kind": "install_cluster", "params": params})).await;
    let checks = plan["checks"].as_array().expect("checks");
    let found = checks.iter().find(|check| check["name"] == "binaries").expect("a check of the source");
    assert_eq!((&found["verdict"], &found["answer"]), (&json!("fail"), &json!("apt has 3.5.16, not 3.5.30")));
}
