//! Host locks and reboots.

mod after_boot;
mod boot_checks;
mod clients;

use super::cluster::LabCluster;
use super::several_clusters::adopt_main_and_events_clusters;
use super::writer::BackgroundWriter;
use super::{LabEnv, TIMEOUT};
use crate::ctl::Ctl;
use crate::support::assert_contains_all;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::VERSION;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::until;
use serde_json::json;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;

const COUNT_BOOTS_SCRIPT: &str = r"printf '[Service]\nType=oneshot\nExecStart=sh -c %s\n[Install]\nWantedBy=etcd.service\n[Unit]\nBefore=etcd.service\n' \
    \'echo\ \>\>/root/boots\' >/etc/systemd/system/count.service && systemctl enable --quiet count && touch /root/boots";

const REBOOT_SOON: &str = "systemd-run sh -c 'sleep 2; systemctl reboot'";

impl LabCluster {
    fn admin_ctl(&self) -> Ctl {
        Ctl { url: self.env.app.url(""), token: self.env.app.token().into() }
    }

    /// A client with the manual's token.
    async fn patch_job(&self, name: &str) -> Ctl {
        self.operator(name, &["--locks-only"]).await
    }

    async fn operator(&self, name: &str, options: &[&str]) -> Ctl {
        let app = &self.env.app;
        app.cli(&["user", "add-service", name, "operator"]).await;
        let create = ["token", "create", "--name", name, "--user", name, "--role", "operator", "--cluster", "demo"];
        Ctl { url: app.url(""), token: app.cli(&[&create[..], options].concat()).await.trim().to_owned() }
    }

    async fn host_call(&self, ctl: &Ctl, status: i32, call: &str, index: usize) -> String {
        let (stdout, stderr) = ctl.run(status, &format!("host {call} {} --yes", self.host(index).name)).await;
        stdout + &stderr
    }

    async fn exec_on_all(&self, script: &str) -> Vec<String> {
        join_all((0..self.env.host_ids.len()).map(|index| self.exec(index, script))).await
    }

    async fn assert_each_host_booted_once(&self) {
        assert_eq!(self.exec_on_all("wc -l </root/boots").await, vec!["1\n"; self.env.host_ids.len()]);
    }

    async fn alerts(&self) -> Vec<String> {
        let alerts = self.env.app.get("/alerts?state=all").await;
        alerts
            .items()
            .map(|alert| format!("{} {}", text(&alert["finding"]["code"]), text(&alert["finding"]["subject"])))
            .collect()
    }

