//! In-place restore through a real console: two concurrent starts, and a crash in every step. The lab tests of the
//! `operations` crate verify the restored data in detail.

use super::TIMEOUT;
use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{VERSION, link_etcd_binaries};
use quorate_testkit::json::{ValueExt, start_request_body};
use reqwest::StatusCode;
use serde_json::{Value, json};

impl LabCluster {
    /// Writes five keys, takes a verified snapshot, deletes the keys, and returns the parameters of a restore.
    pub(super) async fn prepare_restore(&self) -> Value {
        let first = self.host(0);
        for n in 0..5 {
            self.env.lab.exec(first, &format!("etcdctl put app/{n} value-{n}")).await;
        }
        let snapshot = self.take_verified_snapshot_id().await;
        self.diverge_from_snapshot().await;
        json!({"cluster": self.id, "snapshot": snapshot, "bump": {"by": "revisions", "number": "1000000"}})
    }

    /// Takes a snapshot into the default backup storage and waits until its content is verified. Call this only once
    /// per console.
    pub(super) async fn take_verified_snapshot_id(&self) -> String {
        link_etcd_binaries(self.env.app.data_dir(), VERSION);
        text(&self.take_snapshot().await["id"])
    }

    /// Deletes the keys that a restore must bring back, and writes a key that it must remove.
    pub(super) async fn diverge_from_snapshot(&self) {
        let first = self.host(0);
        let script = "etcdctl del app/ --prefix && etcdctl put later written-after-the-snapshot";
        self.env.lab.exec(first, script).await;
    }

