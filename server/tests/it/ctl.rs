//! `quorate ctl` against a console with a cluster on loopback.

mod application;
mod backup_log;
mod check;
mod deleted;
mod faults;
mod losses;
mod rollback;
mod space;

use crate::support::{Api, App, assert_contains_all, until};
use quorate_domain::Role;
use quorate_testkit::etcd::EtcdCluster;
use quorate_testkit::json::{ReplyExt, ValueExt};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use tokio::process::Command;

/// Runs the binary with only a URL and a token, and without a terminal.
pub(crate) struct Ctl {
    pub(crate) url: String,
    pub(crate) token: String,
}

impl Ctl {
    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.arg("ctl").args(args.split(' ')).env_clear().stdin(Stdio::null()).kill_on_drop(true);
        command.env("QUORATE_URL", &self.url).env("QUORATE_TOKEN", &self.token);
        command
    }

    /// Asserts the exit status, and returns standard output and standard error. Spaces separate the arguments.
    pub(crate) async fn run(&self, status: i32, args: &str) -> (String, String) {
        let output = self.command(args).output().await.expect("run");
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
        assert_eq!(output.status.code(), Some(status), "{args}\n{stdout}\n{stderr}");
        (stdout, stderr)
    }

    pub(crate) async fn json(&self, status: i32, args: &str) -> Value {
        serde_json::from_str(&self.run(status, &format!("{args} -o json")).await.0).expect("one JSON document")
    }
}

struct Fixture {
    app: App,
    etcd: EtcdCluster,
    api: Api,
    /// The API path of the cluster `orders`.
    path: String,
    ctl: Ctl,
}

impl Fixture {
    async fn new() -> Self {
        let (app, etcd) = tokio::join!(App::with_users(), EtcdCluster::start(1));
        let api = app.api_as(Role::Admin, true).await;
        let path = format!("/clusters/{}", api.adopt("orders", etcd.member(0).client_url(), Value::Null).await);
        let ctl = Ctl { url: format!("http://{}", app.address), token: api.token.clone() };
        Self { app, etcd, api, path, ctl }
    }

    async fn operation_count(&self) -> usize {
        self.api.get("/operations").await.items().count()
    }

