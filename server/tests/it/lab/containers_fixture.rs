//! A cluster whose members run in containers, from `kubeadm.sh` or `containers.sh`, and the checks that both share.

use super::cluster::LabCluster;
use super::crash::sigkill_in_every_step;
use super::{LabEnv, TIMEOUT};
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_6, link_etcd_binaries};
use quorate_testkit::json::{ValueExt, failed_checks, start_request_body};
use quorate_testkit::lab::logins;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The kubelet can take minutes for each member of a stacked cluster.
const SLOW_TIMEOUT: Duration = Duration::from_secs(1200);
const QUOTA_BYTES: &str = "4294967296";

/// Shell helpers for each script. `await` polls a condition. `edit` changes the manifest through a hidden temporary
/// file, which the kubelet ignores.
const SHELL_HELPERS: &str = r#"set -e
PATH=/root/client:$PATH data=$(/root/client/member data) manifests=/etc/kubernetes/manifests
await() { end=$(($(date +%s) + 300)); until eval "$1" >/dev/null 2>&1; do [ "$(date +%s)" -lt $end ] || exit 1; sleep 0.5; done; }
edit() { sed "$1" $manifests/etcd.yaml >$manifests/.edit; mv $manifests/.edit $manifests/etcd.yaml; }
"#;

/// Runs one stage of a test, and prints its name and duration.
pub(super) async fn run_stage<T>(name: &str, work: impl Future<Output = T>) -> T {
    eprintln!("{name}: started");
    let started = Instant::now();
    let result = work.await;
    eprintln!("{name}: passed in {:.1?}", started.elapsed());
    result
}

/// An adopted cluster with the key `kept`. Its members are on the first `members` hosts.
pub(super) struct ContainerCluster {
    pub(super) cluster: LabCluster,
    pub(super) members: usize,
}

impl ContainerCluster {
    /// Builds a cluster with a script of the lab, and adopts it from its first host.
    pub(super) async fn adopt(setup_script: &str, layout: &str, members: usize) -> Self {
        let mirror = [("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")];
        let env = LabEnv::with_login(members, logins::SUDO, &mirror).await;
        run_stage("set-up", env.lab.build_cluster(setup_script, layout, members)).await;
        link_etcd_binaries(env.app.data_dir(), ETCD_3_6);
        let tls = setup_script == "kubeadm.sh";
        let params =
            json!({"name": "pods", "host": env.host_ids[0], "credentials_from_host": tls, "import_ca_key": tls});
        let fixture = Self { cluster: run_stage("adopt", LabCluster::adopt(env, params)).await, members };
        fixture.exec_with_helpers(0, "etcdctl put kept yes").await;
        fixture.assert_healthy().await;
        fixture
    }

    pub(super) async fn exec_with_helpers(&self, host: usize, script: &str) -> String {
        self.cluster.exec(host, &format!("{SHELL_HELPERS}{script}")).await
    }

    pub(super) async fn exec_on_members(&self, script: &str) -> Vec<String> {
        join_all((0..self.members).map(|host| self.exec_with_helpers(host, script))).await
    }

    /// Asserts that each member lists all voters, accepts a write and has the data. Also asserts that no extra file
    /// that the kubelet would load, such as a backup, ever appeared in the manifest directory.
    pub(super) async fn assert_healthy(&self) {
        for list in self.exec_on_members("await 'etcdctl endpoint health'; etcdctl member list").await {
            let voters = list.lines().filter(|line| line.contains(", started, ") && line.ends_with(", false"));
            assert_eq!((voters.count(), list.lines().count()), (self.members, self.members), "{list}");
        }
        let script = "etcdctl --command-timeout=30s put written yes; etcdctl get kept --print-value-only";
        assert_eq!(self.exec_on_members(script).await, vec!["OK\nyes\n"; self.members]);
        let known = ["etcd.yaml", "kube-apiserver.yaml", "kube-controller-manager.yaml", "kube-scheduler.yaml"];
        for names in self.exec_on_members("[ ! -d $manifests ] || cat /root/client/manifest-names").await {
            assert!(names.lines().all(|name| name.starts_with('.') || known.contains(&name)), "{names}");
        }
        self.cluster.wait_healthy(self.members).await;
    }

    pub(super) async fn wait_and_assert_state(&self, operation: &str, state: &str) {
        self.cluster.env.app.wait_until_paused_or_ended(operation, SLOW_TIMEOUT).await;
        self.cluster.env.app.wait_and_assert_state(operation, state).await;
    }

    pub(super) async fn run_until(&self, state: &str, kind: &str, params: Value) -> String {
        let operation = self.cluster.env.app.start_operation(kind, params).await;
        self.wait_and_assert_state(&operation, state).await;
        operation
    }

    pub(super) async fn run(&self, kind: &str, params: Value) {
        self.run_until("done", kind, params).await;
    }

