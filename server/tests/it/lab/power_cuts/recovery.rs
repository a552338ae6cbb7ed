//! A quorum recovery does not sync its intermediate files, so none of them may reach clients after a power cut.

use crate::lab::cluster::LabCluster;
use crate::lab::{LabEnv, TIMEOUT};
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// The programs that pause once, each with the pattern of its arguments and the number of unsynced databases: after the
/// temporary etcd, after etcdutl, and before the swap.
const PAUSES: [(&str, &str, usize); 3] =
    [("systemctl", "*Result?quorate-rescue-*", 1), ("chown", "*/.restore-*.part*", 1), ("mv", "*/aside-*", 0)];

/// Damages each intermediate database in a way that etcd cannot notice, saves it, and prints its name.
const TEAR_SCRIPT: &str = r#"cd /var/lib/etcd
    for db in .rescue-*/data/member/snap/db .restore-*.part/member/snap/db .restore-*.db; do
        if grep -qs original "$db"; then LC_ALL=C sed -i s/original/tampered/g "$db" && sync -f . && echo "$db"; fi
    done"#;

/// Writes a key, and returns the parameters of a recovery from the first of `survivors` hosts.
async fn prepare_recovery(cluster: &LabCluster, survivors: usize) -> Value {
    cluster.exec(0, "etcdctl --command-timeout=30s put kept original").await;
    let (source, lost) = (&cluster.env.host_ids[0], &cluster.env.host_ids[survivors..]);
    json!({"cluster": cluster.id, "way": {"from": "survivor", "host": source}, "unfenced": lost})
}

async fn assert_original_value(cluster: &LabCluster, host: usize) {
    assert_eq!(cluster.exec(host, "etcdctl get kept --print-value-only").await, "original\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_uses_no_torn_file_after_power_cuts_between_the_temporary_etcd_and_the_swap() {
    let env = LabEnv::with_volatile_disks(2).await;
    let (hosts, install) = (env.lab.hosts().to_vec(), env.install_params("demo"));
    let mut cluster = LabCluster::install(env, 2, install).await;
    let params = prepare_recovery(&cluster, 1).await;
    let checksums = |member: &str| format!("cd /var/lib/etcd/{member} && find . -type f -exec cksum {{}} + | sort");
    cluster.exec(0, "systemctl stop etcd").await;
    cluster.env.lab.kill(&hosts[1]).await;
    let own_files = cluster.exec(0, &checksums("member")).await;

    // Only a work copy on the disk can outlast a power cut.
    let no_tmpfs = r#"case "$*" in */.rescue-*) exit 1 ;; esac; exec /usr/bin/mount "$@""#;
    cluster.env.lab.fake_program(&hosts[0], "mount", no_tmpfs).await;
    for (program, pattern, _) in PAUSES {
        let pause = format!("mkdir /srv/{program} 2>/dev/null && sync /srv && touch /run/paused && sleep 600");
        let script = format!(r#"case "$*" in {pattern}) {pause} ;; esac; exec /usr/bin/{program} "$@""#);
        cluster.env.lab.fake_program(&hosts[0], program, &script).await;
    }
    cluster.exec(0, "sync -f /").await;

    let operation = cluster.env.app.start_operation("rescue_cluster", params).await;
    for (program, _, unsynced) in PAUSES {
        until(TIMEOUT, program, async || {
            cluster.env.lab.try_exec(&hosts[0], "test -e /run/paused").await.status.success()
        })
        .await;
        assert_eq!(cluster.exec(0, TEAR_SCRIPT).await.lines().count(), unsynced, "at {program}");
        cluster.env.cut_power(&hosts[..1]).await;
        cluster.env.app.launch().await;
    }

    cluster.env.app.wait_and_assert_state(&operation, "waiting").await;
    cluster.env.app.finish_with_action(&operation, "proceed").await;
    assert_original_value(&cluster, 0).await;
    assert_eq!(cluster.exec(0, &checksums("aside-*/member")).await, own_files);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_rejects_a_database_that_is_torn_on_another_survivor() {
    let cluster = LabCluster::with_hosts(4, 4).await;
    let (lab, app) = (&cluster.env.lab, &cluster.env.app);
    let params = prepare_recovery(&cluster, 2).await;
    assert_original_value(&cluster, 1).await;
    for host in &lab.hosts()[2..] {
        lab.kill(host).await;
    }

    // The job that runs etcdutl starts after the upload.
    let tear = format!("({TEAR_SCRIPT}) >/dev/null\nexec /usr/bin/systemd-run \"$@\"");
    lab.fake_program(cluster.host(1), "systemd-run", &tear).await;
    let operation = app.run_until("stuck", "rescue_cluster", params).await;
    let detail = app.get(&format!("/operations/{operation}")).await;
    assert!(detail["output"].to_string().contains("expected sha256"), "{}", detail["summary"]);

    cluster.exec(1, "rm /usr/local/bin/systemd-run").await;
    app.apply_action(&operation, "retry").await;
    app.wait_and_assert_state(&operation, "waiting").await;
    app.finish_with_action(&operation, "proceed").await;
    for host in 0..2 {
        assert_original_value(&cluster, host).await;
    }
}
