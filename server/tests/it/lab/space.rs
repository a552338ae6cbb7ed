//! Compaction, defragmentation, and the NOSPACE and CORRUPT alarms, on adopted clusters with a 16 MiB quota.

use super::{PATIENCE, alerts::finding, cluster::Cluster, crash::sigkill_in_every_step};
use quorate_testkit::{
    app::text,
    etcd::{ETCD_3_5, ETCD_3_6, ETCD_3_7},
    until::{until, until_some},
};
use serde_json::{Value, json};
use tokio::process::Command;

const QUOTA: u64 = 16 << 20;
const ORIGINAL: &str = "balance=1000-original";
const ALTERED: &str = "balance=9000-tampered";
/// The index of the host whose database is altered.
const VICTIM: usize = 1;

/// Sets the quota and etcd's periodic corruption check, which has a new name from 3.6 on.
const CONFIGURE: &str = r#"set -e
check=corrupt-check-time
! /root/client/etcdctl.bin version | grep -q 'version: 3\.[45]\.' || check=experimental-$check
yaml=$(systemctl cat etcd | sed -n 's/.*--config-file //p')
if [ -n "$yaml" ]; then
  printf 'quota-backend-bytes: 16777216\n%s: 1000000000\n' $check >>$yaml
else
  mkdir -p /etc/systemd/system/etcd.service.d
  printf '[Service]\nEnvironment=ETCD_QUOTA_BACKEND_BYTES=16777216 ETCD_%s=1s\n' $(echo $check | tr a-z- A-Z_) \
    >/etc/systemd/system/etcd.service.d/test.conf
  systemctl daemon-reload
fi
systemctl restart etcd"#;

impl Cluster {
    async fn with_small_quota(layout: &str, live_megabytes: usize) -> Self {
        let cluster = Self::adopted(layout, 3, 3).await;
        cluster.site.etcdctl(0, &format!("put account {ORIGINAL}")).await;
        cluster.write_megabytes("live/$i", live_megabytes).await;
        for host in cluster.site.lab.hosts() {
            cluster.site.lab.exec(host, CONFIGURE).await;
        }
        cluster.site.etcdctl(0, "--command-timeout=30s get account").await;
        cluster.healthy(3).await;
        cluster
    }

    fn alone(&self) -> Value {
        json!({"cluster": self.id})
    }

    /// Writes values of 1 MB until `count` are written or etcd refuses. `key` can use `$i`.
    async fn write_megabytes(&self, key: &str, count: usize) {
        let put = format!("head -c 1000000 /dev/zero | tr '\\0' x | /root/client/etcdctl put {key}");
        self.on_first(&format!("for i in $(seq {count}); do {put} || break; done")).await;
    }

    async fn fill_to_alarm(&self) {
        self.write_megabytes("history", 60).await;
        self.expect_alarm("NOSPACE").await;
    }

    async fn expect_alarm(&self, name: &str) {
        until(PATIENCE, "etcd raises the alarm", async || self.site.etcdctl(0, "alarm list").await.contains(name))
            .await;
    }

    /// Runs the operation that the finding links to.
    async fn fix(&self, code: &str) {
        let found = until_some(PATIENCE, "the finding appears", async || finding(self, code).await).await;
        self.run(&text(&found["fix"]), self.alone()).await;
    }

    async fn etcd_status(&self, host: usize) -> Value {
        let json = self.site.etcdctl(host, "endpoint status -w json").await;
        serde_json::from_str::<Value>(&json).expect("JSON")[0]["Status"].clone()
    }

    async fn assert_writable_and_intact(&self, largest_database: u64) {
        assert_eq!(self.site.etcdctl(0, "alarm list").await.trim(), "");
        for host in 0..3 {
            let value = self.site.etcdctl(host, "get account --consistency=s --print-value-only").await;
            assert_eq!(value.trim(), ORIGINAL, "on host {host}");
            let status = self.etcd_status(host).await;
            assert!(status["dbSize"].as_u64().expect("a size") < largest_database, "{status}");
        }
        self.site.etcdctl(VICTIM, "put after yes").await;
    }

    async fn consistency(&self) -> Value {
        self.site.app.post(&format!("/clusters/{}/consistency-check", self.id), json!({})).await
    }

    /// Changes a value in the victim's database file, and returns its data directory.
    async fn alter_database(&self) -> String {
        // etcd 3.4 cannot run its own check at the compact revision.
        self.site.etcdctl(0, "put later yes").await;
        let script = format!(
            "set -e; db=$(ls -l /proc/$(pgrep -x etcd)/fd | grep -o '/.*/member/snap/db$' | head -n 1)
             systemctl stop etcd; grep -qa {ORIGINAL} $db; LC_ALL=C sed -i s/{ORIGINAL}/{ALTERED}/g $db
             systemctl start etcd; echo ${{db%/member/snap/db}}"
        );
        let data_dir = self.site.lab.exec(&self.site.lab.hosts()[VICTIM], &script).await;
        self.expect_alarm("CORRUPT").await;
        data_dir.trim().to_owned()
    }