    /// Asserts that the cluster has the snapshot's keys, and that the operation left no files on the hosts.
    pub(super) async fn assert_restored(&self) {
        let lab = &self.env.lab;
        let first = &lab.hosts()[0];
        assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
        assert_eq!(lab.exec(first, "etcdctl get later").await, "");
        for host in lab.hosts() {
            let conf = lab.exec(host, "cat /etc/etcd/etcd.conf").await;
            assert!(conf.contains("initial-cluster-state: 'existing'") && !conf.contains("127.0.0.1"), "{conf}");
            let listing = "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd; ls /var/lib/quorate-host/jobs 2>/dev/null; true";
            let listing = lab.exec(host, listing).await;
            assert!(!listing.contains("hold"), "{listing}");
            assert!(!listing.contains(".restore") && !listing.contains("quorate-o"), "{listing}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_starts_only_once_and_survives_sigkill_in_every_step() {
    let mut cluster = LabCluster::with_members(3).await;
    let params = cluster.prepare_restore().await;
    let start = async || {
        let plan = cluster.plan("restore_in_place", params.clone()).await;
        let body = start_request_body("restore_in_place", &plan);
        cluster.env.app.try_post("/operations", body).await
    };
    let (first, second) = tokio::join!(start(), start());
    let (winner, loser) = if first.0.is_success() { (first, second) } else { (second, first) };
    assert_eq!((winner.0, loser.0), (StatusCode::ACCEPTED, StatusCode::CONFLICT), "{} {}", winner.1, loser.1);
    let operation = text(&winner.1["operation"]);
    assert!(text(&loser.1["title"]).contains(&operation), "the conflict names the operation: {}", loser.1);

    sigkill_in_every_step(&mut cluster.env, &operation).await;
    cluster.wait_healthy(3).await;
    cluster.assert_restored().await;
    let operations = cluster.env.app.get("/operations").await;
    let restores = operations.items().filter(|row| row["kind"] == "restore_in_place");
    assert_eq!(restores.count(), 1);

    super::cleanup::delete_old_member_data(&cluster.env).await;
    assert_eq!(cluster.exec(0, "ls -A /var/lib/etcd").await, "member\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_restore_waits_for_a_member_that_starts_after_the_console() {
    let mut cluster = LabCluster::with_hosts(1, 1).await;
    let params = cluster.prepare_restore().await;
    let start = start_request_body("restore_in_place", &cluster.plan("restore_in_place", params).await);

    // The console aborts before it saves the current data.
    cluster.env.app.restart_with_abort(1).await;
    cluster.env.post_allowing_crash("/operations", &start).await;
    cluster.env.app.wait_for_exit(TIMEOUT).await;
    cluster.exec(0, "systemctl stop etcd").await;
    cluster.env.app.launch_without_abort().await;
    cluster.exec(0, "sleep 3; systemctl start etcd").await;

    let operation = text(&cluster.env.app.get("/operations").await[0]["id"]);
    let waiting = cluster.env.app.wait_and_assert_state(&operation, "waiting").await;
    let hold = waiting["plan"]["steps"].items().position(|step| step["key"] == "hold").expect("a step");
    let started = waiting["log"].items().find(|entry| entry["step"] == hold && entry["kind"] == "started");
    assert_eq!(waiting["closed_since"], started.expect("an entry")["at"], "the preparation is no part of the outage");
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    cluster.assert_restored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_opens_without_a_confirmation_unless_a_staged_file_has_changed() {
    let mut cluster = LabCluster::with_members(3).await;
    let mut params = cluster.prepare_restore().await;
    params["open_when_verified"] = json!(true);
    let plan = cluster.plan("restore_in_place", params.clone()).await;
    let step = |key: &str| plan["steps"].items().position(|step| step["key"] == key).expect(key);

    // Each step logs two entries, so the console aborts when the data is staged and the old cluster still runs.
    cluster.env.app.restart_with_abort(2 * step("hold") + 1).await;
    cluster.env.post_allowing_crash("/operations", &start_request_body("restore_in_place", &plan)).await;
    cluster.env.app.wait_for_exit(TIMEOUT).await;
    // Like a faulty disk, this keeps the modification time, so only the comparison of the content can notice it.
    let change_value = "cd /var/lib/etcd/.restore-*/member/snap && offsets=$(grep -abo value-3 db) && \
                        modified=$(stat -c %y db) && \
                        for at in $offsets; do printf X | dd of=db bs=1 seek=${at%:*} conv=notrunc || exit; done && \
                        touch -d \"$modified\" db";
    cluster.exec(1, change_value).await;
    cluster.env.app.launch_without_abort().await;

    let app = &cluster.env.app;
    let operation = text(&app.get("/operations").await[0]["id"]);
    let paused = app.wait_and_assert_state(&operation, "stuck").await;
    assert_eq!(paused["steps"][step("content")], "failed", "{}", paused["summary"]);
    for index in 0..3 {
        let get = format!("etcdctl --command-timeout=1s --endpoints={}:2379 get app/3", cluster.host(index).address);
        let output = cluster.env.lab.try_exec(cluster.host((index + 1) % 3), &get).await;
        assert!(!output.status.success(), "member {index} serves clients");
    }
    app.roll_back(&operation).await;
    cluster.wait_healthy(3).await;
    assert_eq!(cluster.exec(1, "etcdctl get later --print-value-only").await, "written-after-the-snapshot\n");

    let operation = app.start_operation("restore_in_place", params).await;
    let done = app.wait_done(&operation, TIMEOUT).await;
    cluster.assert_restored().await;
    let steps_that_print = |words: &str| {
        let lines = done["output"].items().filter(|line| text(&line["text"]).contains(words));
        Vec::from_iter(lines.map(|line| line["step"].clone()))
    };
    assert_eq!(steps_that_print("calculating the key-value hash"), [step("fetch")], "the outage has no calculation");
    assert_eq!(steps_that_print("has the key-value hash"), [step("content"); 3], "no keys are read");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_plans_that_would_break_patroni_or_kubernetes_need_an_acceptance() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    let failures = async |kind: &str, mut params: Value| {
        params["cluster"] = json!(cluster.id);
        let plan = cluster.plan(kind, params).await;
        let failed = plan["checks"].items().filter(|check| check["verdict"] == "fail");
        Vec::from_iter(failed.map(|check| text(&check["name"]))).join(" ")
    };
    let mut restore = json!({"cluster": cluster.id, "snapshot": snapshot, "bump": {"by": "not"}});
    assert_eq!(failures("restore_in_place", restore.clone()).await, "");

    let keys =
        "for key in config initialize leader; do etcdctl put /service/pg/$key {}; done; etcdctl put compact_rev_key 1";
    cluster.exec(0, keys).await;
    assert_eq!(failures("restore_in_place", restore.clone()).await, "bump patroni_outage");
    assert_eq!(failures("uninstall_cluster", json!({})).await, "patroni_outage");
    assert_eq!(failures("rolling_restart", json!({})).await, "");
    let no_gateway = json!({"settings": {"flags": {"enable-grpc-gateway": "false"}}});
    assert_eq!(failures("edit_settings", no_gateway).await, "grpc_gateway");

    cluster.exec(0, r#"etcdctl put /service/pg/config '{"pause": true}'"#).await;
    assert_eq!(failures("restore_in_place", restore.clone()).await, "bump");
    restore["accept"] = json!(["bump"]);
    cluster.run_and_proceed("restore_in_place", restore).await;
    assert_eq!(cluster.exec(0, "etcdctl get compact_rev_key").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restore_keeps_the_pause_of_patroni_and_no_earlier_leader() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let state = |config: &str, leader: &str| {
        format!("etcdctl put /service/pg/config '{config}'; etcdctl put /service/pg/leader {leader}")
    };
    cluster.exec(0, &format!("etcdctl put /service/pg/initialize 1; {}", state(r#"{"ttl":40}"#, "db1"))).await;
    let snapshot = cluster.take_verified_snapshot_id().await;
    cluster.exec(0, &state(r#"{"pause":true}"#, "db2")).await;

    cluster.run_and_proceed("restore_in_place", json!({"cluster": cluster.id, "snapshot": snapshot})).await;
    let config = cluster.exec(0, "etcdctl get --print-value-only /service/pg/config").await;
    assert_eq!(serde_json::from_str::<Value>(&config).unwrap(), json!({"ttl": 40, "pause": true}));
    assert_eq!(cluster.exec(0, "etcdctl get /service/pg/leader").await, "");
}
