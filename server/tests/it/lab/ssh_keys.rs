//! Logging in to a host that lacks the console's own key, with an imported key and with an SSH agent.

use quorate_testkit::app::App;
use quorate_testkit::lab::{Lab, LabHost, logins};
use quorate_testkit::until::until_some;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

/// Generates a key pair and returns the public key line.
async fn keygen(file: &Path, passphrase: &str) -> String {
    let args = ["-q", "-t", "ed25519", "-N", passphrase, "-f"];
    let status = Command::new("ssh-keygen").args(args).arg(file).status().await;
    assert!(status.expect("ssh-keygen").success());
    fs::read_to_string(file.with_extension("pub")).expect("public key").trim().to_owned()
}

/// Makes `public` the only authorized key.
async fn authorize_only(lab: &Lab, host: &LabHost, public: &str) {
    lab.exec(host, &format!("printf '%s\\n' '{public}' >/home/{}/.ssh/authorized_keys", logins::SUDO)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_login_works_with_an_imported_key_and_with_an_ssh_agent() {
    let lab = Lab::reserve(1).await;
    let host = &lab.hosts()[0];
    let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("directory");
    let app = App::start(env!("CARGO_BIN_EXE_quorate"), &dir.path().join("data"), &[]).await;
    let (imported, agent_key_file) = (dir.path().join("imported"), dir.path().join("held"));

    authorize_only(&lab, host, &keygen(&imported, "hush hush").await).await;
    let private = fs::read_to_string(&imported).expect("private key");
    let key = json!({"name": "build", "private_key": private, "passphrase": "hush hush"});
    let key = app.post("/ssh-keys", key).await;
    let host_entry = json!({"target": host.target(logins::SUDO), "name": host.name, "key": key["id"]});
    let id = app.add_host(host_entry).await;
    app.trust_host(&id).await;
    let facts_path = format!("/hosts/{id}/facts");
    let row = app.post(&facts_path, json!({})).await;
    assert_eq!((&row["facts"]["hostname"], &row["key"]), (&json!(host.name), &key["id"]), "{row}");

    authorize_only(&lab, host, &keygen(&agent_key_file, "").await).await;
    let socket = dir.path().join("agent");
    let mut agent = Command::new("ssh-agent");
    agent.arg("-D").arg("-a").arg(&socket).stdout(Stdio::null()).kill_on_drop(true);
    let mut agent = agent.spawn().expect("ssh-agent");
    let new_agent = json!({"name": "agent", "socket": socket});
    let stored_agent = until_some(Duration::from_secs(20), "the agent responds", async || {
        let (status, row) = app.try_post("/ssh-keys/agents", new_agent.clone()).await;
        (status == StatusCode::CREATED).then_some(row)
    })
    .await;
    let connect_with = async |key: &Value| {
        let edit = json!({"name": host.name, "target": host.target(logins::SUDO), "elevation": "sudo", "key": key});
        let (status, row) = app.try_put(&format!("/hosts/{id}"), edit).await;
        assert_eq!((status, &row["key"]), (StatusCode::OK, key), "{row}");
        app.try_post(&facts_path, json!({})).await
    };
    let (status, problem) = connect_with(&stored_agent["id"]).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "the agent has no key yet: {problem}");
    let add = Command::new("ssh-add").arg("-q").arg(&agent_key_file).env("SSH_AUTH_SOCK", &socket).status().await;
    assert!(add.expect("ssh-add").success());
    let row = app.post(&facts_path, json!({})).await;
    assert_eq!((&row["facts"]["hostname"], &row["key"]), (&json!(host.name), &stored_agent["id"]), "{row}");
    let (status, problem) = connect_with(&key["id"]).await;
    assert_eq!(status, StatusCode::BAD_GATEWAY, "the imported key is no longer authorized: {problem}");
    agent.kill().await.expect("ended");
}
