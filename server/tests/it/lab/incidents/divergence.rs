//! Members whose data differs without an alarm, and busy clusters whose data does not.

use super::*;
use crate::lab::writer::client;
use quorate_testkit::etcd::{ETCD_3_6, ETCD_3_7};

const DATABASE: &str = "/var/lib/etcd/member/snap/db";

impl LabCluster {
    /// Makes a member skip 20 writes, by advancing the applied index in its database.
    async fn skip_writes_on(&self, index: usize) {
        let (lab, host, other) = (&self.env.lab, self.host(index), (index + 1) % 3);
        self.exec(index, "systemctl stop etcd").await;
        self.exec(other, "for i in $(seq 20); do /root/client/etcdctl put /skipped/$i kept; done").await;
        let applied = client(self.host(other)).status(TIMEOUT).await.expect("a status").status.raft_applied.0;

        let (mut database, key) = (lab.try_exec(host, &format!("cat {DATABASE}")).await.stdout, b"consistent_index");
        for end in key.len()..database.len() {
            if database[..end].ends_with(key) {
                database[end..end + 8].copy_from_slice(&applied.to_be_bytes());
            }
        }
        assert!(
            lab.exec_with_input(host, &format!("cat >{DATABASE}; systemctl start etcd"), &database)
                .await
                .status
                .success()
        );
        self.wait_healthy(3).await;
    }

    async fn assert_repaired(&self, writer: &BackgroundWriter) {
        self.assert_has_all_writes(writer).await;
        for index in 0..3 {
            assert_eq!(self.env.etcdctl(index, "get --prefix --print-value-only /skipped/").await.lines().count(), 20);
        }
        assert_eq!(self.diagnose().await, [] as [Value; 0]);
    }

    fn start_load(&self, index: usize, seconds: &str) -> tokio::process::Child {
        let put = std::path::Path::new(env!("CARGO_BIN_EXE_quorate")).with_file_name("put");
        let url = format!("http://{}:2379", self.host(index).address);
        tokio::process::Command::new(put)
            .args([&url, "1000", seconds, "1"])
            .kill_on_drop(true)
            .spawn()
            .expect("the load")
    }

