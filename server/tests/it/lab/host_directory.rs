//! The console's working directory on hosts, `/var/lib/quorate-host`. Files in `/var/lib/quorate`, which version 0.1.0
//! used, must still be found.

use super::cluster::LabCluster;

#[tokio::test(flavor = "multi_thread")]
async fn soak_reverting_a_restore_finds_pre_restore_files_in_the_legacy_host_directory() {
    let cluster = LabCluster::with_members(1).await;
    let params = cluster.prepare_restore().await;
    cluster.run_and_proceed("restore_in_place", params).await;
    cluster.wait_healthy(1).await;
    let (env, host) = (&cluster.env, cluster.host(0));
    assert_eq!(env.lab.exec(host, "ls -d /var/lib/quorate*").await, "/var/lib/quorate-host\n");

    env.lab.exec(host, "mv /var/lib/quorate-host /var/lib/quorate").await;
    let params = cluster.params();
    let plan = env.app.plan("return_from_restore", params.clone()).await;
    assert!(plan["warnings"].to_string().contains("since the restore will be lost ("), "the revision is known: {plan}");
    env.app.run("return_from_restore", params).await;
    let values = env.lab.exec(host, "etcdctl get '' --prefix --print-value-only").await;
    assert_eq!(values, "written-after-the-snapshot\n");
}