    async fn put_key(&self) {
        let key = json!({"key": "/gone/a", "seen": "0", "value": "x"});
        self.api.try_put(&format!("{}/keys/value", self.path), key).await.assert_success();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_accepts_a_cluster_name_and_its_exit_code_reports_health() {
    let mut fixture = Fixture::new().await;
    let (ctl, member) = (&fixture.ctl, fixture.etcd.member(0).name().to_owned());
    assert_contains_all(&ctl.run(0, "clusters").await.0, &["NAME", "orders", "Healthy"]);
    assert_eq!(ctl.json(0, "clusters --selector env=prod").await, json!([]));
    assert_contains_all(&ctl.run(0, "status orders").await.0, &[member.as_str(), "leader"]);
    assert_eq!(ctl.json(0, "status orders").await["health"]["level"], "healthy");
    assert!(ctl.json(0, "findings orders").await.is_array());
    assert_contains_all(&ctl.run(0, "top orders").await.0, &["WATCHERS", &member, "host: it is not registered"]);
    let inventory = ctl.json(0, "inventory").await;
    assert_eq!(inventory["all"]["hosts"][format!("orders-{member}")]["etcd_members"]["orders"]["name"], member);

    assert_contains_all(&ctl.run(1, "status order").await.1, &["Cluster order not found"]);
    assert_contains_all(&ctl.run(1, "member remove orders db9 --yes").await.1, &["Member db9 not found"]);
    assert_contains_all(&ctl.run(1, "member add orders db9 --yes").await.1, &["Host db9 not found"]);
    assert_contains_all(&ctl.run(1, "fix orders no_space --yes").await.1, &["no matching finding"]);
    assert_contains_all(&ctl.run(1, "restart --selector env=prod --yes").await.1, &["No cluster has the labels"]);
    for args in ["restart --yes", "restart --selector= --yes", "restart orders --selector env=prod", "run nothing"] {
        ctl.run(2, args).await;
    }
    let anonymous = Ctl { url: ctl.url.clone(), token: String::new() };
    assert_contains_all(&anonymous.run(2, "clusters").await.1, &["QUORATE_TOKEN"]);

    fixture.etcd.member_mut(0).kill();
    let path = format!("{}/status", fixture.path);
    until("the outage is seen", async || fixture.api.get(&path).await["health"]["level"] != "healthy").await;
    assert_ne!(fixture.ctl.json(5, "status orders").await["health"]["level"], "healthy");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_alert_is_silenced_by_the_code_of_its_finding() {
    let mut fixture = Fixture::new().await;
    let (ctl, add) = (&fixture.ctl, "silence add orders unreachable --reason planned");
    assert_contains_all(&ctl.run(1, add).await.1, &["no matching finding"]);
    assert_contains_all(&ctl.run(1, "silence add - unreachable --reason planned").await.1, &["The console has no"]);

    fixture.etcd.member_mut(0).kill();
    let outage =
        async || ctl.json(0, "findings orders").await.items().find(|s| s["finding"]["code"] == "unreachable").cloned();
    until("the outage is a finding", async || outage().await.is_some()).await;
    ctl.run(2, &format!("{add} --hours 0")).await;
    let silence = ctl.json(0, &format!("{add} --hours 2")).await;
    until("the finding is silenced", async || outage().await.unwrap()["silenced"] == true).await;

    let id = silence["id"].expect_str();
    assert_contains_all(&ctl.run(0, "silence list").await.0, &[id, "orders", "unreachable", "planned"]);
    ctl.run(0, &format!("silence end {id}")).await;
    assert_eq!(ctl.json(0, "silence list").await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_of_a_copy_lists_its_differences_and_has_values_only_on_request() {
    let fixture = Fixture::new().await;
    for key in ["/a/port", "/b/port", "/b/extra"] {
        let put = json!({"key": key, "seen": "0", "value": format!("value of {key}")});
        fixture.api.try_put(&format!("{}/keys/value", fixture.path), put).await.assert_success();
    }
    let dir = tempfile::tempdir().expect("directory");
    let file = dir.path().join("params.yaml");
    std::fs::write(&file, "cluster: orders\nfrom: orders\nprefix: /a/\nto_prefix: /b/\nmode: overwrite\n")
        .expect("write");
    let copy = format!("run copy_keys {} --dry-run", file.display());

    let plan = fixture.ctl.run(0, &copy).await.0;
    assert_contains_all(&plan, &["in one transaction", "overwrite /b/port", "keep /b/extra"]);
    assert!(!plan.contains("value of"), "{plan}");
    let verbose = fixture.ctl.run(0, &format!("{copy} --verbose")).await.0;
    assert_contains_all(&verbose, &["- value of /b/port", "+ value of /a/port"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ctl_changes_a_cluster_only_when_confirmed() {
    let fixture = Fixture::new().await;
    fixture.put_key().await;
    let (ctl, dir) = (&fixture.ctl, tempfile::tempdir().expect("directory"));
    let file = dir.path().join("params.yaml");
    std::fs::write(&file, "cluster: orders\nprefix: /gone/\n").expect("write");
    let delete = format!("run delete_keys {}", file.display());

    let plan = ctl.json(0, &format!("{delete} --dry-run --yes")).await;
    assert_eq!(plan["kind"], "delete_keys");
    assert_contains_all(&ctl.run(2, &delete).await.1, &[plan["title"].expect_str(), "--yes"]);
    ctl.run(3, &format!("member remove orders {} --yes", fixture.etcd.member(0).name())).await;
    assert_eq!(fixture.operation_count().await, 1, "only the adoption has run");

    let summary = ctl.json(0, &format!("{delete} --yes")).await;
    assert_eq!(summary["state"], "done");
    assert_eq!(ctl.json(0, "operation list").await.items().count(), 2);
    let id = summary["id"].expect_str();
    assert_eq!(ctl.json(0, &format!("operation show {id}")).await["summary"]["kind"], "delete_keys");
    assert_eq!(ctl.json(0, &format!("operation wait {id}")).await["state"], "done");
    assert_contains_all(&ctl.run(3, "operation retry orders --yes").await.1, &["not available"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_person_rule_turns_a_change_into_an_approval_request() {
    let fixture = Fixture::new().await;
    fixture.put_key().await;
    fixture.app.add_user("second", Role::Admin).await;
    let rule = json!({"on": true, "reason": "production"});
    fixture.api.try_put(&format!("{}/two-person-rule", fixture.path), rule).await.assert_success();

    let delete = "run delete_keys --set cluster=orders --set prefix=/gone/ --yes";
    assert_contains_all(&fixture.ctl.run(2, delete).await.1, &["--reason"]);
    let outcome = fixture.ctl.json(6, &format!("{delete} --reason cleanup")).await;
    assert_eq!(fixture.api.get("/approvals").await[0]["id"], outcome["request"].expect_str());
    assert_eq!(fixture.operation_count().await, 1, "only the adoption has run");
    assert_contains_all(&fixture.ctl.run(3, "rename orders billing").await.1, &["waits for approval"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_save_writes_a_private_verified_file() {
    let fixture = Fixture::new().await;
    let (ctl, dir) = (&fixture.ctl, tempfile::tempdir().expect("directory"));
    let (_, error) = ctl.run(1, &format!("snapshot save orders {}", dir.path().display())).await;
    assert_contains_all(&error, &["not a regular file"]);
    assert_contains_all(&ctl.run(1, "restore orders latest --yes").await.1, &["no usable snapshot"]);

    let file = dir.path().join("orders.db");
    let snapshot = ctl.json(0, &format!("snapshot save orders {}", file.display())).await;
    assert_eq!(snapshot["sha256"], hex::encode(Sha256::digest(std::fs::read(&file).expect("read"))));
    assert_eq!(file.metadata().expect("metadata").permissions().mode() & 0o777, 0o600);
    assert_eq!(std::fs::read_dir(dir.path()).expect("list").count(), 1);
    assert_contains_all(&ctl.run(0, "snapshot list orders").await.0, &[snapshot["name"].expect_str(), "good"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_save_protects_and_annotates_a_snapshot() {
    let fixture = Fixture::new().await;
    let ctl = &fixture.ctl;
    assert_contains_all(&ctl.run(3, "snapshot save orders --note two\nlines").await.1, &["note: Use one line"]);

    let snapshot = ctl.json(0, "snapshot save orders --protect --note before-upgrade").await;
    assert_eq!((&snapshot["protected"], &snapshot["note"]), (&json!(true), &json!("before-upgrade")));
    assert_contains_all(&ctl.run(0, "snapshot list orders").await.0, &["NOTE", "before-upgrade"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_with_the_last_copy_of_a_folder_shows_its_hold_until_it_is_released() {
    let fixture = Fixture::new().await;
    let (ctl, client, timeout) = (&fixture.ctl, fixture.etcd.client(0), quorate_testkit::etcd::SETTLE_TIMEOUT);
    client.canary_put(b"/apps/billing/url", b"db1", timeout).await.expect("written");
    let before = ctl.json(0, "snapshot save orders").await;
    client.canary_delete(b"/apps/billing/url", timeout).await.expect("deleted");
    fixture.app.clock.advance(1000);
    ctl.run(0, "snapshot save orders").await;

    let is_held = || async { ctl.run(0, "snapshot list").await.0.contains("last copy of 1 key in /apps/billing/") };
    until("the first snapshot is held", is_held).await;
    let release = format!("snapshot release {}", before["name"].expect_str());
    assert_eq!(ctl.json(0, &release).await["hold"], Value::Null);
    assert_contains_all(&ctl.run(3, &release).await.1, &["no retention hold"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn support_bundle_is_saved_and_server_options_are_accepted_but_not_listed() {
    let fixture = Fixture::new().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("bundle.tar.gz");
    fixture.ctl.run(0, &format!("support-bundle orders {} --data-dir /unused", file.display())).await;
    assert!(std::fs::read(file).unwrap().starts_with(b"\x1f\x8b"));

    assert_contains_all(&fixture.ctl.run(1, "logs orders").await.1, &["no host is registered"]);
    for help in ["--help", "member add --help"] {
        assert!(!fixture.ctl.run(0, help).await.0.contains("--data-dir"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_latest_is_refused_after_a_loss_until_that_is_accepted() {
    let mut fixture = Fixture::new().await;
    fixture.put_key().await;
    let before = fixture.ctl.json(0, "snapshot save orders").await;

    let member = fixture.etcd.member_mut(0);
    member.kill();
    std::fs::remove_dir_all(member.data_dir()).expect("the data is deleted");
    member.run();
    let ctl = &fixture.ctl;
    until("the loss is reported", || async { ctl.run(0, "clusters").await.0.contains("Data lost") }).await;
    ctl.run(5, "status orders").await;

    // Snapshots with the same time have no order.
    fixture.app.clock.advance(1000);
    let after = ctl.json(0, "snapshot save orders").await;
    let names = ["ambiguous", before["name"].expect_str(), after["name"].expect_str()];
    assert_contains_all(&ctl.run(1, "restore orders latest --yes").await.1, &names);

    assert_contains_all(&ctl.run(2, "accept orders data_lost").await.1, &["no longer has its data", "--yes"]);
    ctl.run(0, "accept orders data_lost --yes").await;
    ctl.run(0, "status orders").await;
    assert_contains_all(&ctl.run(1, "accept orders data_lost --yes").await.1, &["no matching finding"]);
    assert_eq!(ctl.json(0, "snapshot list orders").await[0]["after_loss"], false);
}
