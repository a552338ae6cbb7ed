//! Quorum recovery through the console: the survivor report, fencing of lost members that boot again (with retries),
//! and console crashes in every step. The lab tests of the `operations` crate cover the details on the hosts.

use super::TIMEOUT;
use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use crate::ctl::Ctl;
use quorate_testkit::app::text;
use quorate_testkit::json::{ValueExt, failed_checks};
use quorate_testkit::until::{until, until_some};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn soak_lost_members_that_boot_after_a_quorum_recovery_are_fenced() {
    let cluster = LabCluster::with_members(3).await;
    let (lab, app) = (&cluster.env.lab, &cluster.env.app);
    let first = &lab.hosts()[0];
    for n in 0..5 {
        lab.exec(first, &format!("etcdctl put app/{n} value-{n}")).await;
    }
    // Fencing will pause on this host, because its data cannot be moved.
    let failing_host = &lab.hosts()[2];
    let failing_mv =
        "case \"$*\" in */aside-*) echo 'mv: No space left on device' >&2; exit 1;; esac; exec /bin/mv \"$@\"";
    lab.fake_program(failing_host, "mv", failing_mv).await;
    for host in &lab.hosts()[1..] {
        lab.kill(host).await;
    }
    let survivors = app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    assert_eq!(survivors["members"][0]["member"], json!(first.name), "{survivors}");
    assert_eq!(survivors["comes_back"], Value::Null, "{survivors}");
    assert_eq!(survivors["ways"][0]["way"]["from"], "survivor", "{survivors}");
    assert_eq!(survivors["ways"][0]["refused"], "", "{survivors}");
    cluster.recover_quorum_with_first_hosts(1).await;
    cluster.wait_healthy(1).await;

    let tasks = async |host_index: usize| app.get(&format!("/hosts/{}/tasks", cluster.env.host_ids[host_index])).await;
    for host_index in [1, 2] {
        assert_eq!(tasks(host_index).await[0]["rescued"], true, "the fencing task is pending");
    }
    let lost_names: Vec<&str> = lab.hosts()[1..].iter().map(|host| host.name.as_str()).collect();
    let view = cluster.view().await;
    assert_eq!(view["unfenced"], json!(lost_names));
    let status = app.get(&format!("/clusters/{}/status", cluster.id)).await;
    let expected = format!("Not fenced: {}; 1 of 1 voters", lost_names.join(", "));
    assert!(text(&status["health"]["text"]).starts_with(&expected), "{status}");
    for host in &lab.hosts()[1..] {
        lab.start(host).await;
    }
    let fencing_operation = until_some(TIMEOUT, "a fencing operation pauses", async || {
        let operations = app.get("/operations").await;
        let is_paused_fence = |o: &&Value| o["kind"] == "finish_removal" && o["state"] == "stuck";
        operations.items().find(is_paused_fence).map(|o| text(&o["id"]))
    })
    .await;
    // The console retries without user action, and succeeds once the fault is gone.
    lab.exec(failing_host, "rm /usr/local/bin/mv").await;
    let finished =
        app.wait_for(&format!("/operations/{fencing_operation}"), |detail| detail["summary"]["state"] == "done").await;
    let retried = |entry: &&Value| entry["kind"] == "retried" && entry["detail"] == "console";
    assert!(finished["log"].items().any(|entry| retried(&entry)), "{}", finished["log"]);
    until(TIMEOUT, "both hosts are fenced", async || tasks(1).await == json!([]) && tasks(2).await == json!([])).await;
    until(TIMEOUT, "the view lists no unfenced host", async || cluster.view().await["unfenced"] == json!([])).await;

    let ctl = Ctl { url: app.url(""), token: app.token().to_owned() };
    let listed = ctl.json(0, &format!("operation list {}", cluster.id)).await;
    assert!(listed.items().any(|operation| operation["id"] == fencing_operation), "{listed}");
    assert_eq!(ctl.json(0, &format!("operation show {}", cluster.id)).await["summary"]["kind"], "rescue_cluster");
    for host in &lab.hosts()[1..] {
        let state = lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; true").await;
        assert_eq!(state, "inactive\ndisabled\n", "on {}", host.name);
    }
    assert_eq!(lab.exec(first, "etcdctl member list").await.lines().count(), 1);
    assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_distinguishes_an_unmounted_data_disk_from_an_empty_disk() {
    let cluster = LabCluster::with_members(3).await;
    let (lab, app) = (&cluster.env.lab, &cluster.env.app);
    // Simulate a boot without the data disk: the disk is in fstab with `nofail` but is not mounted, so the data
    // directory is empty.
    let unmount_script = "systemctl stop etcd && mv /var/lib/etcd /srv/disk && install -d -o etcd -g etcd -m 0700 /var/lib/etcd \
                   && echo '/srv/disk /var/lib/etcd none bind,nofail 0 0' >>/etc/fstab";
    for host in &lab.hosts()[1..] {
        lab.exec(host, unmount_script).await;
    }
    let survivors = app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    let unmounted = survivors["members"].items().filter(|member| member["unmounted"] == "/var/lib/etcd");
    assert_eq!(unmounted.count(), 2, "{survivors}");
    assert!(text(&survivors["comes_back"]).starts_with("Mount /var/lib/etcd on lab"), "{survivors}");

    let failed_check_names = async |left_out: &[String]| {
        let plan = cluster.plan("rescue_cluster", json!({"cluster": cluster.id, "left_out": left_out})).await;
        failed_checks(&plan).into_iter().map(|check| text(&check["name"])).collect::<Vec<_>>()
    };
    assert_eq!(failed_check_names(&[]).await, ["no_quorum", "survivor", "survivor"]);
    assert_eq!(failed_check_names(&cluster.env.host_ids[1..]).await, Vec::<String>::new(), "the hosts are left out");
    for host in &lab.hosts()[1..] {
        lab.exec(host, "mount /var/lib/etcd && systemctl start --no-block etcd").await;
    }
    cluster.wait_healthy(3).await;
}

impl LabCluster {
    /// Creates a two-member cluster, kills the second member, and returns the cluster with the parameters of a quorum
    /// recovery.
    pub(super) async fn without_quorum() -> (Self, Value) {
        let cluster = Self::with_hosts(2, 2).await;
        let lab = &cluster.env.lab;
        lab.exec(&lab.hosts()[0], "etcdctl put app/3 value-3").await;
        lab.kill(&lab.hosts()[1]).await;
        let bump = json!({"by": "revisions", "number": "1000000"});
        let params = json!({"cluster": cluster.id, "unfenced": &cluster.env.host_ids[1..], "bump": bump});
        (cluster, params)
    }

    /// Asserts that the first member runs alone with its data, and that the operation left no files or units on its
    /// host.
    pub(super) async fn assert_quorum_recovered(&self) {
        self.wait_healthy(1).await;
        let lab = &self.env.lab;
        let first = &lab.hosts()[0];
        assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
        let listing =
            "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd; ls /var/lib/quorate-host/jobs 2>/dev/null; true";
        let listing = lab.exec(first, listing).await;
        for leftover in ["hold", ".restore", ".rescue", "quorate-o"] {
            assert!(!listing.contains(leftover), "{leftover} in {listing}");
        }
        assert_eq!(lab.exec(first, "systemctl list-units --all 'quorate-rescue-*' --no-legend").await, "");
        let tasks = self.env.app.get(&format!("/hosts/{}/tasks", self.env.host_ids[1])).await;
        assert_eq!(tasks.as_array().map(Vec::len), Some(1), "the lost host has a fencing task: {tasks}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quorum_recovery_survives_sigkill_in_every_step() {
    let (mut cluster, params) = LabCluster::without_quorum().await;
    let operation = cluster.env.app.start_operation("rescue_cluster", params).await;
    sigkill_in_every_step(&mut cluster.env, &operation).await;
    cluster.assert_quorum_recovered().await;
}