    async fn consistency_verdict(&self) -> String {
        let (_, report) = self.env.app.try_post(&format!("/clusters/{}/consistency-check", self.id), json!({})).await;
        assert!(report["verdict"] != "diverged" && report["verdict"] != "no_majority", "{report:#}");
        report["verdict"].as_str().unwrap_or_default().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_silent_divergence_is_found_from_the_polls_and_repaired() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let writer = cluster.start_writer();
    cluster.skip_writes_on(1).await;

    let finding = cluster.wait_for_finding(|finding| finding["code"] == "data_divergence").await;
    assert!(
        finding["severity"] == "critical"
            && text(&finding["evidence"]).starts_with(&format!("The data of {}", cluster.node(1))),
        "{finding}"
    );
    cluster.assert_support_bundle_replays(&finding).await;
    cluster.run_fix(&finding).await;
    cluster.assert_repaired(&writer).await;
}

/// Returns a cluster whose leader lacks writes and can send only a snapshot, and whose third member has no data.
async fn cluster_with_a_bad_leader() -> (LabCluster, BackgroundWriter) {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let writer = cluster.start_writer();
    cluster.run_script(0, "echo 'snapshot-count: 100' >>$conf").await;
    cluster.skip_writes_on(0).await;
    cluster.run("move_leader", json!({"cluster": cluster.id, "member": cluster.node_view(0).await["id"]})).await;

    while client(cluster.host(0)).status(TIMEOUT).await.expect("a status").status.raft_applied.0 < 5500 {
        assert!(cluster.start_load(0, "3").wait().await.expect("the load").success());
    }
    cluster.run_script(2, "systemctl stop etcd; rm -r $data/member").await;
    (cluster, writer)
}

async fn choose_the_second_member_as_source(cluster: &LabCluster, writer: &BackgroundWriter) {
    cluster.allow_fixes_after_a_stop().await;
    cluster.wait_for_finding(|finding| finding["fix"] == "repair_corruption" && finding["fix_params"].is_null()).await;
    assert_check(
        &cluster.plan("repair_corruption", cluster.params()).await,
        "consistency",
        "fail",
        "revisions missing",
    );
    cluster.run("repair_corruption", json!({"cluster": cluster.id, "source": cluster.node_view(1).await["id"]})).await;
    cluster.assert_repaired(writer).await;

    let snapshots = cluster.env.app.get("/snapshots").await;
    assert_eq!(snapshots[0]["member"], cluster.node(1), "the latest snapshot has the chosen data");
    assert_eq!(snapshots.find_by("member", &cluster.node(0))["state"], "good");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_replacement_does_not_copy_from_members_that_disagree() {
    let (cluster, writer) = cluster_with_a_bad_leader().await;
    let params = cluster.replace_member_params(&text(&cluster.node_view(2).await["id"]), 2);
    assert_check(&cluster.plan("replace_member", params).await, "consistency", "fail", "revisions missing");
    choose_the_second_member_as_source(&cluster, &writer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_majority_that_lacks_revisions_is_not_trusted() {
    let (cluster, writer) = cluster_with_a_bad_leader().await;
    cluster.env.etcdctl(0, &format!("member remove {}", text(&cluster.node_view(2).await["id"]))).await;
    cluster
        .env
        .etcdctl(0, &format!("member add {} --peer-urls=http://{}:2380", cluster.node(2), cluster.host(2).address))
        .await;
    cluster.run_script(2, "sed -i '/^initial-cluster-state/d' $conf; echo 'initial-cluster-state: existing' >>$conf; systemctl start etcd").await;
    cluster.wait_healthy(3).await;
    choose_the_second_member_as_source(&cluster, &writer).await;
}

/// Compares hashes throughout, although the console itself would do so only on a suspicion.
async fn assert_no_false_divergence(version: &str, upgrade: Option<&str>) {
    let cluster = LabCluster::adopted(&format!("yaml+fast+v{version}"), 4, 3).await;
    let leader = cluster.leader_index().await;
    let (_load, slow) = (cluster.start_load(leader, "900"), cluster.host((leader + 1) % 3));
    cluster.env.lab.inject(slow, "slow", &["20"]).await;

    let mut conclusive = 0;
    let compare = async {
        loop {
            conclusive += usize::from(cluster.consistency_verdict().await == "consistent");
            let findings = cluster.warning_and_critical_findings().await;
            assert!(findings.iter().all(|finding| finding["code"] != "data_divergence"), "{findings:#?}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let compact = async {
        loop {
            tokio::time::sleep(Duration::from_secs(7)).await;
            let client = client(cluster.host(leader));
            if let Ok(reply) = client.status(Duration::from_secs(2)).await {
                let _ = client.compact(reply.status.revision, Duration::from_secs(5)).await;
            }
        }
    };
    let change = async {
        tokio::time::sleep(Duration::from_secs(30)).await;
        cluster.run("add_member", cluster.add_member_params(3)).await;
        if let Some(version) = upgrade {
            cluster.run("upgrade_cluster", cluster.upgrade_params(version)).await;
        }
    };
    tokio::select! { () = change => {}, () = compare => {}, () = compact => {} }

    let revision = client(cluster.host(leader)).status(TIMEOUT).await.expect("a status").status.revision;
    eprintln!("etcd {version}: {conclusive} conclusive comparisons in {revision} revisions");
    assert!(conclusive >= 5, "only {conclusive} comparisons were conclusive");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_load_compaction_a_slow_follower_a_learner_and_upgrades_are_no_divergence() {
    for (version, upgrade) in [(ETCD_3_5, Some(ETCD_3_6)), (ETCD_3_6, Some(ETCD_3_7)), (ETCD_3_7, None)] {
        Box::pin(assert_no_false_divergence(version, upgrade)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_loses_its_data_after_the_comparison_leaves_the_majority() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let writer = cluster.start_writer();
    cluster.skip_writes_on(0).await;
    if cluster.leader_index().await != 0 {
        cluster.run("move_leader", json!({"cluster": cluster.id, "member": cluster.node_view(0).await["id"]})).await;
    }
    cluster.wait_for_finding(|finding| finding["code"] == "data_divergence" && !finding["fix_params"].is_null()).await;

    cluster.run_script(2, "systemctl stop etcd; rm -r $data/member").await;
    choose_the_second_member_as_source(&cluster, &writer).await;
}