    async fn run_runbook(&self, kind: &str) {
        let script = text(&self.plan(kind, self.alone()).await["runbook"]);
        let options = format!("-F {}/ssh_config", self.site.lab.dir().display());
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).env("SSH_OPTIONS", options).kill_on_drop(true);
        let output = tokio::time::timeout(PATIENCE, bash.output()).await.expect("ends in time").expect("bash runs");
        assert!(output.status.success(), "{kind}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

async fn maintain(layout: &str) {
    let cluster = Cluster::with_small_quota(layout, 0).await;
    let site = &cluster.site;

    cluster.write_megabytes("history", 6).await;
    cluster.run("compact", json!({"cluster": cluster.id, "keep_revisions": 0})).await;
    let old = cluster.on_first("/root/client/etcdctl get account --rev=2 2>&1 || true").await;
    assert!(old.contains("has been compacted"), "{old}");
    cluster.run("defragment", cluster.alone()).await;
    cluster.assert_writable_and_intact(3 << 20).await;

    cluster.fill_to_alarm().await;
    cluster.fix("no_space").await;
    cluster.assert_writable_and_intact(3 << 20).await;

    // An idle cluster at its compact revision, where the restarted victim has no cached hash.
    let revision = cluster.etcd_status(0).await["header"]["revision"].to_string();
    site.etcdctl(0, &format!("compact --physical {revision}")).await;
    site.lab.exec(&site.lab.hosts()[2], "systemctl restart etcd").await;
    let report = cluster.consistency().await;
    assert_eq!(report["verdict"], "consistent", "{report}");

    let data_dir = cluster.alter_database().await;
    let report = cluster.consistency().await;
    let differing: Vec<&Value> =
        report["members"].as_array().expect("members").iter().filter(|m| m["differs"] == true).collect();
    assert_eq!((text(&report["verdict"]).as_str(), differing.len()), ("diverged", 1), "{report}");
    assert_eq!(differing[0]["name"], site.lab.hosts()[VICTIM].name.replace("lab", "node"));
    // The corrupt member leads, so it would be the source of the rebuild.
    let leads = |status: Value| status["leader"] == status["header"]["member_id"];
    for host in [0, 2] {
        if leads(cluster.etcd_status(host).await) {
            site.etcdctl(host, &format!("move-leader {}", text(&differing[0]["id"]))).await;
        }
    }
    cluster.fix("corrupt").await;
    cluster.assert_writable_and_intact(3 << 20).await;
    site.lab.exec(&site.lab.hosts()[VICTIM], &format!("grep -qa {ALTERED} {data_dir}/aside-*/member/snap/db")).await;
    site.lab.exec(&site.lab.hosts()[VICTIM], "systemctl is-enabled etcd").await;
    cluster.healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_tls_and_authentication_recovers_from_both_alarms() {
    maintain("env-tls+fast+login").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_maintenance_on_3_4() {
    maintain("flags+login+v3.4.23").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_maintenance_on_3_5() {
    maintain(&format!("env-root+login+wal-dir+v{ETCD_3_5}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_maintenance_on_3_6() {
    maintain(&format!("yaml-tls+login+data-mount+v{ETCD_3_6}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_maintenance_on_3_7() {
    maintain(&format!("env-tls+fast+login+no-loopback+v{ETCD_3_7}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_maintenance_on_the_other_layouts() {
    for layout in ["debian", "rpm", "yaml+data-link", "host-names", "any-address"] {
        println!("layout {layout}");
        maintain(layout).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_live_data_above_the_quota_keeps_the_alarm_until_the_quota_is_raised() {
    let cluster = Cluster::with_small_quota("yaml", 20).await;
    let app = &cluster.site.app;
    cluster.fill_to_alarm().await;
    let operation = app.start_operation("reclaim_space", cluster.alone()).await;
    let paused = app.rest(&operation, PATIENCE).await;
    let reason = paused["summary"]["reason"].to_string();
    assert!(reason.contains("the live data") && reason.contains("raise the quota"), "{}", paused["summary"]);
    assert!(cluster.site.etcdctl(0, "alarm list").await.contains("NOSPACE"));

    app.post(&format!("/operations/{operation}/hand-over"), json!({})).await;
    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"quota": 4 * QUOTA}})).await;
    cluster.run("reclaim_space", cluster.alone()).await;
    cluster.assert_writable_and_intact(4 * QUOTA).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_both_alarms_end_although_the_console_is_killed_in_every_step() {
    let mut cluster = Cluster::with_small_quota("yaml", 0).await;
    cluster.fill_to_alarm().await;
    let operation = cluster.site.app.start_operation("reclaim_space", cluster.alone()).await;
    sigkill_in_every_step(&mut cluster.site, &operation).await;
    cluster.assert_writable_and_intact(3 << 20).await;
    cluster.alter_database().await;
    let operation = cluster.site.app.start_operation("repair_corruption", cluster.alone()).await;
    sigkill_in_every_step(&mut cluster.site, &operation).await;
    cluster.assert_writable_and_intact(3 << 20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_the_runbooks_end_both_alarms() {
    let cluster = Cluster::with_small_quota("yaml", 0).await;
    cluster.fill_to_alarm().await;
    cluster.run_runbook("reclaim_space").await;
    cluster.assert_writable_and_intact(3 << 20).await;
    cluster.alter_database().await;
    cluster.run_runbook("repair_corruption").await;
    cluster.assert_writable_and_intact(3 << 20).await;
}
