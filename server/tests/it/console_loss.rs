//! The console's own backups, its restore from storage, and the snapshots that another console left there.

use crate::ctl::Ctl;
use crate::support::{Api, assert_contains_all, start_process};
use axum::{Router, routing};
use quorate_testkit::app::{App, OPERATION_TIMEOUT, text};
use quorate_testkit::etcd::{EtcdCluster, VERSION, link_etcd_binaries};
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ReplyExt, ValueExt, failed_checks};
use quorate_testkit::until::until_some;
use reqwest::Method;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

pub(crate) const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";
pub(crate) const RECIPIENT: &str = "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa";

/// Adds encrypted storage in `offsite/storage`, and returns its ID.
pub(crate) async fn add_storage(app: &App, offsite: &Path) -> String {
    fs::write(offsite.join("identity.txt"), format!("# public key: {RECIPIENT}\n{IDENTITY}\n"))
        .expect("the files are accessible");
    let place = json!({"kind": "local", "directory": offsite.join("storage")});
    let storage = json!({"name": "offsite", "place": place, "recipient": RECIPIENT, "identity": IDENTITY});
    text(&app.post("/vaults", storage).await["id"])
}

pub(crate) async fn take_snapshot(app: &App, cluster: &str, vault: Option<&str>) -> Value {
    let started = app.post(&format!("/clusters/{cluster}/snapshots"), json!({"vault": vault})).await;
    // The content check reads the file and rewrites the manifest.
    let is_checked = |snapshot: &Value| !snapshot["content"].is_null() || snapshot["problem"] != "";
    app.wait_for(&format!("/snapshots/{}", text(&started["id"])), is_checked).await
}

pub(crate) async fn wait_for_finding(app: &App, code: &str, is_present: bool) -> String {
    let find = |all: &Value| all.items().find(|status| status["finding"]["code"] == code).map(Value::to_string);
    find(&app.wait_for("/findings", |all| find(all).is_some() == is_present).await).unwrap_or_default()
}

/// Deletes the data directory, and restores the console from the storage. Returns the command's warnings.
pub(crate) async fn lose_and_restore(app: &mut App, offsite: &Path) -> String {
    app.kill().await;
    fs::copy(app.data_dir().join("master.key"), offsite.join("master.key")).expect("the files are accessible");
    fs::remove_dir_all(app.data_dir()).expect("the files are accessible");

    let restore = |options: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["restore", "--from", "storage", "--key", "master.key", "--data-dir"]).arg(app.data_dir());
        let Output { status, stderr, .. } = command.args(options).current_dir(offsite).output().expect("quorate runs");
        (status.success(), String::from_utf8(stderr).expect("UTF-8"))
    };
    assert!(matches!(restore(&[]), (false, error) if error.contains("--identity FILE")));
    let (success, warnings) = restore(&["--identity", "identity.txt"]);
    assert!(success, "{warnings}");
    app.confirm_tokens().await;
    app.launch().await;
    warnings
}

pub(crate) fn api(app: &App) -> Api {
    Api::new(app.url("").trim_start_matches("http://"), app.token())
}

