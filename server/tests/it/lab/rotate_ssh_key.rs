//! The console's own SSH key becomes another one on real hosts: on one that is only the way to others and has no root, on one behind it,
//! and later on one that was off; while the console dies in every step. And back again.

use super::{PATIENCE, Site, crash::sigkill_in_every_step, jump::hide};
use quorate_testkit::{
    app::{App, text},
    lab::{Lab, LabHost, logins},
    until::until,
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const KIND: &str = "rotate_ssh_key";

impl Site {
    async fn key(&self) -> String {
        let line = text(&self.app.get("/ssh-key").await["public_key"]);
        line.split(' ').nth(1).expect("a key").to_owned()
    }

    /// How often a key stands in the authorized_keys of a host's login.
    async fn known(&self, host: &LabHost, login: &str, key: &str) -> usize {
        let file = format!("cat /home/{login}/.ssh/authorized_keys");
        self.lab.exec(host, &file).await.matches(key).count()
    }

    /// Asks a host for its facts; whether it answered.
    async fn entered(&self, id: &str) -> bool {
        self.app.request(Method::POST, &format!("/hosts/{id}/facts"), Some(json!({}))).await.0 == StatusCode::OK
    }
}

/// The last lines of an operation's output that a host has.
fn said<'a>(detail: &'a Value, host: &str) -> Vec<&'a str> {
    let lines = detail["output"].as_array().expect("output").iter().filter(|line| line["host"] == host);
    lines.map(|line| line["text"].as_str().expect("text")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_every_host_gets_another_key_while_the_console_dies_and_one_that_was_off_gets_it_later() {
    let lab = Lab::lease(3).await;
    let dir = tempfile::tempdir().expect("a directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    lab.authorize(&text(&app.get("/ssh-key").await["public_key"])).await;
    let [way, hidden, off] = std::array::from_fn(|n| lab.hosts()[n].clone());
    let restricted = format!("sed -i 's/^ssh-ed25519/from=\"{}\" &/' /home/ops/.ssh/authorized_keys", way.address);
    lab.exec(&hidden, &restricted).await;
    hide(&lab, &hidden).await;
    let mut ids: Vec<String> = Vec::new();
    for (host, login) in [(&way, logins::PLAIN), (&hidden, logins::SUDO), (&off, logins::SUDO)] {
        let jump = if host == &hidden { json!(ids[0]) } else { Value::Null };
        let line = json!({"target": host.target(login), "name": host.name, "jump": jump});
        let id = text(&app.post("/hosts", json!({ "hosts": [line] })).await[0]["id"]);
        let offered = app.offered(&id).await;
        app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
        ids.push(id);
    }
    let mut site = Site { app, lab, ids, _dir: dir };

    let old = site.key().await;
    site.lab.kill(&off).await;
    until(PATIENCE, "its connection is seen to be gone", async || !site.entered(&site.ids[2]).await).await;
    let plan = site.app.post("/plans", json!({"kind": KIND, "params": {}})).await;
    let left = plan["checks"].as_array().expect("checks").iter().find(|check| check["subject"] == off.name);
    assert_eq!(left.expect("a check")["verdict"], "warn", "{}", plan["checks"]);
    let operation = site.app.start_operation(KIND, json!({})).await;
    sigkill_in_every_step(&mut site, &operation).await;

    let new = site.key().await;
    assert_ne!(new, old);
    for (host, login, id) in [(&way, logins::PLAIN, &site.ids[0]), (&hidden, logins::SUDO, &site.ids[1])] {
        let known = [site.known(host, login, &new).await, site.known(host, login, &old).await];
        assert_eq!(known, [1, 0], "on {}", host.name);
        assert!(site.entered(id).await, "{}", host.name);
        assert_eq!(site.app.get(&format!("/hosts/{id}")).await["key"], Value::Null);
    }
    let lines = site.lab.exec(&hidden, "cat /home/ops/.ssh/authorized_keys").await;
    assert!(lines.contains(&format!("from=\"{}\" ssh-ed25519 {new}", way.address)), "no more than before: {lines}");
    let detail = site.app.get(&format!("/operations/{operation}")).await;
    assert!(said(&detail, "").iter().any(|line| line.starts_with(&off.name)), "it is named: {:?}", detail["output"]);
    let keys = site.app.get("/ssh-keys").await;
    assert_eq!((keys.as_array().map(Vec::len), &keys[0]["hosts"]), (Some(1), &json!([off.name])), "{keys}");
    let forget = format!("/ssh-keys/{}", text(&keys[0]["id"]));
    assert_eq!(site.app.request(Method::DELETE, &forget, None).await.0, StatusCode::CONFLICT, "it is needed");

    site.lab.start(&off).await;
    until(PATIENCE, "it is entered with the key that it knows", async || site.entered(&site.ids[2]).await).await;
    let operation = site.app.start_operation(KIND, json!({"finish": true})).await;
    let detail = site.app.done(&operation, PATIENCE).await;
    let known = [site.known(&off, logins::SUDO, &new).await, site.known(&off, logins::SUDO, &old).await];
    assert_eq!(known, [1, 0], "{:?}", said(&detail, &off.name));
    assert_eq!((site.key().await, site.app.get("/ssh-keys").await), (new, json!([])), "nothing is left of the old one");
    assert!(site.entered(&site.ids[2]).await);
    let body = json!({"kind": KIND, "params": {"finish": true}});
    let (status, problem) = site.app.request(Method::POST, "/plans", Some(body)).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "nothing is left to finish: {problem}");
    let audit = site.app.get("/audit").await;
    let rows = audit["events"].as_array().expect("rows");
    for action in ["ssh_key.renew", "ssh_key.delete"] {
        assert!(rows.iter().any(|row| row["action"] == action), "{action}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_brings_the_old_key_back_although_hosts_had_let_it_go() {
    let site = Site::new(1).await;
    let host = &site.lab.hosts()[0];
    let before = site.lab.exec(host, "cat /home/ops/.ssh/authorized_keys").await;
    let old = site.key().await;
    // Removing the old key blocks until the cancel has been accepted.
    let held = "case \"$*\" in */authorized_keys) until [ -e /var/tmp/continue ]; do sleep 0.05; done ;; esac
        exec /bin/mv \"$@\"";
    site.lab.fake_program(host, "mv", held).await;
    let operation = site.app.start_operation(KIND, json!({})).await;
    let path = format!("/operations/{operation}");
    site.app.begins(&operation, 2, PATIENCE).await;
    site.app.post(&format!("{path}/cancel"), json!({})).await;
    site.lab.exec(host, "touch /var/tmp/continue").await;
    let stopped = site.app.rest(&operation, PATIENCE).await;
    assert_eq!((&stopped["summary"]["state"], &stopped["steps"][2]), (&json!("stuck"), &json!("done")), "{stopped}");
    assert_eq!(site.known(host, logins::SUDO, &old).await, 0);
    let (status, _) = site
        .app
        .request(Method::DELETE, &format!("/ssh-keys/{}", text(&site.app.get("/ssh-keys").await[0]["id"])), None)
        .await;
    assert_eq!(status, StatusCode::CONFLICT, "the way back needs it");
    site.app.post(&format!("{path}/undo"), json!({})).await;
    let back = site.app.rest(&operation, PATIENCE).await;
    assert_eq!(back["summary"]["state"], "unwound", "{}", back["summary"]);
    assert_eq!((site.key().await, site.app.get("/ssh-keys").await), (old, json!([])));
    let mut lines: Vec<String> =
        site.lab.exec(host, "cat /home/ops/.ssh/authorized_keys").await.lines().map(str::to_owned).collect();
    let mut were: Vec<&str> = before.lines().collect();
    lines.sort();
    were.sort_unstable();
    assert_eq!(lines, were, "the same lines");
    assert!(site.entered(&site.ids[0]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_that_loses_both_keys_gets_the_new_one_back_and_is_left_for_later() {
    let site = Site::new(1).await;
    let host = &site.lab.hosts()[0];
    let old = site.key().await;
    // Something else empties the file in the very moment in which the old key goes.
    let mv = "/bin/mv \"$@\" || exit; for last; do :; done; case $last in */authorized_keys) : >\"$last\" ;; esac";
    site.lab.fake_program(host, "mv", mv).await;
    let operation = site.app.start_operation(KIND, json!({})).await;
    let detail = site.app.done(&operation, PATIENCE).await;
    let new = site.key().await;
    let (lines, known) = (said(&detail, &host.name), site.known(host, logins::SUDO, &new).await);
    assert!(known == 1 && lines.iter().any(|line| line.contains("The key was added again")), "{known}: {lines:?}");
    assert_eq!(site.app.get("/ssh-keys").await[0]["hosts"], json!([host.name]), "it is named");

    site.lab.exec(host, "rm /usr/local/bin/mv").await;
    let operation = site.app.start_operation(KIND, json!({"finish": true})).await;
    let detail = site.app.done(&operation, PATIENCE).await;
    let known = [site.known(host, logins::SUDO, &new).await, site.known(host, logins::SUDO, &old).await];
    assert_eq!((known, site.app.get("/ssh-keys").await), ([1, 0], json!([])), "{:?}", said(&detail, &host.name));
}
