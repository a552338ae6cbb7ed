//! Restore drills on hosts: next to a member, on a bare host, and with failures midway. The member on the host must
//! keep
//! running, and the drill must leave nothing behind.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::lab::{LabHost, logins};
use quorate_testkit::until::{until, until_some};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// A fake `tar` that waits for a file, so that a drill blocks after its files were transferred.
const BLOCKING_TAR: &str = "while [ ! -e /var/tmp/go-on ]; do sleep 0.05; done\nexec /usr/bin/tar \"$@\"";
/// Lists all files and units that a drill can create on a host.
const LIST_DRILL_ARTIFACTS: &str = "ls -d /var/lib/quorate-host/drills /var/tmp/quorate-* /run/quorate-drill-* 2>/dev/null; \
                   systemctl list-units --all --plain --no-legend 'quorate-drill-*'; true";

/// A member on the first host, a bare second host, and a verified snapshot.
struct DrillFixture {
    cluster: LabCluster,
    snapshot: Value,
}

impl DrillFixture {
    async fn new() -> Self {
        // The console downloads etcd releases from the lab's mirror.
        let env = LabEnv::with_login(2, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
        let cluster = LabCluster::in_env(env, 1).await;
        let (app, lab) = (&cluster.env.app, &cluster.env.lab);
        lab.exec(&lab.hosts()[0], "for n in 1 2 3 4 5; do etcdctl put app/$n value-$n; done").await;
        let id = text(&app.post(&format!("/clusters/{}/snapshots", cluster.id), json!({})).await["id"]);
        let snapshot = until_some(TIMEOUT, "a snapshot that was gone through", async || {
            let current = app.get(&format!("/snapshots/{id}")).await;
            assert_eq!(current["problem"], "", "{current}");
            (current["state"] == "good" && !current["content"].is_null()).then_some(current)
        })
        .await;
        Self { cluster, snapshot }
    }

    fn host(&self, index: usize) -> &LabHost {
        &self.cluster.env.lab.hosts()[index]
    }

    async fn exec(&self, index: usize, script: &str) -> String {
        self.cluster.env.lab.exec(self.host(index), script).await
    }

    async fn request_drill(&self, index: usize) -> (StatusCode, Value) {
        let path = format!("/snapshots/{}/drills", text(&self.snapshot["id"]));
        let body = json!({"host": self.cluster.env.host_ids[index]});
        self.cluster.env.app.request(Method::POST, &path, Some(body)).await
    }

    async fn start_drill(&self, index: usize) -> String {
        let (status, drill) = self.request_drill(index).await;
        assert_eq!(status, StatusCode::ACCEPTED, "{drill}");
        assert_eq!((&drill["host_name"], &drill["ended_at"]), (&json!(self.host(index).name), &Value::Null));
        text(&drill["id"])
    }

    async fn drill(&self, id: &str) -> Value {
        self.cluster.env.app.get(&format!("/drills/{id}")).await
    }

    async fn wait_for_drill(&self, id: &str) -> Value {
        until_some(TIMEOUT, "the drill ends", async || {
            let current = self.drill(id).await;
            (!current["ended_at"].is_null()).then_some(current)
        })
        .await
    }

    /// Waits for the drill and asserts that it restored the snapshot's content.
    async fn assert_succeeds(&self, id: &str) {
        let drill = self.wait_for_drill(id).await;
        assert_eq!((&drill["problem"], &drill["left"]), (&json!(""), &json!(false)), "{drill}");
        assert_eq!(drill["content"], self.snapshot["content"]);
        assert!(text(&drill["recovered_millis"]).parse::<u64>().expect("a number") > 0, "{drill}");
    }

    /// Starts a drill that blocks midway on this host.
    async fn start_blocked_drill(&self, index: usize) -> String {
        self.cluster.env.lab.fake_program(self.host(index), "tar", BLOCKING_TAR).await;
        let id = self.start_drill(index).await;
        // The target directory of `tar` is created just before `tar` runs.
        let probe = format!("test -d /var/lib/quorate-host/drills/{id}/bin && echo there || true");
        until(TIMEOUT, "the drill rests in the middle", async || self.exec(index, &probe).await == "there\n").await;
        id
    }

    async fn assert_cleaned_up(&self, index: usize) {
        assert_eq!(self.exec(index, LIST_DRILL_ARTIFACTS).await, "", "on {}", self.host(index).name);
    }

    /// Returns the member's PID, restart count and unit state.
    async fn member_process(&self) -> String {
        self.exec(0, "systemctl show -p MainPID -p NRestarts -p ActiveState etcd").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drill_succeeds_next_to_a_member_and_on_a_bare_host_and_cleans_up() {
    let fixture = DrillFixture::new().await;
    let before = fixture.member_process().await;
    for index in [0, 1] {
        fixture.assert_succeeds(&fixture.start_drill(index).await).await;
        fixture.assert_cleaned_up(index).await;
    }
    assert_eq!(fixture.member_process().await, before, "it was not touched");

    // Check file permissions and resource limits while a drill is blocked.
    let id = fixture.start_blocked_drill(1).await;
    let scratch_dir = format!("/var/lib/quorate-host/drills/{id}");
    let modes = fixture
        .exec(1, &format!("stat -c '%U %a' {scratch_dir} {scratch_dir}/snapshot.db {scratch_dir}/etcd.tar.gz"))
        .await;
    assert_eq!(modes, "root 700\nroot 600\nroot 600\n");
    let unit = format!("quorate-drill-{id}.service");
    let limits = "-p PrivateNetwork -p NoNewPrivileges -p CPUWeight -p IOWeight -p Nice -p OOMScoreAdjust";
    let limits = fixture.exec(1, &format!("systemctl show {limits} {unit} | sort")).await;
    let expected = "CPUWeight=10\nIOWeight=10\nNice=19\nNoNewPrivileges=yes\nOOMScoreAdjust=1000\nPrivateNetwork=yes\n";
    assert_eq!(limits, expected);
    let path = format!("/hosts/{}", fixture.cluster.env.host_ids[1]);
    let (status, rejection) = fixture.cluster.env.app.request(Method::DELETE, &path, None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{rejection}");
    assert!(text(&rejection["title"]).contains("drill is running on"), "{rejection}");
    fixture.cluster.env.app.post(&format!("/drills/{id}/cancel"), json!({})).await;
    let drill = fixture.wait_for_drill(&id).await;
    assert_eq!((&drill["cancelled"], &drill["left"]), (&json!(true), &json!(false)), "{drill}");
    assert!(text(&drill["problem"]).starts_with("Cancelled by"), "{drill}");
    fixture.assert_cleaned_up(1).await;
    let health = fixture.cluster.env.app.get(&format!("/clusters/{}/backups", fixture.cluster.id)).await;
    assert_eq!(health["drill_problem"], "", "one that was cancelled says nothing");

    // A host with too little free space is reported on the `host` field.
    let mount_small_disk =
        "mkdir -p /var/lib/quorate-host/drills && mount -t tmpfs -o size=64m small /var/lib/quorate-host/drills";
    fixture.exec(1, mount_small_disk).await;
    let (status, rejection) = fixture.request_drill(1).await;
    assert_eq!(
        (status, &rejection["fields"][0]["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("host")),
        "{rejection}"
    );
    let reason = text(&rejection["fields"][0]["message"]);
    assert!(reason.contains("not enough free space") && reason.contains(&fixture.host(1).name), "{reason}");
    assert_eq!(fixture.member_process().await, before, "it was never touched");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_drill_is_cleaned_up_after_a_power_loss_or_console_crash() {
    let mut fixture = DrillFixture::new().await;
    let power_loss_drill = fixture.start_blocked_drill(1).await;
    fixture.cluster.env.lab.kill(&fixture.host(1).clone()).await;
    let drill = fixture.wait_for_drill(&power_loss_drill).await;
    let problem = text(&drill["problem"]);
    assert!(
        problem.contains(&format!(
            "The drill's files on {} will be removed when the host is reachable",
            fixture.host(1).name
        )),
        "{problem}"
    );
    assert_eq!(drill["left"], true);
    let health = fixture.cluster.env.app.get(&format!("/clusters/{}/backups", fixture.cluster.id)).await;
    assert_eq!(health["drill_problem"], problem, "it is an alarm");
    fixture.cluster.env.lab.start(&fixture.host(1).clone()).await;

    // The next drill on that host removes the leftovers first.
    fixture.exec(1, "touch /var/tmp/go-on").await;
    fixture.assert_succeeds(&fixture.start_drill(1).await).await;
    fixture.assert_cleaned_up(1).await;
    assert_eq!(fixture.drill(&power_loss_drill).await["left"], false);

    let interrupted = fixture.start_blocked_drill(0).await;
    let before = fixture.member_process().await;
    fixture.cluster.env.app.kill().await;
    assert!(fixture.exec(0, LIST_DRILL_ARTIFACTS).await.contains(&interrupted), "it goes on, bounded by itself");
    fixture.exec(0, "touch /var/tmp/go-on").await;
    fixture.cluster.env.app.launch().await;
    let drill = fixture.wait_for_drill(&interrupted).await;
    assert!(drill["cancelled"] == true && text(&drill["problem"]).contains("the drill was restarted"), "{drill}");
    until(TIMEOUT, "the console that follows has removed it", async || {
        fixture.drill(&interrupted).await["left"] == false
    })
    .await;
    let restarted = text(&fixture.cluster.env.app.get("/drills").await[0]["id"]);
    assert_ne!(restarted, interrupted);
    fixture.assert_succeeds(&restarted).await;
    fixture.assert_cleaned_up(0).await;
    assert_eq!(fixture.member_process().await, before);
}
