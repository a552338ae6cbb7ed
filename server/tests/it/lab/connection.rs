//! Finding the hosts of adopted members, connecting to them, and changing hosts and connection settings later.

use super::LabEnv;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use reqwest::StatusCode;
use serde_json::{Value, json};

const BLOCK_CLIENT_PORT_SCRIPT: &str = "nft add table ip t && nft add chain ip t in '{type filter hook input priority 0;}' && \
     nft add rule ip t in ip saddr 10.77.0.1 tcp dport 2379 drop";

async fn capability(cluster: &LabCluster, kind: &str) -> Value {
    let capabilities = cluster.get("/capabilities").await;
    capabilities.find_by("kind", kind).clone()
}

/// The name and the ID of the member on the host with this index.
async fn member_name_and_id(cluster: &LabCluster, host: usize) -> (String, String) {
    let view = cluster.view().await;
    let matching = view["members"].items().find(|m| m["host"] == cluster.env.host_ids[host]);
    let member = matching.unwrap_or_else(|| panic!("no member on host {host}: {view:#}"));
    (text(&member["name"]), text(&member["id"]))
}

async fn assert_keys_and_snapshots_work(cluster: &LabCluster) {
    let (app, base) = (&cluster.env.app, format!("/clusters/{}", cluster.id));
    cluster.env.etcdctl(0, "put /a b").await;
    assert_eq!(app.get(&format!("{base}/keys/value?key=/a")).await["text"], "b");
    let finished = app.wait_for(&cluster.start_snapshot().await, |snapshot| snapshot["state"] != "taking").await;
    assert_ne!(finished["state"], "failed", "{finished}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_members_are_managed_via_ssh_if_the_console_cannot_resolve_their_host_names() {
    let env = LabEnv::with_layout("host-names", 3, 3).await;
    let hosts = env.lab.hosts().to_vec();
    // Debian maps the host name to 127.0.1.1 by default. The SSH tunnel must not connect to that address.
    env.lab.exec(&hosts[0], &format!("sed -i '1i 127.0.1.1 {}' /etc/hosts", hosts[0].name)).await;
    env.lab.exec(&hosts[2], "systemctl stop etcd").await;
    let cluster = LabCluster::adopt(env, json!({"name": "names", "endpoint": format!("{}:2379", hosts[1].name)})).await;
    cluster.wait_for_voters(2, 3).await;
    assert_eq!(cluster.view().await["reach"], "ssh");
    let restore = capability(&cluster, "restore_in_place").await;
    assert_eq!(restore["possible"], true, "the stopped member's unit is found too: {restore}");
    cluster.env.lab.exec(&hosts[2], "systemctl start etcd").await;
    cluster.wait_healthy(3).await;
    assert_keys_and_snapshots_work(&cluster).await;

    // For a member without a host, the capabilities API and the planner give the same reason why settings cannot be
    // edited.
    let (name, id) = member_name_and_id(&cluster, 2).await;
    let path = format!("/members/{name}/host");
    assert_eq!(cluster.put(&path, json!({"host": null})).await.0, StatusCode::OK);
    let settings = capability(&cluster, "edit_settings").await;
    assert!(settings["possible"] == false && text(&settings["reason"]).contains(&name), "{settings}");
    let plan = cluster.plan("edit_settings", json!({"cluster": cluster.id, "settings": {"log_level": "warn"}})).await;
    assert_eq!((&plan["checks"][0]["verdict"], &plan["checks"][0]["answer"]), (&json!("fail"), &settings["reason"]));

    cluster.put(&path, json!({"host": cluster.env.host_ids[0]})).await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    let (_, member) = cluster.put(&path, json!({"host": cluster.env.host_ids[2]})).await;
    assert_eq!((&member["layout"]["unit"], &member["data_dir"]), (&json!("etcd.service"), &json!("/var/lib/etcd")));
    cluster.wait_healthy(3).await;

    // In direct mode, a name that does not resolve still goes through the tunnel.
    cluster.put("/connection", json!({"reach": "direct"})).await.assert_status(StatusCode::NO_CONTENT);
    cluster.run("rolling_restart", json!({"cluster": cluster.id, "members": [id]})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_members_that_advertise_a_wildcard_address_are_managed() {
    let cluster = LabCluster::adopted("any-address", 3, 3).await;
    assert_eq!(cluster.view().await["reach"], "direct");
    assert_keys_and_snapshots_work(&cluster).await;
    let peer_url = format!("http://{}:2390", cluster.env.lab.hosts()[1].address);
    let member = member_name_and_id(&cluster, 1).await.1;
    cluster.run("update_member_urls", json!({"cluster": cluster.id, "member": member, "peer_url": peer_url})).await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_firewalled_tls_cluster_is_adopted_and_managed_via_ssh() {
    let env = LabEnv::with_layout("env-tls+fast+login", 3, 3).await;
    let hosts = env.lab.hosts().to_vec();
    for host in &hosts {
        env.lab
            .exec(host, &format!("{BLOCK_CLIENT_PORT_SCRIPT} && echo '{} alias.test' >>/etc/hosts", hosts[1].address))
            .await;
    }
    // Start etcd in a shell pipeline, so that the unit's main process is the shell and not etcd.
    let run_in_pipeline_script = r#"sed -i 's,/etcd"$,/etcd | cat",; s/^Type=notify/&\nNotifyAccess=all/' /etc/systemd/system/etcd.service
        systemctl daemon-reload && systemctl restart etcd && cat "/proc/$(systemctl show -P MainPID etcd)/comm""#;
    assert_eq!(env.lab.exec(&hosts[2], run_in_pipeline_script).await, "bash\n");
    let params = env.adopt_params().await;
    let cluster = LabCluster::adopt(env, params).await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.view().await["reach"], "ssh");
    let settings = capability(&cluster, "edit_settings").await;
    assert_eq!(settings["possible"], true, "{settings}");

    for change in [json!({"reach": "direct"}), json!({"credentials": {"user": "root", "password": "wrong"}})] {
        cluster.put("/connection", change).await.assert_status(StatusCode::UNPROCESSABLE_ENTITY);
    }
    cluster.env.etcdctl(0, "user add second:other-password").await;
    cluster.env.etcdctl(0, "user grant-role second root").await;
    let login = json!({"credentials": {"user": "second", "password": "other-password"}});
    cluster.put("/connection", login).await.assert_status(StatusCode::NO_CONTENT);
    assert_keys_and_snapshots_work(&cluster).await;

    let member = member_name_and_id(&cluster, 1).await.1;
    let params = json!({"cluster": cluster.id, "member": member, "client_url": "https://alias.test:2379"});
    let checks = cluster.plan("update_member_urls", params.clone()).await["checks"].clone();
    let failed: Vec<&Value> = checks.items().filter(|c| c["verdict"] == "fail").collect();
    assert!(failed.len() == 1 && text(&failed[0]["answer"]).contains("is not valid for alias.test"), "{failed:#?}");
    cluster.import_ca().await;
    cluster.run("update_member_urls", params).await;
    cluster.wait_healthy(3).await;

    // No registered address matches this endpoint. The host is found only through the URL that its etcd advertises.
    let env = cluster.env;
    env.app.try_delete(&format!("/clusters/{}?accept=ca_key", cluster.id)).await;
    let params = json!({"name": "again", "endpoint": "alias.test", "access": env.adopt_params().await["access"]});
    LabCluster::adopt(env, params).await.wait_healthy(3).await;
}
