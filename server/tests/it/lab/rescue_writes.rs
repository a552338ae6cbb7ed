//! A quorum recovery keeps the writes that the survivor's WAL holds, or says that it has not.

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use futures::future::join_all;
use quorate_etcd::etcd_client::Client;
use quorate_etcd::{MemberClient, MemberEndpoint};
use quorate_testkit::app::text;
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;
use tokio::process::Command;

impl LabCluster {
    async fn of_version(version: &str, members: usize) -> Self {
        let env = LabEnv::new(members).await;
        let params = env.install_params_with(&json!({"version": version}));
        Self::install(env, members, params).await
    }

    fn recovery_from(&self, survivor: usize) -> Value {
        let lost = self.env.host_ids.iter().filter(|id| **id != self.env.host_ids[survivor]);
        json!({"cluster": self.id, "unfenced": Vec::from_iter(lost)})
    }

    async fn recover(&self, params: Value) {
        self.run_and_proceed("rescue_cluster", params).await;
    }

    async fn recover_by_runbook(&self, params: Value) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text(&self.env.app.plan("rescue_cluster", params).await["runbook"])).expect("written");

        // The confirmation reads from a terminal.
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo | script --quiet --return --command "bash $0" /dev/null"#]).arg(file.path());
        shell.env("SSH_OPTIONS", format!("-F {}/ssh_config", self.env.lab.dir().display())).kill_on_drop(true);
        let output = tokio::time::timeout(TIMEOUT, shell.output()).await.expect("timeout").expect("sh runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout).trim());
    }

    /// The keys under `w/` in the output of a command.
    async fn keys_in(&self, host: usize, command: &str) -> BTreeSet<String> {
        let output = self.exec(host, &format!("{command} | grep -aoE 'w/[0-9]+/[0-9]+/'")).await;
        output.lines().map(str::to_owned).collect()
    }
}

async fn assert_acknowledged_writes_survive(version: &str, recover: impl AsyncFn(&LabCluster, Value)) {
    let cluster = LabCluster::of_version(version, 3).await;
    let (lab, leader) = (&cluster.env.lab, cluster.leader_index().await);
    let (survivor, down) = ((leader + 1) % 3, (leader + 2) % 3);
    // Now every acknowledged write is in the survivor's WAL.
    lab.kill(cluster.host(down)).await;

    let endpoint = MemberEndpoint::direct(format!("http://{}:2379", cluster.host(leader).address));
    let (client, acknowledged) = (MemberClient::connect(&endpoint).expect("a client"), Mutex::new(BTreeSet::new()));
    let write = async |writer: usize| {
        for n in 0.. {
            let key = format!("w/{writer}/{n}/");
            let put = async |mut etcd: Client| Ok(etcd.put(key.clone(), "v", None).await?);
            if client.call(Duration::from_secs(10), &put).await.is_err() {
                break;
            }
            acknowledged.lock().expect("a lock").insert(key);
        }
    };
    let cut_power = async {
        until(TIMEOUT, "the writers are busy", async || acknowledged.lock().expect("a lock").len() > 1000).await;
        lab.kill(cluster.host(survivor)).await;
        lab.kill(cluster.host(leader)).await;
    };
    tokio::join!(join_all((0..64).map(write)), cut_power);

    lab.start(cluster.host(survivor)).await;
    let held = cluster.keys_in(survivor, "cat /var/lib/etcd/member/wal/*.wal").await;
    recover(&cluster, cluster.recovery_from(survivor)).await;

    let recovered = cluster.keys_in(survivor, "etcdctl get w/ --prefix --keys-only").await;
    let acknowledged = acknowledged.into_inner().expect("a lock");
    assert_eq!(Vec::from_iter(acknowledged.union(&held).filter(|key| !recovered.contains(*key))), [""; 0]);
    // The temporary etcd publishes its URL in the WAL and the database that it opens.
    assert_eq!(cluster.exec(survivor, "grep -rl unix://throwaway /var/lib/etcd/aside-*/member; [ $? = 1 ]").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_keeps_every_acknowledged_write_on_3_5() {
    assert_acknowledged_writes_survive("3.5.16", LabCluster::recover).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_keeps_every_acknowledged_write_on_3_6() {
    assert_acknowledged_writes_survive("3.6.18", LabCluster::recover).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_keeps_every_acknowledged_write_on_3_7() {
    assert_acknowledged_writes_survive("3.7.5", LabCluster::recover).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_runbook_keeps_every_acknowledged_write() {
    assert_acknowledged_writes_survive("3.6.18", LabCluster::recover_by_runbook).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_that_cannot_replay_the_whole_wal_says_so_before_it_opens() {
    let (cluster, params) = LabCluster::without_quorum().await;
    let fail_with_tail = r#"case "$*" in *quorate-rescue-*notify*) [ -e tail-dropped ] || exit 1 ;; esac
        exec /usr/bin/systemd-run "$@""#;
    cluster.env.lab.fake_program(cluster.host(0), "systemd-run", fail_with_tail).await;

    let app = &cluster.env.app;
    let operation = app.run_until("waiting", "rescue_cluster", params).await;
    let reason = text(&app.get(&format!("/operations/{operation}")).await["summary"]["reason"]);
    assert!(reason.contains("Clients may have seen those writes succeed"), "{reason}");

    app.finish_with_action(&operation, "proceed").await;
    cluster.assert_quorum_recovered().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_keys_of_a_closed_cluster_are_read_only_and_gone_after_a_rollback() {
    let mut cluster = LabCluster::with_hosts(1, 1).await;
    cluster.exec(0, "etcdctl put restored 1").await;
    let params = json!({"cluster": cluster.id, "snapshot": cluster.take_verified_snapshot_id().await});
    cluster.exec(0, "etcdctl del restored; etcdctl put current 1").await;
    let wait_for_only = async |cluster: &LabCluster, shown: &str, hidden: &str| {
        let path = format!("/clusters/{}/keys", cluster.id);
        until(TIMEOUT, shown, async || {
            let (status, page) = cluster.env.app.request(reqwest::Method::GET, &path, None).await;
            let has = |key: &str| page.to_string().contains(&format!("\"{key}\""));
            status.is_success() && has(shown) && !has(hidden)
        })
        .await;
    };
    wait_for_only(&cluster, "current", "restored").await;

    let operation = cluster.env.app.run_until("waiting", "restore_in_place", params).await;
    wait_for_only(&cluster, "restored", "current").await;
    cluster.env.app.restart().await;
    wait_for_only(&cluster, "restored", "current").await;
    let page = cluster.env.app.get(&format!("/clusters/{}/keys", cluster.id)).await;
    assert!(text(&page["note"]).contains("closed to clients"), "{page}");

    let (status, problem) =
        cluster.env.app.try_post(&format!("/clusters/{}/leases", cluster.id), json!({"ttl": 60})).await;
    assert!(status == 409 && text(&problem["title"]).contains("read-only"), "{problem}");

    cluster.env.app.roll_back(&operation).await;
    wait_for_only(&cluster, "current", "restored").await;
}
