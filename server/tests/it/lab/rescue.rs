//! Quorum is lost for good: the page says what is left, a rescue goes on without the dead, and the console itself fences them when
//! they boot together, again and again where that gets stuck. The console dies in every step of a rescue. What happens on the hosts in detail is the operations' own lab tests' business.

use super::{PATIENCE, cluster::Cluster, crash::sigkill_in_every_step};
use quorate_testkit::{
    app::text,
    until::{until, until_some},
};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn soak_the_dead_who_boot_together_after_a_rescue_are_stopped_by_the_console() {
    let cluster = Cluster::of(3).await;
    let (lab, app) = (&cluster.site.lab, &cluster.site.app);
    let first = &lab.hosts()[0];
    for n in 0..5 {
        lab.exec(first, &format!("etcdctl put app/{n} value-{n}")).await;
    }
    // On one of them the fence will get stuck: its data cannot be set aside.
    let stubborn = &lab.hosts()[2];
    let no_moving =
        "case \"$*\" in */aside-*) echo 'mv: No space left on device' >&2; exit 1;; esac; exec /bin/mv \"$@\"";
    lab.fake_program(stubborn, "mv", no_moving).await;
    for host in &lab.hosts()[1..] {
        lab.kill(host).await;
    }
    let left = app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    assert_eq!((&left["members"][0]["member"], &left["comes_back"]), (&json!(first.name), &Value::Null), "{left}");
    assert_eq!(
        (&left["ways"][0]["way"]["from"], &left["ways"][0]["refused"]),
        (&json!("survivor"), &json!("")),
        "{left}"
    );
    let params = json!({"cluster": cluster.id, "unfenced": &cluster.site.ids[1..]});
    cluster.run_and_open("rescue_cluster", params).await;
    cluster.healthy(1).await;

    let tasks = async |at: usize| app.get(&format!("/hosts/{}/tasks", cluster.site.ids[at])).await;
    for at in [1, 2] {
        assert_eq!(tasks(at).await[0]["rescued"], true, "an alarm stands until it is fenced");
    }
    let gone: Vec<&str> = lab.hosts()[1..].iter().map(|host| host.name.as_str()).collect();
    let view = cluster.view().await;
    assert_eq!(view["unfenced"], json!(gone), "wherever the cluster is shown");
    let status = app.get(&format!("/clusters/{}/status", cluster.id)).await;
    let words = format!("Not fenced: {}; 1 of 1 voters", gone.join(", "));
    assert!(text(&status["health"]["text"]).starts_with(&words), "{status}");
    for host in &lab.hosts()[1..] {
        lab.start(host).await;
    }
    let fence = until_some(PATIENCE, "a fence rests stuck", async || {
        let operations = app.get("/operations").await;
        let stuck = |o: &&Value| o["kind"] == "finish_removal" && o["state"] == "stuck";
        operations.as_array().expect("rows").iter().find(stuck).map(|o| text(&o["id"]))
    })
    .await;
    // Nobody presses anything: it is tried again, and does it once it can.
    lab.exec(stubborn, "rm /usr/local/bin/mv").await;
    let done = until_some(PATIENCE, "it goes on", async || {
        let detail = app.get(&format!("/operations/{fence}")).await;
        (detail["summary"]["state"] == "done").then_some(detail)
    })
    .await;
    let retried = |entry: &&Value| entry["kind"] == "retried" && entry["detail"] == "console";
    assert!(done["log"].as_array().expect("log").iter().any(|entry| retried(&entry)), "{}", done["log"]);
    until(PATIENCE, "both are fenced", async || tasks(1).await == json!([]) && tasks(2).await == json!([])).await;
    until(PATIENCE, "nothing is said of them any more", async || cluster.view().await["unfenced"] == json!([])).await;
    for host in &lab.hosts()[1..] {
        let state = lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd; true").await;
        assert_eq!(state, "inactive\ndisabled\n", "on {}", host.name);
    }
    assert_eq!(lab.exec(first, "etcdctl member list").await.lines().count(), 1);
    assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_hosts_that_boot_without_the_disk_of_their_data_are_not_taken_for_empty_ones() {
    let cluster = Cluster::of(3).await;
    let (lab, app) = (&cluster.site.lab, &cluster.site.app);
    // As after an outage: fstab knows the disk, `nofail` lets the host boot without it, and etcd finds a bare directory.
    let without = "systemctl stop etcd && mv /var/lib/etcd /srv/disk && install -d -o etcd -g etcd -m 0700 /var/lib/etcd \
                   && echo '/srv/disk /var/lib/etcd none bind,nofail 0 0' >>/etc/fstab";
    for host in &lab.hosts()[1..] {
        lab.exec(host, without).await;
    }
    let left = app.get(&format!("/clusters/{}/survivors", cluster.id)).await;
    let members = left["members"].as_array().expect("members");
    let unmounted = members.iter().filter(|member| member["unmounted"] == "/var/lib/etcd");
    assert_eq!(unmounted.count(), 2, "{left}");
    assert!(text(&left["comes_back"]).starts_with("Mount /var/lib/etcd on lab"), "{left}");

    let failed = async |left_out: &[String]| {
        let plan = cluster.plan("rescue_cluster", json!({"cluster": cluster.id, "left_out": left_out})).await;
        let checks = plan["checks"].as_array().expect("checks").clone();
        checks
            .into_iter()
            .filter(|check| check["verdict"] == "fail")
            .map(|check| text(&check["name"]))
            .collect::<Vec<_>>()
    };
    assert_eq!(failed(&[]).await, ["no_quorum", "survivor", "survivor"]);
    assert_eq!(failed(&cluster.site.ids[1..]).await, Vec::<String>::new(), "a person says that the disks are gone");
    for host in &lab.hosts()[1..] {
        lab.exec(host, "mount /var/lib/etcd && systemctl start --no-block etcd").await;
    }
    cluster.healthy(3).await;
}

impl Cluster {
    /// Two members of which the second is lost, and parameters of a rescue.
    pub(super) async fn without_quorum() -> (Self, Value) {
        let cluster = Self::on(2, 2).await;
        let lab = &cluster.site.lab;
        lab.exec(&lab.hosts()[0], "etcdctl put app/3 value-3").await;
        lab.kill(&lab.hosts()[1]).await;
        let bump = json!({"by": "revisions", "number": "1000000"});
        let params = json!({"cluster": cluster.id, "unfenced": &cluster.site.ids[1..], "bump": bump});
        (cluster, params)
    }

    /// The first goes on alone with what it had, and nothing of the operation is left there.
    pub(super) async fn assert_rescued(&self) {
        self.healthy(1).await;
        let lab = &self.site.lab;
        let first = &lab.hosts()[0];
        assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
        let left =
            "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd; ls /var/lib/quorate-host/jobs 2>/dev/null; true";
        let left = lab.exec(first, left).await;
        for gone in ["hold", ".restore", ".rescue", "quorate-o"] {
            assert!(!left.contains(gone), "{gone} in {left}");
        }
        assert_eq!(lab.exec(first, "systemctl list-units --all 'quorate-rescue-*' --no-legend").await, "");
        let tasks = self.site.app.get(&format!("/hosts/{}/tasks", self.site.ids[1])).await;
        assert_eq!(tasks.as_array().map(Vec::len), Some(1), "the other is fenced once it is back: {tasks}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_sigkill_in_every_step_of_a_rescue_costs_nothing_but_time() {
    let (mut cluster, params) = Cluster::without_quorum().await;
    let operation = cluster.site.app.start_operation("rescue_cluster", params).await;
    sigkill_in_every_step(&mut cluster.site, &operation).await;
    cluster.assert_rescued().await;
}
