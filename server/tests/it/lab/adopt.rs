//! Adoption leaves an existing cluster unchanged, and later operations change only layouts that the console
//! understands.

use super::TIMEOUT;
use super::cluster::LabCluster;
use super::foreign::{Layout, PASSWORD, UnmanagedCluster};
use crate::support::read_files;
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::pki::Pki;
use quorate_testkit::until::until;
use serde_json::{Value, json};

fn find_check<'p>(plan: &'p Value, name: &str, subject: &str) -> &'p Value {
    let checks = plan["checks"].as_array().expect("checks");
    let check = checks.iter().find(|c| c["name"] == name && c["subject"] == subject);
    check.unwrap_or_else(|| panic!("no check {name} of {subject} in {checks:#?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_adopted_from_a_host_supports_member_operations() {
    let mut cluster = LabCluster::with_members(2).await;
    let env = &cluster.env;
    env.app.try_delete(&format!("/clusters/{}", cluster.id)).await;
    let state_script = "systemctl show --property=MainPID etcd; sha256sum /etc/etcd/etcd.conf";
    let before = env.lab.exec(&env.lab.hosts()[0], state_script).await;

    env.app.try_plan("adopt_cluster", json!({"name": "orders", "host": env.host_ids[2]})).await.assert_invalid("host");

    let params = json!({"name": "orders", "host": env.host_ids[0], "reach": "ssh"});
    let plan = cluster.plan("adopt_cluster", params).await;
    assert_eq!(plan["params"]["endpoint"], format!("http://{}:2379", env.lab.hosts()[0].address));
    let failed: Vec<&Value> = plan["checks"].items().filter(|c| c["verdict"] != "pass").collect();
    assert!(failed.is_empty(), "{failed:#?}");
    let adoption = cluster.run("adopt_cluster", plan["params"].clone()).await;
    cluster.id = text(&adoption["summary"]["cluster"]);
    cluster.wait_healthy(2).await;
    let env = &cluster.env;
    assert_eq!(env.lab.exec(&env.lab.hosts()[0], state_script).await, before);
    let second_adoption = cluster.plan("adopt_cluster", json!({"name": "again", "host": env.host_ids[1]})).await;
    assert_eq!(find_check(&second_adoption, "managed", "")["verdict"], "fail");

    // Add a learner first, and promote it in a separate operation.
    let mut add = cluster.add_member_params(2);
    add["leave_as_learner"] = json!(true);
    cluster.run("add_member", add).await;
    cluster.wait_healthy(2).await;
    let spare = cluster.host(2);
    until(TIMEOUT, "the view shows the learner", async || {
        cluster.member(spare).await.is_some_and(|member| member["role"] == "learner")
    })
    .await;
    let id = cluster.member_id(spare).await;
    cluster.run("promote_member", json!({"cluster": cluster.id, "member": id})).await;
    cluster.wait_healthy(3).await;
    cluster.env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_with_tls_and_auth_is_adopted_and_managed_when_member_config_layouts_differ() {
    let unmanaged = UnmanagedCluster::new([Layout::Standard, Layout::OtherUnit, Layout::EnvironmentFile]).await;
    let (app, hosts) = (&unmanaged.env.app, unmanaged.env.lab.hosts());
    let store_credentials = async |body: Value| text(&app.post("/credentials", body).await["id"]);
    let adopt_request = |access: Option<String>| json!({"kind": "adopt_cluster", "params": {"name": "theirs", "endpoint": unmanaged.url(1, 2379), "access": access}});

    // Invalid credentials are reported on their field.
    let mut wrong_key = unmanaged.credentials();
    wrong_key["key"] = json!(unmanaged.pki.client("other").key);
    assert_eq!(unmanaged.expect_field_error("/credentials", wrong_key).await.0, "key");
    let (field, reason) = unmanaged.expect_field_error("/plans", adopt_request(None)).await;
    assert!(field == "endpoint" && reason.contains("requires a CA certificate"), "{reason}");
    let mut wrong_ca = unmanaged.credentials();
    wrong_ca["ca"] = json!(Pki::new("a stranger").ca_pem());
    let (_, reason) =
        unmanaged.expect_field_error("/plans", adopt_request(Some(store_credentials(wrong_ca).await))).await;
    assert!(reason.contains("not signed by the configured CA"), "{reason}");
    let mut no_login = unmanaged.credentials();
    (no_login["user"], no_login["password"]) = (Value::Null, Value::Null);
    let read_only_plan = app.post("/plans", adopt_request(Some(store_credentials(no_login).await))).await;
    assert_eq!(find_check(&read_only_plan, "rights", "")["verdict"], "warn");

    // The plan reports the discovered layouts, and the operations that are unavailable without the CA key.
    let plan = app.post("/plans", adopt_request(Some(store_credentials(unmanaged.credentials()).await))).await;
    let layout = |host: usize| text(&find_check(&plan, "layout", &hosts[host].name)["answer"]);
    assert_eq!(layout(0), "etcd.service with /etc/etcd/etcd.conf");
    assert_eq!(layout(1), "kv.service with /srv/kv/etcd.yml");
    assert_eq!(layout(2), "etcd.service with /etc/default/etcd");
    assert!(plan["checks"].to_string().contains("Not available: Renew"), "{:#}", plan["checks"]);
    assert!(text(&find_check(&plan, "dead_settings", &hosts[0].name)["answer"]).contains("ETCD_LOG_LEVEL"));
    assert!(text(&find_check(&plan, "others", &hosts[1].name)["answer"]).contains("Ansible"));
    let cluster = unmanaged.adopt().await;
    let (app, lab, hosts) = (&cluster.env.app, &cluster.env.lab, cluster.env.lab.hosts());

    // A rolling restart works with client certificates, an etcd login and each member's own unit.
    let pid_script = "systemctl show --property=MainPID --value etcd kv";
    let before = lab.exec(&hosts[1], pid_script).await;
    cluster.run("rolling_restart", cluster.params()).await;
    assert_ne!(lab.exec(&hosts[1], pid_script).await, before, "kv.service was restarted");
    cluster.wait_healthy(3).await;
    let configurations = app.get(&format!("/clusters/{}/configurations", cluster.id)).await;
    let config_of = |host: usize| configurations.find_by("name", &hosts[host].name);
    assert!(config_of(1)["files"][0]["path"] == "/srv/kv/etcd.yml", "{}", config_of(1));
    assert!(config_of(1)["files"][0]["ownership"] == "root:root 644", "{}", config_of(1));
    assert!(config_of(2)["not_here"] == "", "{}", config_of(2));
    assert!(config_of(2)["files"].to_string().contains("/etc/default/etcd"), "{}", config_of(2));
    let journals = app.get(&format!("/clusters/{}/journals?lines=5", cluster.id)).await;
    assert!(journals.items().all(|j| !j["lines"].as_array().expect("lines").is_empty()), "{journals}");

    // Settings can be changed on all three layouts.
    let settings =
        cluster.plan("edit_settings", json!({"cluster": cluster.id, "settings": {"log_level": "warn"}})).await;
    let checks = settings["checks"].as_array().expect("checks");
    assert!(checks.iter().all(|check| check["verdict"] != "fail"), "{checks:#?}");

    // Remove a member with a non-standard layout. Its unit is stopped and its data is kept. The other members' files
    // are updated and keep their owners.
    cluster.remove_member(&hosts[1]).await;
    cluster.wait_healthy(2).await;
    assert_eq!(
        lab.exec(&hosts[1], "systemctl is-active kv; systemctl is-enabled kv; true").await,
        "inactive\ndisabled\n"
    );
    assert!(lab.exec(&hosts[1], "ls /srv/kv/data").await.lines().all(|name| name.starts_with("aside-")));
    let conf = lab.exec(&hosts[0], "stat -c %U /etc/etcd/etcd.conf; cat /etc/etcd/etcd.conf").await;
    assert!(conf.starts_with("root\n") && conf.contains("# Ansible managed"), "{conf}");
    assert!(!conf.contains(&format!("{}=https", hosts[1].name)), "{conf}");

    // No secret is stored or logged in plaintext.
    let mut stored_files = read_files(app.data_dir());
    stored_files.push(("the log".into(), std::fs::read_to_string(app.log_path()).expect("log")));
    for (path, text) in stored_files {
        assert!(!text.contains(PASSWORD) && !text.contains("-----BEGIN PRIVATE KEY"), "a secret in {path}");
    }
    until(TIMEOUT, "the console still sees a leader", async || !cluster.view().await["leader"].is_null()).await;
}
