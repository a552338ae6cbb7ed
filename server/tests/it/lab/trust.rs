//! Trusting hosts without a manual key comparison: through pasted known_hosts lines or a host CA. Also covers trust
//! that is granted during a key scan.

use super::LabEnv;
use quorate_testkit::app::{App, text};
use quorate_testkit::host_ca::HostCa;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::lab::{Lab, LabHost, logins};
use quorate_testkit::tcp::{Listener, pipe};
use quorate_testkit::until::until_some;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::watch;

const HOST_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the host's row satisfies `predicate`, and returns the row.
async fn wait_for_host(app: &App, id: &str, description: &str, predicate: impl Fn(&Value) -> bool) -> Value {
    let path = format!("/hosts/{id}");
    until_some(HOST_TIMEOUT, description, async || Some(app.get(&path).await).filter(&predicate)).await
}

fn host_entry(host: &LabHost) -> Value {
    json!({"target": host.target(logins::SUDO), "name": host.name})
}

/// Returns known_hosts lines for the host's keys, with the host name hashed.
async fn hashed_known_hosts(lab: &Lab, host: &LabHost) -> String {
    let plain: String = lab.host_keys(host).iter().map(|key| format!("{} {key}\n", host.address)).collect();
    let hash = "cat >/tmp/known && ssh-keygen -q -H -f /tmp/known >/dev/null 2>&1 && cat /tmp/known && rm /tmp/known*";
    let output = lab.exec_with_input(host, hash, plain.as_bytes()).await;
    let text = String::from_utf8(output.stdout).expect("text");
    assert!(text.starts_with("|1|"), "{text}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn host_is_trusted_only_if_its_key_matches_the_pasted_known_hosts_lines() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(2).await;
    let (host_a, host_b) = (&lab.hosts()[0], &lab.hosts()[1]);
    // The lines for the second host contain the first host's keys.
    let mismatched_lines: String =
        lab.host_keys(host_a).iter().map(|key| format!("{} {key}\n", host_b.address)).collect();
    let lines = format!("{}{mismatched_lines}", hashed_known_hosts(&lab, host_a).await);
    let rows =
        app.post("/hosts", json!({"hosts": [host_entry(host_a), host_entry(host_b)], "known_hosts": lines})).await;
    let [first, second] = [text(&rows[0]["id"]), text(&rows[1]["id"])];
    let row = wait_for_host(&app, &first, "the host is trusted and checked", |row| row["facts"].is_object()).await;
    assert_eq!((&row["trust"]["state"], &row["trust"]["ca"]), (&json!("trusted"), &Value::Null), "{row}");
    let row = wait_for_host(&app, &second, "the key scan fails", |row| row["contact"]["state"] == "failed").await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    assert!(text(&row["contact"]["reason"]).contains("does not match the pasted known_hosts lines"), "{row}");
    let (status, problem) = app.try_post(&format!("/hosts/{second}/facts"), json!({})).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "the host is untrusted: {problem}");
    let audit_log = app.get("/audit").await.to_string();
    assert!(audit_log.contains("by pasted known_hosts lines: SHA256:"), "{audit_log}");

    // Paste the correct lines for the untrusted host, and then lines that revoke its keys.
    let correct_lines: String = lab.host_keys(host_b).iter().map(|key| format!("{} {key}\n", host_b.address)).collect();
    let result = app.post("/hosts/known-hosts", json!({"known_hosts": correct_lines})).await;
    assert_eq!((&result["trusted"], &result["refused"]), (&json!([host_b.name]), &json!([])), "{result}");
    wait_for_host(&app, &second, "the host is checked", |row| row["facts"].is_object()).await;
    let revoked: String = lab.host_keys(host_b).iter().map(|key| format!("@revoked * {key}\n")).collect();
    let result = app.post("/hosts/known-hosts", json!({"known_hosts": revoked})).await;
    assert_eq!(result["refused"], json!([host_b.name]), "{result}");
    let row = app.get(&format!("/hosts/{second}")).await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    let fingerprints: Vec<&Value> = row["trust"]["offered"].items().map(|key| &key["fingerprint"]).collect();
    let trust = format!("/hosts/{second}/trust");
    let (status, problem) = app.try_post(&trust, json!({ "fingerprints": fingerprints })).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "a revoked key cannot be trusted: {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_ca_trusts_hosts_automatically_and_across_key_changes() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(2).await;
    let (ca, second_ca) = (HostCa::new(), HostCa::new());
    for host in lab.hosts() {
        ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    }
    let hosts: Vec<Value> = lab.hosts().iter().map(host_entry).collect();
    let rows = app.post("/hosts", json!({ "hosts": hosts })).await;
    let ids: Vec<String> = rows.items().map(|row| text(&row["id"])).collect();
    app.offered_fingerprints(&ids[0]).await;
    app.offered_fingerprints(&ids[1]).await;
    // Add the CA first for unrelated host patterns, and then for these hosts.
    let ca_body = |name: &str, patterns: &str, ca: &HostCa| json!({"name": name, "patterns": patterns, "public_key": ca.public_key()});
    app.post("/host-cas", ca_body("elsewhere", "*.corp", &ca)).await;
    let corp = app.post("/host-cas", ca_body("corp", "10.77.*", &ca)).await;
    for id in &ids {
        let row = wait_for_host(&app, id, "the certificate is trusted", |row| row["facts"].is_object()).await;
        assert_eq!((&row["trust"]["state"], &row["trust"]["ca"]), (&json!("trusted"), &corp["id"]), "{row}");
    }
    let members: Vec<Value> = ids.iter().map(|id| json!({"host": id})).collect();
    let plan =
        app.plan("install_cluster", json!({"name": "x", "download_url": lab.mirror(), "members": members})).await;
    let same_machine_checks = plan["checks"].items().filter(|check| check["name"] == "own_machine").count();
    assert_eq!(same_machine_checks, 0, "a shared CA does not mean a shared machine: {}", plan["checks"]);

    // A new key with a valid certificate stays trusted. An expired certificate is reported until it is renewed.
    let (host, id) = (&lab.hosts()[0], &ids[0]);
    let facts_path = format!("/hosts/{id}/facts");
    let before = app.get(&format!("/hosts/{id}")).await["trust"]["keys"].clone();
    ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    let row = app.post(&facts_path, json!({})).await;
    assert_eq!(row["trust"]["ca"], corp["id"], "{row}");
    assert_ne!(row["trust"]["keys"], before, "the new key is known");
    ca.certify(&lab, host, &host.address, "-2h:-1h").await;
    let problem = app.try_post(&facts_path, json!({})).await.assert_status(StatusCode::BAD_GATEWAY);
    assert!(text(&problem["title"]).contains("certificate has expired"), "{problem}");
    ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    let row = app.post(&facts_path, json!({})).await;
    assert_eq!((&row["trust"]["ca"], &row["contact"]["state"]), (&corp["id"], &json!("ok")), "{row}");

    // Without a certificate, the console does not connect until a user trusts the key.
    HostCa::remove_certificate(&lab, host).await;
    app.try_post(&facts_path, json!({})).await.assert_status(StatusCode::BAD_GATEWAY);
    let row = app.get(&format!("/hosts/{id}")).await;
    assert_eq!(row["trust"]["state"], "waiting", "{row}");
    assert!(text(&row["contact"]["reason"]).contains("certificate"), "{row}");

    // Removing a CA that is in use requires distrusting its hosts. A host that another CA has signed is trusted again.
    let path = format!("/host-cas/{}", text(&corp["id"]));
    let problem = app.try_delete(&path).await.assert_status(StatusCode::CONFLICT);
    assert!(text(&problem["title"]).contains(&lab.hosts()[1].name), "{problem}");
    let second_ca_row = app.post("/host-cas", ca_body("later", "10.77.*", &second_ca)).await;
    second_ca.certify(&lab, &lab.hosts()[1], &lab.hosts()[1].address, "-5m:+1h").await;
    app.try_delete(&format!("{path}?distrust=true")).await.assert_status(StatusCode::NO_CONTENT);
    let row = wait_for_host(&app, &ids[1], "the second CA is trusted", |row| row["trust"]["state"] == "trusted").await;
    assert_eq!(row["trust"]["ca"], second_ca_row["id"], "{row}");
    let audit_log = app.get("/audit").await.to_string();
    for expected in ["host_ca.add", "host_ca.remove", "by a certificate from corp"] {
        assert!(audit_log.contains(expected), "{expected}: {audit_log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn host_key_trusted_during_a_key_scan_stays_trusted_after_the_scan() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(1).await;

    // A proxy to the host's sshd. While the gate is closed, new connections wait.
    let ((gate, is_open), (accepted, mut connections)) = (watch::channel(true), watch::channel(()));
    let sshd = format!("{}:22", lab.hosts()[0].address);
    let serve = move |client| {
        accepted.send_replace(());
        let (mut is_open, sshd) = (is_open.clone(), sshd.clone());
        async move {
            is_open.wait_for(|open| *open).await.expect("gate");
            pipe(client, sshd).await;
        }
    };
    let proxy = Listener::start("127.0.0.1:0", serve).await;

    let target = format!("{}@{}", logins::SUDO, proxy.address);
    let rows = app.post("/hosts", json!({"hosts": [{"target": target, "name": "gated"}]})).await;
    let id = text(&rows[0]["id"]);
    let offered = app.offered_fingerprints(&id).await;

    gate.send_replace(false);
    connections.mark_unchanged();
    let keys_path = format!("/hosts/{id}/keys");
    let scan = app.try_post(&keys_path, json!({}));
    let grant_trust = async {
        connections.changed().await.expect("gate");
        app.post(&format!("/hosts/{id}/trust"), json!({ "fingerprints": offered })).await;
        gate.send_replace(true);
    };
    let ((status, row), ()) = tokio::join!(scan, grant_trust);
    assert_eq!((status, &row["trust"]["state"]), (StatusCode::OK, &json!("trusted")), "{row}");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_certificates_work_through_a_jump_host() {
    let LabEnv { _dir, lab, app, .. } = LabEnv::with_unregistered_hosts(2).await;
    lab.allow_forwarding(&lab.hosts()[0]).await;
    let (ca, [jump_host, inner_host]) = (HostCa::new(), [&lab.hosts()[0], &lab.hosts()[1]]);
    for host in [jump_host, inner_host] {
        ca.certify(&lab, host, &host.address, "-5m:+1h").await;
    }
    app.post("/host-cas", json!({"name": "corp", "patterns": "*", "public_key": ca.public_key()})).await;
    let rows = app.post("/hosts", json!({"hosts": [host_entry(jump_host)]})).await;
    let jump = rows[0]["id"].clone();
    // The jump host may not be trusted yet. In that case, the keys are fetched once it is.
    let hosts = json!([{"target": inner_host.target(logins::SUDO), "jump": jump}]);
    let rows = app.post("/hosts", json!({ "hosts": hosts })).await;
    let row = wait_for_host(&app, &text(&rows[0]["id"]), "the host is checked", |row| row["facts"].is_object()).await;
    assert!(row["trust"]["ca"].is_string(), "{row}");
    assert_eq!((&row["facts"]["hostname"], &row["jump"]), (&json!(inner_host.name), &jump), "{row}");
}
