//! Clusters that somebody else installed come under management as they are, and are changed only where they are understood.

use super::{
    PATIENCE,
    cluster::Cluster,
    foreign::{Foreign, Layout, PASSWORD},
};
use quorate_testkit::{app::text, pki::Pki, until::until};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

fn verdict<'p>(plan: &'p Value, name: &str, subject: &str) -> &'p Value {
    let checks = plan["checks"].as_array().expect("checks");
    let found = checks.iter().find(|c| c["name"] == name && c["subject"] == subject);
    found.unwrap_or_else(|| panic!("no check {name} of {subject} in {checks:#?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_adopted_from_one_of_its_hosts_and_has_every_operation() {
    let mut cluster = Cluster::of(2).await;
    let site = &cluster.site;
    site.app.request(Method::DELETE, &format!("/clusters/{}", cluster.id), None).await;
    let running = "systemctl show --property=MainPID etcd; sha256sum /etc/etcd/etcd.conf";
    let before = site.lab.exec(&site.lab.hosts()[0], running).await;

    let none = json!({"kind": "adopt_cluster", "params": {"name": "orders", "host": site.ids[2]}});
    let (status, problem) = site.app.request(Method::POST, "/plans", Some(none)).await;
    assert_eq!(
        (status, &problem["fields"][0]["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("host")),
        "{problem}"
    );

    let params = json!({"name": "orders", "host": site.ids[0], "reach": "ssh"});
    let plan = cluster.plan("adopt_cluster", params).await;
    assert_eq!(plan["params"]["endpoint"], format!("http://{}:2379", site.lab.hosts()[0].address));
    let failed: Vec<&Value> =
        plan["checks"].as_array().expect("checks").iter().filter(|c| c["verdict"] != "pass").collect();
    assert!(failed.is_empty(), "{failed:#?}");
    let done = cluster.run("adopt_cluster", plan["params"].clone()).await;
    cluster.id = text(&done["summary"]["cluster"]);
    cluster.healthy(2).await;
    let site = &cluster.site;
    assert_eq!(site.lab.exec(&site.lab.hosts()[0], running).await, before, "nothing was changed");
    let twice = cluster.plan("adopt_cluster", json!({"name": "again", "host": site.ids[1]})).await;
    assert_eq!(verdict(&twice, "managed", "")["verdict"], "fail");

    // A learner first, and a voter by a change of its own.
    let mut add = cluster.add(2);
    add["leave_as_learner"] = json!(true);
    cluster.run("add_member", add).await;
    cluster.healthy(2).await;
    let spare = &cluster.site.lab.hosts()[2];
    until(PATIENCE, "the screen shows the learner", async || {
        cluster.member(spare).await.is_some_and(|member| member["role"] == "learner")
    })
    .await;
    let id = cluster.member_id(spare).await;
    cluster.run("promote_member", json!({"cluster": cluster.id, "member": id})).await;
    cluster.healthy(3).await;
    cluster.site.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_certificates_login_and_three_layouts_is_adopted_and_changed() {
    let foreign = Foreign::new([Layout::Usual, Layout::OtherUnit, Layout::Variables]).await;
    let (app, hosts) = (&foreign.site.app, foreign.site.lab.hosts());
    let keep = async |body: Value| text(&app.post("/credentials", body).await["id"]);
    let adopt = |access: Option<String>| json!({"kind": "adopt_cluster", "params": {"name": "theirs", "endpoint": foreign.url(1, 2379), "access": access}});

    // What does not fit is said at its field.
    let mut wrong = foreign.credentials();
    wrong["key"] = json!(foreign.pki.client("other").key);
    assert_eq!(foreign.refused("/credentials", wrong).await.0, "key");
    let (field, why) = foreign.refused("/plans", adopt(None)).await;
    assert!(field == "endpoint" && why.contains("requires a CA certificate"), "{why}");
    let mut stranger = foreign.credentials();
    stranger["ca"] = json!(Pki::new("a stranger").ca_pem());
    let (_, why) = foreign.refused("/plans", adopt(Some(keep(stranger).await))).await;
    assert!(why.contains("not signed by the configured CA"), "{why}");
    let mut no_login = foreign.credentials();
    (no_login["user"], no_login["password"]) = (Value::Null, Value::Null);
    let watched = app.post("/plans", adopt(Some(keep(no_login).await))).await;
    assert_eq!(verdict(&watched, "rights", "")["verdict"], "warn");

    // What was discovered, and what is not possible without the CA key.
    let plan = app.post("/plans", adopt(Some(keep(foreign.credentials()).await))).await;
    let layout = |host: usize| text(&verdict(&plan, "layout", &hosts[host].name)["answer"]);
    assert_eq!(layout(0), "etcd.service with /etc/etcd/etcd.conf");
    assert_eq!(layout(1), "kv.service with /srv/kv/etcd.yml");
    assert_eq!(layout(2), "etcd.service with /etc/default/etcd");
    assert!(plan["checks"].to_string().contains("Not available: Renew"), "{:#}", plan["checks"]);
    assert!(text(&verdict(&plan, "dead_settings", &hosts[0].name)["answer"]).contains("ETCD_LOG_LEVEL"));
    assert!(text(&verdict(&plan, "others", &hosts[1].name)["answer"]).contains("Ansible"));
    let cluster = foreign.adopted().await;
    let (app, lab, hosts) = (&cluster.site.app, &cluster.site.lab, cluster.site.lab.hosts());

    // Operations work through certificates, login and each unit.
    let pids = "systemctl show --property=MainPID --value etcd kv";
    let before = lab.exec(&hosts[1], pids).await;
    cluster.run("rolling_restart", json!({"cluster": cluster.id})).await;
    assert_ne!(lab.exec(&hosts[1], pids).await, before, "kv.service was restarted");
    cluster.healthy(3).await;
    let seen = app.get(&format!("/clusters/{}/configurations", cluster.id)).await;
    let of =
        |host: usize| seen.as_array().expect("members").iter().find(|m| m["name"] == hosts[host].name).expect("one");
    assert!(
        of(1)["files"][0]["path"] == "/srv/kv/etcd.yml" && of(1)["files"][0]["ownership"] == "root:root 644",
        "{}",
        of(1)
    );
    assert!(of(2)["not_here"] == "" && of(2)["files"].to_string().contains("/etc/default/etcd"), "{}", of(2));
    let journals = app.get(&format!("/clusters/{}/journals?lines=5", cluster.id)).await;
    assert!(
        journals.as_array().expect("journals").iter().all(|j| !j["lines"].as_array().expect("lines").is_empty()),
        "{journals}"
    );

    // Settings can be changed on all three layouts.
    let settings =
        cluster.plan("edit_settings", json!({"cluster": cluster.id, "settings": {"log_level": "warn"}})).await;
    let checks = settings["checks"].as_array().expect("checks");
    assert!(checks.iter().all(|check| check["verdict"] != "fail"), "{checks:#?}");

    // A member on a foreign layout leaves: its unit is stopped, its data kept, the others' files follow and keep their owners.
    let id = cluster.member_id(&hosts[1]).await;
    cluster.run("remove_member", json!({"cluster": cluster.id, "member": id})).await;
    cluster.healthy(2).await;
    assert_eq!(
        lab.exec(&hosts[1], "systemctl is-active kv; systemctl is-enabled kv; true").await,
        "inactive\ndisabled\n"
    );
    assert!(lab.exec(&hosts[1], "ls /srv/kv/data").await.lines().all(|name| name.starts_with("aside-")));
    let conf = lab.exec(&hosts[0], "stat -c %U /etc/etcd/etcd.conf; cat /etc/etcd/etcd.conf").await;
    assert!(conf.starts_with("root\n") && conf.contains("# Ansible managed"), "{conf}");
    assert!(!conf.contains(&format!("{}=https", hosts[1].name)), "{conf}");

    // The secrets are sealed.
    let mut kept = Vec::new();
    super::secrets::files(app.data_dir(), &mut kept);
    kept.push(("the log".into(), std::fs::read_to_string(app.log_path()).expect("a log")));
    for (path, text) in kept {
        assert!(!text.contains(PASSWORD) && !text.contains("-----BEGIN PRIVATE KEY"), "a secret in {path}");
    }
    until(PATIENCE, "the login lasts", async || !cluster.view().await["leader"].is_null()).await;
}