async fn adopt(app: &App, name: &str, etcd: &EtcdCluster) -> String {
    api(app).adopt(name, etcd.member(0).client_url(), Value::Null).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_change_is_backed_up_and_the_restored_console_offers_only_what_exists() {
    // Only another file system than the console's protects it.
    let (offsite, etcd) = (tempfile::tempdir_in("/dev/shm").unwrap(), EtcdCluster::start(1).await);
    let ((_dir, mut app), (_other_dir, other)) = tokio::join!(start_process(&[]), start_process(&[]));
    let cluster = adopt(&app, "orders", &etcd).await;
    assert_contains_all(&wait_for_finding(&app, "console_unprotected", true).await, &["1 user"]);
    assert_eq!(app.try_post("/console/backups/enable", json!({})).await.0, 409);

    let vault = add_storage(&app, offsite.path()).await;
    app.post("/console/backups/enable", json!({})).await;
    wait_for_finding(&app, "console_unprotected", false).await;
    let (kept, lost) = (take_snapshot(&app, &cluster, Some(&vault)).await, take_snapshot(&app, &cluster, None).await);
    app.post("/users", json!({"name": "added-later", "role": "viewer"})).await;
    app.wait_for("/console/backups", |all| {
        all["backups"].items().filter(|backup| backup["state"] == "good").count() == 2
    })
    .await;

    add_storage(&other, offsite.path()).await;
    other.post("/console/backups/enable", json!({})).await;
    fs::write(offsite.path().join("storage/console-29990101-000000-cb-damaged.db.age"), "age-encryption.org/v1\n")
        .unwrap();
    let warnings = lose_and_restore(&mut app, offsite.path()).await;
    assert_contains_all(&warnings, &["skipped the newer backup console-2999"]);
    assert_contains_all(&app.get("/users").await.to_string(), &["added-later"]);

    app.wait_for(&format!("/snapshots/{}", text(&lost["id"])), |snapshot| snapshot["state"] == "failed").await;
    let ctl = Ctl { url: app.url(""), token: app.token().into() };
    let (plan, warning) = ctl.run(3, "restore orders latest --dry-run -o json").await;
    assert_contains_all(&warning, &[&format!("the newer snapshot {} is unavailable", text(&lost["name"]))]);
    assert_contains_all(&plan, &[kept["id"].expect_str()]);
    app.wait_for(&format!("/clusters/{cluster}"), |view| !view["leader"].is_null()).await;
    assert_eq!(take_snapshot(&app, &cluster, None).await["state"], "good", "the default storage works again");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_console_discovers_snapshots_and_attaches_them_to_the_cluster_with_their_keys() {
    let (offsite, etcd, unrelated) =
        (tempfile::tempdir().unwrap(), EtcdCluster::start(1).await, EtcdCluster::start(1).await);
    let ((_old_dir, old), (_dir, app)) = tokio::join!(start_process(&[]), start_process(&[]));
    let (cluster, vault) = (adopt(&old, "orders", &etcd).await, add_storage(&old, offsite.path()).await);
    old.try_put(&format!("/clusters/{cluster}/backup-settings"), json!({"default_vault": vault}))
        .await
        .assert_success();
    link_etcd_binaries(old.data_dir(), VERSION);
    etcd.client(0).canary_put(b"/order", b"1", OPERATION_TIMEOUT).await.unwrap();
    let snapshot = take_snapshot(&old, &cluster, None).await;
    assert_eq!((&snapshot["vault"], &snapshot["required_keys"]), (&json!(vault), &json!([])));

    let storage = offsite.path().join("storage");
    fs::write(storage.join("damaged.db.manifest.json"), "{").unwrap();
    fs::copy(
        storage.join(format!("{}.manifest.json", text(&snapshot["name"]))),
        storage.join("other.db.manifest.json"),
    )
    .unwrap();
    adopt(&app, "orders", &unrelated).await;
    let path = format!("/vaults/{}", add_storage(&app, offsite.path()).await);
    let scan = app.wait_for(&path, |vault| !vault["last_scan"].is_null()).await["last_scan"].take();
    assert_eq!((&scan["added"], &scan["skipped"]), (&json!(1), &json!(2)));
    assert_contains_all(&scan.to_string(), &["damaged.db.manifest.json", "describes another file"]);
    assert_eq!(app.post(&format!("{path}/scan"), json!({})).await["added"], 0);
    assert_eq!(app.get("/snapshots").await[0]["cluster"], Value::Null);

    let renamed = adopt(&app, "renamed", &etcd).await;
    app.wait_for("/snapshots", |all| all[0]["cluster"] == renamed && all[0]["discovered"] == true).await;
    app.try_delete(&path).await.assert_success();
    assert!(storage.join(text(&snapshot["name"])).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_plan_checks_the_file_and_names_the_keys_that_it_needs() {
    let (offsite, etcd, (_dir, app)) =
        (tempfile::tempdir().unwrap(), EtcdCluster::start(1).await, start_process(&[]).await);
    let (cluster, vault) = (adopt(&app, "orders", &etcd).await, add_storage(&app, offsite.path()).await);
    for (key, value) in [("/secrets/default/a", "k8s:enc:aescbc:v1:key1:x"), ("/bootstrap/0123456789ab", "x")] {
        let body = json!({"key": key, "seen": "0", "value": value});
        app.try_put(&format!("/clusters/{cluster}/keys/value"), body).await.assert_success();
    }
    let snapshot = take_snapshot(&app, &cluster, Some(&vault)).await;
    let plan = async || app.plan("restore_in_place", json!({"cluster": cluster, "snapshot": snapshot["id"]})).await;
    assert_contains_all(&plan().await.to_string(), &["--encryption-provider-config", "server token"]);

    let (storage, unmounted) = (offsite.path().join("storage"), offsite.path().join("unmounted"));
    let file = storage.join(text(&snapshot["name"]));
    let upload = api(&app).request(Method::POST, "/snapshots").body(fs::read(&file).unwrap());
    assert_eq!(crate::support::send_json(upload).await.assert_success()["sha256"], snapshot["sha256"]);

    fs::rename(&storage, &unmounted).unwrap();
    assert_contains_all(&json!(failed_checks(&plan().await)).to_string(), &["disk is mounted"]);
    assert_eq!(app.try_post(&format!("/vaults/{vault}/scan"), json!({})).await.0, 409);
    assert_contains_all(&wait_for_finding(&app, "storage_unavailable", true).await, &["offsite"]);

    fs::rename(&unmounted, &storage).unwrap();
    assert_eq!(plan().await["checks"].find_by("name", "snapshot")["verdict"], "pass");
    app.post(&format!("/vaults/{vault}/try"), json!({})).await;
    wait_for_finding(&app, "storage_unavailable", false).await;

    fs::remove_file(file).unwrap();
    assert_contains_all(&json!(failed_checks(&plan().await)).to_string(), &["not found in backup storage"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_calls_the_url_with_its_query() {
    let (sender, mut calls) = tokio::sync::mpsc::unbounded_channel();
    let receive = move |uri: http::Uri| async move { _ = sender.send(uri.to_string()) };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/api/push/token?status=up&msg=OK&ping=", listener.local_addr().unwrap());
    tokio::spawn(
        async move { axum::serve(listener, Router::new().route("/api/push/token", routing::get(receive))).await },
    );

    let _console = start_process(&[("QUORATE_HEARTBEAT_URL", &url)]).await;
    let called = tokio::time::timeout(OPERATION_TIMEOUT, calls.recv()).await.unwrap().unwrap();
    assert_eq!(called, "/api/push/token?status=up&msg=OK&ping=");
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeat_fails_if_the_monitor_does_not_know_the_check() {
    let job_result = async |body: &'static str| {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let monitor = Router::new().route("/", routing::get(move || async move { body }));
        tokio::spawn(async move { axum::serve(listener, monitor).await });

        let (_dir, app) = start_process(&[("QUORATE_HEARTBEAT_URL", &url)]).await;
        until_some(OPERATION_TIMEOUT, "the heartbeat is sent", async || {
            let response = http_client().get(app.url("/metrics")).bearer_auth(app.token()).send().await;
            let metrics = response.unwrap().text().await.unwrap();
            metrics.split_once("quorate_job_last_run_success{name=\"heartbeat\"} ")?.1.chars().next()
        })
        .await
    };
    assert_eq!(tokio::join!(job_result("OK"), job_result("OK (not found)")), ('1', '0'));
}

/// The recovery sheet's commands after the paragraph that contains `intro`.
pub(crate) fn commands_after<'a>(sheet: &'a str, intro: &str) -> &'a str {
    sheet.split_once(intro).and_then(|(_, rest)| rest.split("\n\n").nth(1)).expect(intro)
}

/// Follows the recovery sheet until `offsite` has the file `snapshot.db`. Returns the sheet and the commands' output.
/// The sheet uses only storage on another file system than the console's.
pub(crate) async fn download_by_sheet(app: &App, offsite: &Path) -> (String, String) {
    let response = api(app).request(Method::GET, "/console/recovery-sheet").send().await;
    let sheet = response.expect("a response").text().await.expect("text");

    let steps = ["\nCluster ", "\nFor \"offsite\"", "Select the newest", "Download, decrypt"];
    let script = steps.map(|intro| commands_after(&sheet, intro)).join("\n");
    let output = Command::new("sh").args(["-ec", &script]).current_dir(offsite).output().expect("sh runs");
    assert!(output.status.success(), "{output:?}");
    (sheet, String::from_utf8(output.stdout).expect("UTF-8"))
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_sheet_names_the_keys_of_a_kubernetes_control_plane() {
    let (etcd, (_dir, app)) = (EtcdCluster::start(1).await, start_process(&[]).await);
    let cluster = adopt(&app, "orders", &etcd).await;
    let names_keys_after = async |key: &str, value: &str| {
        let body = json!({"key": key, "seen": "0", "value": value});
        app.try_put(&format!("/clusters/{cluster}/keys/value"), body).await.assert_success();
        take_snapshot(&app, &cluster, None).await;
        let response = api(&app).request(Method::GET, "/console/recovery-sheet").send().await;
        response.expect("a response").text().await.expect("text").contains("sa.key")
    };

    assert!(!names_keys_after("/app/a", "x").await);
    assert!(names_keys_after("/registry/secrets/default/a", "k8s:enc:aescbc:v1:key1:x").await);
    assert!(!names_keys_after("/bootstrap/0123456789ab", "x").await, "k3s keeps them in etcd");
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_sheet_selects_the_newest_data_instead_of_the_newest_file() {
    let (offsite, etcd, (_dir, app)) =
        (tempfile::tempdir_in("/dev/shm").unwrap(), EtcdCluster::start(1).await, start_process(&[]).await);
    let cluster = adopt(&app, "orders", &etcd).await;
    let storage = offsite.path().join("storage");
    let vault = app
        .post(
            "/vaults",
            json!({"name": "offsite", "place": {"kind": "local", "directory": storage}, "encryption": "none"}),
        )
        .await;
    let vault = vault["id"].expect_str();
    let old = text(&take_snapshot(&app, &cluster, Some(vault)).await["name"]);
    let latest = text(&take_snapshot(&app, &cluster, Some(vault)).await["name"]);

    let upload = api(&app).request(Method::POST, &format!("/snapshots?cluster={cluster}&vault={vault}"));
    let upload = crate::support::send_json(upload.body(fs::read(storage.join(old)).unwrap())).await;
    assert!(text(&upload.assert_success()["name"]) > latest);

    let (sheet, output) = download_by_sheet(&app, offsite.path()).await;
    assert_contains_all(&sheet, &[&format!("its latest snapshot was {latest}")]);
    assert_eq!(output, format!("{latest}\nChecksum OK\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_console_locks_no_host_until_an_admin_confirms() {
    let (offsite, (_dir, mut app)) = (tempfile::tempdir().unwrap(), start_process(&[]).await);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let host = app.add_host(json!({"target": format!("root@{}", silent.local_addr().unwrap())})).await;
    let vault = add_storage(&app, offsite.path()).await;
    app.post("/console/backups", json!({"vault": vault})).await;
    lose_and_restore(&mut app, offsite.path()).await;

    let (ctl, begin) = (Ctl { url: app.url(""), token: app.token().into() }, format!("host begin {host} --wait --yes"));
    assert_contains_all(&ctl.run(3, &begin).await.1, &["quorate ctl confirm-restore"]);
    let (_, refusal) = app.try_plan("reboot_hosts", json!({"cluster": "c-none"})).await;
    assert_contains_all(&refusal.to_string(), &["quorate ctl confirm-restore"]);

    assert_eq!(ctl.json(0, "confirm-restore --yes").await["awaits_confirmation"], false);
    ctl.run(0, &begin).await;
    assert_contains_all(&app.get("/audit").await.to_string(), &["console.confirm_restore"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_console_rejects_each_token_until_an_admin_confirms_it() {
    let (offsite, (_dir, mut app)) = (tempfile::tempdir().unwrap(), start_process(&[]).await);
    let create =
        async |name: &str| app.post("/tokens", json!({"name": name, "role": "viewer", "expires": {"days": 1}})).await;
    let (kept, leaked) = (create("kept").await, create("leaked").await);
    let path = |token: &Value| format!("/tokens/{}", text(&token["summary"]["id"]));
    let backup = offsite.path().join("backup.db").display().to_string();
    app.cli(&["backup", "--to", &backup]).await;
    app.try_delete(&path(&leaked)).await.assert_success();
    app.kill().await;
    assert_contains_all(&app.cli(&["restore", "--replace", "--from", &backup]).await, &["quorate token confirm"]);
    app.launch().await;

    let client = |token: &str| Api::new(app.url("").trim_start_matches("http://"), token);
    let status =
        async |token: &Value| client(&text(&token["token"])).call(Method::GET, "/clusters", Value::Null).await.0;
    let (refused, problem) = app.try_post(&format!("{}/confirm", path(&kept)), json!({})).await;
    assert_eq!([refused, status(&kept).await, status(&leaked).await], [401; 3]);
    assert_contains_all(&problem.to_string(), &["is suspended", "quorate token confirm t-"]);

    let admin = client(app.cli(&["token", "create", "--name", "new", "--role", "admin"]).await.trim());
    admin.try_post(&format!("{}/confirm", path(&kept)), json!({})).await.assert_success();
    assert_eq!([status(&kept).await, status(&leaked).await], [200, 401]);
    let tokens = admin.get("/tokens").await;
    assert_eq!(
        ["kept", "leaked", "new"].map(|name| tokens.find_by("name", name)["suspended"] == true),
        [false, true, false]
    );
    assert_contains_all(&admin.get("/audit").await.to_string(), &["token.confirm"]);

    admin.call(Method::DELETE, &path(&leaked), Value::Null).await.assert_success();
    assert_eq!(admin.try_post(&format!("{}/confirm", path(&leaked)), json!({})).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_over_a_readable_database_disables_the_users_that_have_changed_since() {
    let (offsite, (_dir, mut app)) = (tempfile::tempdir().unwrap(), start_process(&[]).await);
    for name in ["kept", "demoted", "left"] {
        app.cli(&["user", "add-service", name, "admin"]).await;
    }
    let backup = offsite.path().join("backup.db").display().to_string();
    app.cli(&["backup", "--to", &backup]).await;
    app.cli(&["user", "set-role", "demoted", "viewer"]).await;
    app.cli(&["user", "disable", "left"]).await;
    app.kill().await;

    assert_contains_all(&app.cli(&["restore", "--replace", "--from", &backup]).await, &["disabled: demoted, left."]);
    let users = app.cli(&["user", "list"]).await;
    let disabled = users.lines().filter(|line| line.contains("disabled")).filter_map(|line| line.split('\t').next());
    assert_eq!(Vec::from_iter(disabled), ["demoted", "left"]);
}