    /// Runs `work` under a writer, and checks the promises of a rolling reboot.
    async fn assert_rolling_reboot(&self, work: impl Future<Output = ()>) {
        let hosts = self.env.lab.hosts();
        self.exec_on_all(COUNT_BOOTS_SCRIPT).await;
        let writer = BackgroundWriter::start(hosts);

        let mut most_down = 0;
        let watch = async {
            loop {
                let probes = hosts.iter().map(|host| {
                    tokio::time::timeout(Duration::from_millis(200), TcpStream::connect((&*host.address, 2379)))
                });
                most_down =
                    most_down.max(join_all(probes).await.iter().filter(|probe| !matches!(probe, Ok(Ok(_)))).count());
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::select! { () = work => {}, () = watch => {} }

        assert_eq!(most_down, 1);
        self.assert_each_host_booted_once().await;
        writer.assert_members_have_all_writes(hosts, VERSION).await;
        assert_eq!(self.alerts().await, [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_reboot_one_at_a_time() {
    let cluster = LabCluster::with_members(3).await;
    let (app, path) = (&cluster.env.app, format!("/hosts/{}", cluster.env.host_ids[0]));
    cluster.exec(0, "touch /run/reboot-required").await;
    assert_eq!(app.post(&format!("{path}/facts"), json!({})).await["facts"]["reboot_required"], true);

    cluster.assert_rolling_reboot(async { drop(cluster.admin_ctl().run(0, "reboot demo --yes").await) }).await;
    app.wait_for(&path, |host| host["facts"]["reboot_required"] == false).await;

    cluster.exec(0, "systemctl stop etcd").await;
    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "start_members").await;
    cluster.run("start_members", finding["fix_params"].clone()).await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_has_one_owner_and_repeats_its_checks() {
    let cluster = LabCluster::with_members(3).await;
    let (job, other) = (cluster.operator("patch", &[]).await, cluster.operator("other", &[]).await);
    let leader = cluster.leader_index().await;
    let next = (leader + 1) % 3;
    let is_leader = async || cluster.exec(leader, "etcdctl endpoint status").await.contains(", true, false");

    assert_contains_all(&cluster.host_call(&job, 0, "begin", leader).await, &["is locked"]);
    assert!(!is_leader().await);
    assert_contains_all(&cluster.host_call(&job, 3, "begin", next).await, &["patch", "has held the lock"]);
    cluster.host_call(&other, 3, "begin", leader).await;
    cluster.host_call(&other, 3, "end", leader).await;
    cluster.host_call(&job, 3, "begin --job second", leader).await;
    cluster.host_call(&cluster.admin_ctl(), 3, "end --job second", leader).await;
    cluster.admin_ctl().run(3, "restart demo --yes").await;

    cluster.exec(leader, "echo 'heartbeat-interval: soon' >>/etc/etcd/etcd.conf").await;
    assert_contains_all(&cluster.host_call(&job, 3, "begin --wait", leader).await, &["would not start again"]);
    cluster.exec(leader, "sed -i /soon/d /etc/etcd/etcd.conf").await;

    let endpoints =
        Vec::from_iter(cluster.env.lab.hosts().iter().map(|host| format!("{}:2379", host.address))).join(",");
    let id = cluster.member_id(cluster.host(leader)).await;
    cluster.exec(leader, &format!("etcdctl --endpoints {endpoints} move-leader {id}")).await;
    until(TIMEOUT, "the member leads again", is_leader).await;
    cluster.host_call(&job, 0, "begin", leader).await;
    assert!(!is_leader().await);

    cluster.exec(leader, "systemctl stop etcd").await;
    cluster.host_call(&job, 0, "begin", leader).await;
    cluster.exec(leader, "systemctl start --no-block etcd").await;

    tokio::join!(cluster.host_call(&other, 0, "begin --wait", next), cluster.host_call(&job, 0, "end", leader));
    assert_contains_all(&cluster.host_call(&job, 0, "end", leader).await, &["is not locked"]);
    assert_contains_all(&cluster.host_call(&cluster.admin_ctl(), 0, "end", next).await, &["released"]);

    cluster.host_call(&job, 0, "begin", next).await;
    other.run(3, "operation continue demo --yes").await;
    job.run(0, "operation continue demo --yes").await;

    let operations = cluster.env.app.get("/operations").await;
    assert!(operations.items().all(|op| op["kind"] != "maintain_host" || op["soaked"].is_null()), "{operations}");
}

/// The first code block of this language in the manual.
fn guide_block(language: &str) -> &'static str {
    let guide = include_str!("../../../../docs/reboots.md");
    guide.split("```").find_map(|block| block.strip_prefix(language)).expect("a code block")
}

/// The command that runs the manual's playbook in `dir`.
async fn playbook(cluster: &LabCluster, dir: &Path, options: &str) -> tokio::process::Command {
    let (job, lab) = (cluster.patch_job("patch").await, &cluster.env.lab);
    for host in lab.hosts() {
        lab.install(host, &["python3", "python3-apt"]).await;
    }
    // The lab has no package mirror.
    cluster.exec_on_all("rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*").await;
    std::fs::write(dir.join("patch.yml"), guide_block("yaml")).expect("a playbook");
    std::fs::write(dir.join("inventory.json"), job.run(0, "inventory").await.0).expect("an inventory");

    let mut ansible = shell(&job, &format!("ansible-playbook -i inventory.json patch.yml {options}"));
    let ssh = format!("-i {0}/key -o UserKnownHostsFile={0}/known_hosts", lab.dir().display());
    ansible.current_dir(dir).env("HOME", dir).env("LC_ALL", "C.UTF-8").env("ANSIBLE_SSH_ARGS", ssh);
    ansible
}

async fn run_playbook(members: usize) {
    let (dir, cluster) = (tempfile::tempdir().expect("a directory"), LabCluster::with_hosts(members, members).await);
    let mut ansible = playbook(&cluster, dir.path(), "").await;
    cluster
        .assert_rolling_reboot(async {
            let output = ansible.output().await.expect("a shell");
            assert!(output.status.success(), "{output:?}");
        })
        .await;
}

fn shell(ctl: &Ctl, script: &str) -> tokio::process::Command {
    let mut command = tokio::process::Command::new("sh");
    command.args(["-ec", &format!("PATH=$(dirname $0):$PATH\n{script}"), env!("CARGO_BIN_EXE_quorate")]);
    command
        .env("QUORATE_URL", &ctl.url)
        .env("QUORATE_TOKEN", &ctl.token)
        .env("no_proxy", "*")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_playbook_reboots_three_members() {
    run_playbook(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_playbook_reboots_five_members() {
    run_playbook(5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_playbook_fails_if_more_hosts_wait_than_it_has_forks() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), LabCluster::with_members(3).await);
    let mut ansible = playbook(&cluster, dir.path(), "--forks 2 -e lock_timeout=1").await;
    cluster.host_call(&cluster.admin_ctl(), 0, "begin", 0).await;

    let output = tokio::time::timeout(2 * TIMEOUT, ansible.output()).await.expect("the playbook ends").unwrap();
    let timeouts = String::from_utf8_lossy(&output.stdout).lines().filter(|line| line.contains("Timed out")).count();
    assert_eq!((output.status.code(), timeouts), (Some(2), 3), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_curl_waits_for_another_job_and_for_the_reboot() {
    let cluster = LabCluster::with_members(3).await;
    let job = cluster.patch_job("patch").await;
    let refusal = shell(&job, guide_block("bash")).output().await.unwrap();
    assert!(!refusal.status.success() && String::from_utf8_lossy(&refusal.stderr).contains("db1"), "{refusal:?}");
    cluster.host_call(&job, 0, "begin --job first", 0).await;

    let script = guide_block("bash").replace("db1", &cluster.host(0).address);
    let mut curl = shell(&job, &script).stderr(Stdio::piped()).spawn().unwrap();
    let mut replies = BufReader::new(curl.stderr.take().unwrap()).lines();
    assert_contains_all(&replies.next_line().await.unwrap().unwrap(), &["job first", " 429"]);
    cluster.host_call(&job, 0, "end --job first", 0).await;

    while !replies.next_line().await.unwrap().expect("the script waits").contains("has not rebooted") {}
    cluster.host_call(&job, 3, "end --job first", 0).await;
    cluster.host_call(&job, 3, "begin --job first", 1).await;
    cluster.exec(0, REBOOT_SOON).await;
    assert!(curl.wait().await.unwrap().success());

    let operations = cluster.env.app.get("/operations").await;
    assert_eq!(operations.items().filter(|op| op["kind"] == "maintain_host" && op["state"] == "done").count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_end_waits_for_a_required_reboot_and_for_a_delayed_one() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    let (ctl, begin) = (cluster.admin_ctl(), "begin --accept outage");
    cluster.host_call(&ctl, 0, begin, 0).await;
    cluster.exec(0, "touch /run/reboot-required").await;
    let operations = cluster.env.app.get("/operations").await;
    let proceed = format!("/operations/{}/proceed", text(&operations.find_by("kind", "maintain_host")["id"]));
    let (status, problem) = cluster.env.app.try_post(&proceed, json!({})).await;
    assert!(status == 409 && text(&problem["title"]).contains("requires a reboot"), "{problem}");
    let refusal = cluster.host_call(&ctl, 3, "end --timeout 1", 0).await;
    assert_contains_all(&refusal, &["requires a reboot", "--no-reboot"]);
    assert_contains_all(&cluster.host_call(&ctl, 0, "end --no-reboot", 0).await, &["released"]);

    cluster.host_call(&ctl, 0, begin, 0).await;
    let delayed_reboot = r"rm /run/reboot-required; mkdir -p /etc/systemd/logind.conf.d
        printf '[Login]\nInhibitDelayMaxSec=15\n' >/etc/systemd/logind.conf.d/delay.conf
        systemctl restart systemd-logind; systemd-run systemd-inhibit --what=shutdown --mode=delay --who=kubelet sleep 120
        until systemd-inhibit --list | grep -q kubelet; do sleep 0.1; done
        busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager Reboot b false";
    cluster.exec_on_all(COUNT_BOOTS_SCRIPT).await;
    cluster.exec(0, delayed_reboot).await;
    assert_contains_all(&cluster.host_call(&ctl, 0, "end", 0).await, &["released"]);
    cluster.assert_each_host_booted_once().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_console_power_cuts_repeat_no_reboot_and_lose_no_lock() {
    let env = LabEnv::with_volatile_disks(3).await;
    let params = env.install_params("demo");
    let mut cluster = LabCluster::install(env, 3, params).await;
    cluster.exec_on_all(COUNT_BOOTS_SCRIPT).await;

    let operation = cluster.env.app.start_operation("reboot_hosts", cluster.params()).await;
    for step in [0, 1, 2, 3, 4, 7] {
        let env = &mut cluster.env;
        env.app.wait_for_step(&operation, step, TIMEOUT).await;
        env.cut_power(&[]).await;
        env.app.launch().await;

        // Every third step reboots a host. Cut the power again just after its command.
        if step % 3 == 1 {
            let is_reboot = |line: &serde_json::Value| line["step"] == step && text(&line["text"]).contains("> reboot");
            env.app
                .wait_for(&format!("/operations/{operation}"), |detail| detail["output"].items().any(is_reboot))
                .await;
            env.cut_power(&[]).await;
            env.app.launch().await;
        }
    }
    cluster.env.app.wait_and_assert_state(&operation, "done").await;
    cluster.assert_each_host_booted_once().await;

    let params = json!({"cluster": cluster.id, "host": cluster.env.host_ids[0]});
    let lock = cluster.env.app.start_operation("maintain_host", params).await;
    for stage in ["preparing", "locked", "returning"] {
        if stage == "returning" {
            cluster.exec(0, "systemctl stop etcd").await;
            cluster.env.app.apply_action(&lock, "proceed").await;
        } else if stage == "locked" {
            cluster.host_call(&cluster.admin_ctl(), 0, "begin", 0).await;
        }
        cluster.env.cut_power(&[]).await;
        cluster.env.app.launch().await;
        assert_contains_all(&cluster.host_call(&cluster.admin_ctl(), 3, "begin", 1).await, &[&lock]);
    }
    cluster.exec(0, "systemctl start etcd").await;
    cluster.host_call(&cluster.admin_ctl(), 0, "end", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_that_does_not_return_pauses_the_reboot_and_can_be_replaced() {
    let cluster = LabCluster::with_hosts(4, 3).await;
    assert_contains_all(&cluster.host_call(&cluster.admin_ctl(), 0, "begin", 3).await, &["has no members"]);
    cluster
        .exec_on_all(
            "ln -s /lib/systemd/system/poweroff.target /run/systemd/system/reboot.target; systemctl daemon-reload",
        )
        .await;
    let first = usize::from(cluster.leader_index().await == 0);
    let member = cluster.member_id(cluster.host(first)).await;

    let app = &cluster.env.app;
    let operation = app.start_operation("reboot_hosts", json!({"cluster": cluster.id, "wait_minutes": 1})).await;
    let paused = app.wait_until_paused_or_ended(&operation, 2 * TIMEOUT).await;
    assert_eq!((&paused["summary"]["state"], &paused["summary"]["steps_done"]), (&json!("stuck"), &json!(1)));
    assert_eq!(cluster.alerts().await, [""; 0]);

    cluster.wait_for_finding(|finding| finding["code"] == "member_down").await;
    cluster.run("replace_member", cluster.replace_member_params(&member, 3)).await;
    app.wait_and_assert_state(&operation, "handed_over").await;
    cluster.wait_healthy(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_lock_silences_only_its_member_and_outlasts_the_repair_of_another() {
    let cluster = LabCluster::with_hosts(5, 5).await;
    let job = cluster.patch_job("patch").await;
    cluster.put("/finding-settings", json!({"thresholds": {"maintenance_minutes": 1}})).await.assert_success();
    cluster.host_call(&job, 0, "begin", 0).await;
    cluster.env.lab.kill(cluster.host(0)).await;
    cluster.exec(1, "systemctl stop etcd").await;

    until(2 * TIMEOUT, "two alerts", async || cluster.alerts().await.len() >= 2).await;
    let (locked, failed) = (&cluster.host(0).name, &cluster.host(1).name);
    assert_eq!(cluster.alerts().await, [format!("maintenance_overdue {locked}"), format!("member_down {failed}")]);

    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "start_members").await;
    cluster.run("start_members", finding["fix_params"].clone()).await;
    assert_contains_all(&cluster.host_call(&job, 3, "begin", 2).await, &["maintain_host"]);

    cluster.remove_member(cluster.host(0)).await;
    cluster.host_call(&job, 0, "begin", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_that_fails_at_boot_is_reported_and_repaired_under_its_lock() {
    let cluster = LabCluster::with_members(3).await;
    let job = cluster.patch_job("patch").await;
    cluster.host_call(&job, 0, "begin", 0).await;

    // etcd also listens on an address that the host gets only after the start has failed.
    let late_address = r"sed -i '/^listen-client-urls/s|http://|http://10.254.0.1:2379,&|' /etc/etcd/etcd.conf
        sed -i 's/^Restart=.*/Restart=no/' $(systemctl show -P FragmentPath etcd)";
    cluster.exec(0, late_address).await;
    cluster.exec(0, REBOOT_SOON).await;
    cluster.wait_for_finding(|finding| finding["code"] == "member_down" && finding["cause"] == "address").await;
    assert_contains_all(&cluster.host_call(&job, 3, "end --rebooted", 0).await, &["stays locked", "has failed"]);

    // systemd never gives up on the unit that the console installs.
    let crash_loop = "sed -i 's/^Restart=.*/Restart=always/' $(systemctl show -P FragmentPath etcd)
        systemctl daemon-reload; systemctl reset-failed etcd; systemctl start --no-block etcd";
    cluster.exec(0, crash_loop).await;
    assert_contains_all(&cluster.host_call(&job, 3, "end --rebooted", 0).await, &["stays locked", "keeps failing"]);
    cluster.exec(0, "systemctl stop etcd").await;

    cluster.exec(0, "ip address add 10.254.0.1/32 dev lo").await;
    let finding = cluster.wait_for_finding(|finding| finding["fix"] == "start_members").await;
    cluster.run("start_members", finding["fix_params"].clone()).await;
    cluster.host_call(&job, 3, "begin", 1).await;
    assert_contains_all(&cluster.host_call(&job, 0, "end --rebooted", 0).await, &["released"]);
    cluster.exec(0, "ip address del 10.254.0.1/32 dev lo").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_shared_host_is_checked_and_locked_in_every_cluster() {
    let (cluster, events) = adopt_main_and_events_clusters().await;
    let (ctl, app) = (cluster.admin_ctl(), &cluster.env.app);
    cluster.exec(1, "systemctl stop etcd-events").await;
    assert_contains_all(&cluster.host_call(&ctl, 3, "begin", 0).await, &["events"]);
    cluster.exec(1, "systemctl start etcd-events").await;

    cluster.host_call(&ctl, 0, "begin --wait", 0).await;
    app.wait_for(&format!("/clusters/{events}"), |view| view["members"].to_string().contains("maintenance")).await;
    let restart = format!("restart events --yes --set members=[\"node{}\"]", cluster.host(2).number);
    assert_contains_all(&ctl.run(3, &restart).await.1, &["has locked", "for maintenance"]);
    cluster.host_call(&ctl, 0, "end", 0).await;

    for id in [&cluster.id, &events] {
        app.try_put(&format!("/clusters/{id}/labels"), json!(["env=lab"])).await.assert_success();
    }
    cluster.exec_on_all(COUNT_BOOTS_SCRIPT).await;
    ctl.run(0, "reboot --selector env=lab --yes").await;
    cluster.assert_each_host_booted_once().await;
}