    pub(super) async fn open_to_clients(&self, operation: &str) {
        self.cluster.env.app.apply_action(operation, "proceed").await;
        self.wait_and_assert_state(operation, "done").await;
    }

    /// Asserts that an operation is refused, by a failed check or as an invalid request, and that the reason has `cause`.
    pub(super) async fn assert_refused(&self, kind: &str, params: Value, cause: &str) {
        let (status, body) = self.cluster.env.app.try_plan(kind, params).await;
        assert!(!status.is_server_error(), "{kind}: {status} {body}");
        let reason = if status.is_success() { json!(failed_checks(&body)) } else { body };
        assert!(reason.to_string().contains(cause), "{kind} is not refused with {cause}: {reason}");
    }

    pub(super) async fn diagnose(&self) -> Value {
        self.cluster.env.app.post(&format!("/clusters/{}/diagnosis", self.cluster.id), json!({})).await
    }

    /// Checks the logs, the configuration, the diagnosis and the survivor report of a healthy cluster.
    pub(super) async fn assert_inspection_reports(&self) {
        let journals = self.cluster.get("/journals").await;
        let configurations = self.cluster.get("/configurations").await;
        let (diagnosis, survivors) = (self.diagnose().await, self.cluster.get("/survivors").await);
        for host in self.cluster.env.lab.hosts() {
            let journal = journals.find_by("member", &host.name);
            assert!(
                journal["problem"].is_null() && journal["lines"].items().any(|l| l["level"] == "info"),
                "{journal}"
            );
            let config = configurations.find_by("name", &host.name);
            assert!(config["not_here"] == "" && config["files"].to_string().contains(":2380"), "{config}");
            let member = diagnosis["members"].find_by("member", &host.name);
            assert!(member["running"] == true && member["causes"] == json!([]), "{member}");
            let survivor = survivors["members"].find_by("member", &host.name);
            assert!(survivor["presence"] == "runs" && survivor["problem"] == "", "{survivor}");
        }
    }

    pub(super) async fn restart(&self) {
        let before = self.exec_on_members("pgrep -f '^(/usr/local/bin/)?etcd( --|$)'").await;
        self.run("rolling_restart", self.cluster.params()).await;
        let after = self.exec_on_members("pgrep -f '^(/usr/local/bin/)?etcd( --|$)'").await;
        assert!(before.iter().zip(&after).all(|(old, new)| old != new), "{before:?} {after:?}");
        self.assert_healthy().await;
    }

    pub(super) fn quota_params(&self) -> Value {
        json!({"cluster": self.cluster.id, "settings": {"quota": QUOTA_BYTES}})
    }

    pub(super) async fn edit_settings(&self) {
        self.run("edit_settings", self.quota_params()).await;
        for status in self.exec_on_members("etcdctl endpoint status --write-out=json").await {
            assert!(status.contains(&format!("\"dbSizeQuota\":{QUOTA_BYTES}")), "{status}");
        }
        self.assert_healthy().await;
    }

    /// Takes a snapshot, changes the keys, and returns the parameters of a restore.
    pub(super) async fn prepare_restore(&self) -> Value {
        let snapshot = self.cluster.take_snapshot().await;
        self.exec_with_helpers(0, "etcdctl del kept; etcdctl put later yes").await;
        json!({"cluster": self.cluster.id, "snapshot": snapshot["id"]})
    }

    pub(super) async fn assert_restored(&self) {
        self.assert_healthy().await;
        let script = "ls $data/aside-*/member/snap/db >/dev/null; etcdctl get later";
        assert_eq!(self.exec_on_members(script).await, vec![""; self.members]);
    }

    pub(super) async fn restore(&self) {
        let operation = self.run_until("waiting", "restore_in_place", self.prepare_restore().await).await;
        self.open_to_clients(&operation).await;
        self.assert_restored().await;
    }

    /// Damages the second member's database, and replaces the member on the same host.
    pub(super) async fn replace(&self) {
        let old = self.cluster.member_id(self.cluster.host(1)).await;
        let damage = "member stop; touch $data/member/damaged
            dd if=/dev/zero of=$data/member/snap/db bs=4096 count=4 conv=notrunc; member start";
        self.exec_with_helpers(1, damage).await;
        self.cluster.wait_for_voters(self.members - 1, self.members).await;
        self.run("replace_member", self.cluster.replace_member_params(&old, 1)).await;
        self.assert_healthy().await;
        assert_ne!(self.cluster.member_id(self.cluster.host(1)).await, old);
        self.exec_with_helpers(1, "ls $data/aside-*/member/damaged").await;
    }

    /// Removes the last member. It must keep its data, and stay stopped after a reboot.
    pub(super) async fn remove(&mut self) {
        self.members -= 1;
        let (lab, host) = (&self.cluster.env.lab, self.cluster.host(self.members));
        self.exec_with_helpers(self.members, "touch $data/member/removed").await;
        self.run("remove_member", json!({"cluster": self.cluster.id, "member": self.cluster.member_id(host).await}))
            .await;
        self.cluster.wait_until_host_is_idle(self.members).await;
        lab.kill(host).await;
        lab.start(host).await;
        self.assert_stays_stopped(self.members).await;
        self.exec_with_helpers(self.members, "find $data -name removed | grep .").await;
        self.assert_healthy().await;
    }

