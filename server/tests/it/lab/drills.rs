//! Restore drills on hosts: next to a member, on a bare host, and with failures midway. The member on the host must
//! keep running, and the drill must leave nothing behind.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::ReplyExt;
use quorate_testkit::lab::logins;
use quorate_testkit::until::until;
use reqwest::StatusCode;
use serde_json::{Value, json};

/// A fake `gzip` that waits for a file, so that a drill blocks after its files were transferred. A slow transfer
/// uses gzip too, and must not block.
const BLOCKING_GZIP: &str = r#"while [ "$2" = etcd.tar.gz ] && [ ! -e /var/tmp/go-on ]; do sleep 0.05; done
exec /usr/bin/gzip "$@""#;
/// A script that lists all files and units that a drill can create on a host.
const LIST_DRILL_ARTIFACTS: &str = "ls -d /var/lib/quorate-host/drills /var/tmp/quorate-* /run/quorate-drill-* 2>/dev/null; \
                   systemctl list-units --all --plain --no-legend 'quorate-drill-*'; true";

impl LabCluster {
    /// Returns a cluster with one member on the first host and no etcd on the second host, and a verified snapshot.
    async fn with_snapshot() -> (Self, Value) {
        // The console downloads etcd releases from the lab's mirror.
        let env = LabEnv::with_login(2, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
        let params = env.install_params("demo");
        let cluster = Self::install(env, 1, params).await;
        cluster.exec(0, "for n in 1 2 3 4 5; do etcdctl put app/$n value-$n; done").await;
        let snapshot = cluster.take_snapshot().await;
        (cluster, snapshot)
    }

    async fn request_drill(&self, snapshot: &Value, index: usize) -> (StatusCode, Value) {
        let path = format!("/snapshots/{}/drills", text(&snapshot["id"]));
        let body = json!({"host": self.env.host_ids[index]});
        self.env.app.try_post(&path, body).await
    }

    async fn start_drill(&self, snapshot: &Value, index: usize) -> String {
        let drill = self.request_drill(snapshot, index).await.assert_status(StatusCode::ACCEPTED);
        assert_eq!((&drill["host_name"], &drill["ended_at"]), (&json!(self.host(index).name), &Value::Null));
        text(&drill["id"])
    }

    async fn wait_for_drill(&self, id: &str) -> Value {
        self.env.app.wait_for(&format!("/drills/{id}"), |drill| !drill["ended_at"].is_null()).await
    }

    /// Waits for the drill and asserts that it restored the snapshot's content.
    async fn assert_drill_succeeds(&self, snapshot: &Value, id: &str) {
        let drill = self.wait_for_drill(id).await;
        assert_eq!((&drill["problem"], &drill["left"]), (&json!(""), &json!(false)), "{drill}");
        assert_eq!(drill["content"], snapshot["content"]);
        assert!(text(&drill["recovered_millis"]).parse::<u64>().expect("number") > 0, "{drill}");
    }

    /// Starts a drill that blocks midway on this host.
    async fn start_blocked_drill(&self, snapshot: &Value, index: usize) -> String {
        self.env.lab.fake_program(self.host(index), "gzip", BLOCKING_GZIP).await;
        let id = self.start_drill(snapshot, index).await;
        // The directory for the programs is created just before they are unpacked.
        let probe = format!("test -d /var/lib/quorate-host/drills/{id}/bin && echo there || true");
        until(TIMEOUT, "the drill blocks in gzip", async || {
            let drill = self.env.app.get(&format!("/drills/{id}")).await;
            assert!(drill["ended_at"].is_null(), "{drill}");
            self.exec(index, &probe).await == "there\n"
        })
        .await;
        id
    }

    async fn assert_no_drill_artifacts(&self, index: usize) {
        // The inspection after an install runs a trial start, which has a scratch directory of its own.
        let listing = self.exec(index, LIST_DRILL_ARTIFACTS).await;
        let artifact = listing.lines().find(|line| !line.contains("quorate-trial"));
        assert_eq!(artifact, None, "on {}", self.host(index).name);
    }

    /// Returns the member's PID, restart count and unit state.
    async fn member_process_state(&self) -> String {
        self.exec(0, "systemctl show -p MainPID -p NRestarts -p ActiveState etcd").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_succeeds_next_to_a_member_and_on_a_bare_host_and_cleans_up() {
    let (cluster, snapshot) = LabCluster::with_snapshot().await;
    let before = cluster.member_process_state().await;
    for index in [0, 1] {
        cluster.assert_drill_succeeds(&snapshot, &cluster.start_drill(&snapshot, index).await).await;
        cluster.assert_no_drill_artifacts(index).await;
    }
    assert_eq!(cluster.member_process_state().await, before);

    // Check file permissions and resource limits while a drill is blocked.
    let id = cluster.start_blocked_drill(&snapshot, 1).await;
    let scratch_dir = format!("/var/lib/quorate-host/drills/{id}");
    let script = format!("stat -c '%U %a' {scratch_dir} {scratch_dir}/snapshot.db {scratch_dir}/etcd.tar.gz");
    let modes = cluster.exec(1, &script).await;
    assert_eq!(modes, "root 700\nroot 600\nroot 600\n");
    let unit = format!("quorate-drill-{id}.service");
    let limits = "-p PrivateNetwork -p NoNewPrivileges -p CPUWeight -p IOWeight -p Nice -p OOMScoreAdjust";
    let limits = cluster.exec(1, &format!("systemctl show {limits} {unit} | sort")).await;
    let expected = "CPUWeight=10\nIOWeight=10\nNice=19\nNoNewPrivileges=yes\nOOMScoreAdjust=1000\nPrivateNetwork=yes\n";
    assert_eq!(limits, expected);
    let path = format!("/hosts/{}", cluster.env.host_ids[1]);
    let rejection = cluster.env.app.try_delete(&path).await.assert_status(StatusCode::CONFLICT);
    assert!(text(&rejection["title"]).contains("drill is running on"), "{rejection}");
    cluster.env.app.post(&format!("/drills/{id}/cancel"), json!({})).await;
    let drill = cluster.wait_for_drill(&id).await;
    assert_eq!((&drill["cancelled"], &drill["left"]), (&json!(true), &json!(false)), "{drill}");
    assert!(text(&drill["problem"]).starts_with("Cancelled by"), "{drill}");
    cluster.assert_no_drill_artifacts(1).await;
    let health = cluster.get("/backups").await;
    assert_eq!(health["drill_problem"], "", "a cancelled drill is not a problem");

    // A host with too little free space is reported on the `host` field.
    let mount_small_disk =
        "mkdir -p /var/lib/quorate-host/drills && mount -t tmpfs -o size=64m small /var/lib/quorate-host/drills";
    cluster.exec(1, mount_small_disk).await;
    let rejection = cluster.request_drill(&snapshot, 1).await.assert_invalid("host");
    let reason = text(&rejection["fields"][0]["message"]);
    assert!(reason.contains("not enough free space") && reason.contains(&cluster.host(1).name), "{reason}");
    assert_eq!(cluster.member_process_state().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_drill_is_cleaned_up_after_a_power_loss_or_console_crash() {
    let (mut cluster, snapshot) = LabCluster::with_snapshot().await;
    let power_loss_drill = cluster.start_blocked_drill(&snapshot, 1).await;
    cluster.env.lab.kill(cluster.host(1)).await;
    let drill = cluster.wait_for_drill(&power_loss_drill).await;
    let problem = text(&drill["problem"]);
    let expected = format!("The drill's files on {} will be removed when the host is reachable", cluster.host(1).name);
    assert!(problem.contains(&expected), "{problem}");
    assert_eq!(drill["left"], true);
    let health = cluster.get("/backups").await;
    assert_eq!(health["drill_problem"], problem, "the failure is reported");
    cluster.env.lab.start(cluster.host(1)).await;

    // The next drill on that host removes the leftovers first.
    cluster.exec(1, "touch /var/tmp/go-on").await;
    cluster.assert_drill_succeeds(&snapshot, &cluster.start_drill(&snapshot, 1).await).await;
    cluster.assert_no_drill_artifacts(1).await;
    assert_eq!(cluster.env.app.get(&format!("/drills/{power_loss_drill}")).await["left"], false);

    let interrupted = cluster.start_blocked_drill(&snapshot, 0).await;
    let before = cluster.member_process_state().await;
    cluster.env.app.kill().await;
    assert!(cluster.exec(0, LIST_DRILL_ARTIFACTS).await.contains(&interrupted), "the drill outlives the console");
    cluster.exec(0, "touch /var/tmp/go-on").await;
    cluster.env.app.launch().await;
    let drill = cluster.wait_for_drill(&interrupted).await;
    assert!(drill["cancelled"] == true && text(&drill["problem"]).contains("the drill was restarted"), "{drill}");
    cluster.env.app.wait_for(&format!("/drills/{interrupted}"), |drill| drill["left"] == false).await;
    let restarted = text(&cluster.env.app.get("/drills").await[0]["id"]);
    assert_ne!(restarted, interrupted);
    cluster.assert_drill_succeeds(&snapshot, &restarted).await;
    cluster.assert_no_drill_artifacts(0).await;
    assert_eq!(cluster.member_process_state().await, before);
}