    /// Asserts that etcd does not start on the host. Polls for longer than a container runtime needs to start etcd
    /// after a boot.
    async fn assert_stays_stopped(&self, host: usize) {
        let script = "for n in $(seq 50); do pgrep -af '^(/usr/local/bin/)?etcd( --|$)' || true; sleep 0.5; done";
        assert_eq!(self.exec_with_helpers(host, script).await, "", "etcd started on host {host}");
    }

    /// Powers off all members except the first, and returns the parameters of a quorum recovery.
    pub(super) async fn lose_quorum(&mut self) -> Value {
        let env = &self.cluster.env;
        let lost = 1..std::mem::replace(&mut self.members, 1);
        for host in &env.lab.hosts()[lost.clone()] {
            env.lab.kill(host).await;
        }
        json!({"cluster": self.cluster.id, "unfenced": &env.host_ids[lost]})
    }

    pub(super) async fn recover(&self, params: Value) {
        let operation = self.run_until("waiting", "rescue_cluster", params).await;
        self.open_to_clients(&operation).await;
        self.assert_healthy().await;
    }

    /// Boots a host that a recovery excluded, and waits until the console has stopped its member.
    pub(super) async fn boot_and_wait_until_fenced(&self, host: usize) {
        self.cluster.env.lab.start(self.cluster.host(host)).await;
        self.cluster.wait_until_host_is_idle(host).await;
        assert_eq!(
            self.exec_with_helpers(host, "pgrep -af '^(/usr/local/bin/)?etcd( --|$)' || true").await,
            "",
            "host {host} is not fenced"
        );
    }

    /// Adds the hosts that a recovery excluded as members again.
    pub(super) async fn rejoin(&mut self) {
        let lost = self.members..self.cluster.env.host_ids.len();
        join_all(lost.clone().map(|host| self.boot_and_wait_until_fenced(host))).await;
        for host in lost {
            self.run("add_member", self.cluster.add_member_params(host)).await;
            self.members += 1;
            self.assert_healthy().await;
        }
    }

    pub(super) async fn assert_restore_and_recovery_survive_sigkill(&mut self) {
        let params = self.prepare_restore().await;
        let operation = self.cluster.env.app.start_operation("restore_in_place", params).await;
        run_stage("restore", sigkill_in_every_step(&mut self.cluster.env, &operation)).await;
        self.assert_restored().await;
        let params = self.lose_quorum().await;
        let operation = self.cluster.env.app.start_operation("rescue_cluster", params).await;
        run_stage("recovery", sigkill_in_every_step(&mut self.cluster.env, &operation)).await;
        self.assert_healthy().await;
    }

    pub(super) async fn assert_restore_and_recovery_survive_power_loss(&mut self) {
        let lab = &self.cluster.env.lab;
        join_all(lab.hosts().iter().map(|host| lab.use_volatile_disk(host))).await;
        self.assert_healthy().await;

        let params = self.prepare_restore().await;
        run_stage("restore", self.run_with_power_loss("restore_in_place", params, 1)).await;
        self.assert_restored().await;
        let params = self.lose_quorum().await;
        run_stage("recovery", self.run_with_power_loss("rescue_cluster", params, 0)).await;
        self.assert_healthy().await;
    }

    /// Runs an operation, and cuts the power of `host` after its data has been moved aside. If etcd started at that
    /// point, it would create an empty member. Cuts the power again right after the operation.
    async fn run_with_power_loss(&mut self, kind: &str, params: Value, host: usize) {
        let env = &mut self.cluster.env;
        let plan = env.app.plan(kind, params).await;
        let place_data_step =
            plan["steps"].items().position(|step| step["key"] == "place").expect("the step that places the data");
        // Abort the console at that step, so that the power loss always occurs there. Each step logs two entries.
        env.app.restart_with_abort(place_data_step * 2 + 1).await;
        let operation = text(&env.app.post("/operations", start_request_body(kind, &plan)).await["operation"]);
        env.app.wait_for_exit(TIMEOUT).await;
        env.lab.kill(&env.lab.hosts()[host]).await;
        env.app.launch_without_abort().await;
        self.wait_and_assert_state(&operation, "stuck").await;
        self.cluster.env.lab.start(self.cluster.host(host)).await;
        self.assert_stays_stopped(host).await;
        self.cluster.env.app.apply_action(&operation, "retry").await;
        self.wait_and_assert_state(&operation, "waiting").await;
        self.open_to_clients(&operation).await;

        self.cluster.env.lab.kill(self.cluster.host(host)).await;
        self.cluster.env.lab.start(self.cluster.host(host)).await;
    }
}
