//! Every operation on every layout of `layouts.sh`, verified with etcdctl and by a reboot of all members.

use super::TIMEOUT;
use super::cluster::LabCluster;
use futures::FutureExt;
use futures::future::join_all;
use quorate_testkit::app::text;
use quorate_testkit::etcd::link_etcd_binaries;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::panic::AssertUnwindSafe;
use std::time::Instant;

const QUOTA_BYTES: &str = "4294967296";

/// An adopted cluster with the key `kept`. The first host always stays a member, because etcdctl runs there.
struct LayoutFixture {
    cluster: LabCluster,
    /// Indexes of the hosts that run members.
    members: Vec<usize>,
    snapshot: String,
}

impl LayoutFixture {
    async fn adopt(layout: &str, hosts: usize, members: usize) -> Self {
        let cluster = LabCluster::adopted(layout, hosts, members).await;
        if let Some(version) = layout.split('+').find_map(|variant| variant.strip_prefix('v')) {
            link_etcd_binaries(cluster.env.app.data_dir(), version);
        }
        cluster.import_ca().await;
        cluster.env.etcdctl(0, "put kept yes").await;
        let fixture = Self { cluster, members: (0..members).collect(), snapshot: String::new() };
        if layout.starts_with("debian") {
            fixture.cluster.exec(hosts - 1, "apt-get update").await;
        }
        fixture
    }

    async fn member_id(&self, index: usize) -> String {
        let view = self.cluster.view().await;
        let member = view["members"].items().find(|member| member["host"] == self.cluster.env.host_ids[index]);
        text(&member.unwrap_or_else(|| panic!("no member on host {index}: {view}"))["id"])
    }

    /// Asserts that exactly the expected members vote, and that each accepts a write and has the data.
    async fn verify_members(&self) {
        let env = &self.cluster.env;
        let list = env.etcdctl(0, "member list").await;
        let voters = list.lines().filter(|line| line.contains(", started, ") && line.ends_with(", false"));
        assert_eq!((voters.count(), list.lines().count()), (self.members.len(), self.members.len()), "{list}");
        for &index in &self.members {
            env.etcdctl(index, "--command-timeout=30s put written yes").await;
            assert_eq!(env.etcdctl(index, "get kept --print-value-only").await, "yes\n", "on host {index}");
        }
        self.cluster.wait_healthy(self.members.len()).await;
    }

    async fn exec_on_members(&self, script: &str) -> Vec<String> {
        join_all(self.members.iter().map(|&index| self.cluster.exec(index, script))).await
    }

    /// Waits until the console has stopped the former member on this host.
    async fn wait_until_member_stopped(&self, index: usize) {
        self.cluster.wait_until_host_is_idle(index).await;
        let state = self.cluster.exec(index, "systemctl is-active etcd; systemctl is-enabled etcd; true").await;
        assert_eq!(state, "inactive\ndisabled\n", "on host {index}");
    }

    async fn snapshot(&mut self) {
        self.snapshot = self.cluster.take_verified_snapshot_id().await;
        let bundle = self.cluster.env.app.get(&format!("/snapshots/{}/bundle", self.snapshot)).await;
        let complete =
            bundle["members"].items().filter(|m| m["problem"] == "" && m["files"].to_string().contains(":2380"));
        assert_eq!(complete.count(), self.members.len(), "{bundle}");
    }

    async fn rolling_restart(&self) {
        let invocation_id_script = "systemctl show --property=InvocationID etcd";
        let before = self.exec_on_members(invocation_id_script).await;
        self.cluster.run("rolling_restart", self.cluster.params()).await;
        assert!(
            self.exec_on_members(invocation_id_script).await.iter().all(|id| !before.contains(id)),
            "a member was not restarted"
        );
    }

    async fn edit_settings(&self) {
        self.cluster
            .run("edit_settings", json!({"cluster": self.cluster.id, "settings": {"quota": QUOTA_BYTES}}))
            .await;
        self.assert_quota().await;
    }

    /// Asserts that every member runs with `QUOTA_BYTES`, using the effective settings that etcd logs when it starts.
    async fn assert_quota(&self) {
        let log =
            "journalctl --output=cat _SYSTEMD_INVOCATION_ID=$(systemctl show --property=InvocationID --value etcd)";
        for log in self.exec_on_members(&format!("journalctl --sync; {log} | grep 'starting an etcd server'")).await {
            assert!(log.contains(&format!("\"quota-backend-bytes\":{QUOTA_BYTES}")), "{log}");
        }
    }

    async fn restore(&self) {
        let env = &self.cluster.env;
        env.etcdctl(0, "del kept").await;
        env.etcdctl(0, "put later yes").await;
        let params = json!({"cluster": self.cluster.id, "snapshot": self.snapshot});
        self.cluster.run_and_proceed("restore_in_place", params).await;
        assert_eq!(env.etcdctl(0, "get later").await, "");
    }

    async fn add(&mut self, hosts: &[usize]) {
        let mut params = self.cluster.add_member_params(hosts[0]);
        params["members"] = hosts.iter().map(|&index| json!({"host": self.cluster.env.host_ids[index]})).collect();
        self.cluster.run("add_member", params).await;
        self.members.extend(hosts);
    }

    async fn remove(&mut self, index: usize) {
        let params = json!({"cluster": self.cluster.id, "member": self.member_id(index).await});
        self.cluster.run("remove_member", params).await;
        self.members.retain(|&member| member != index);
        self.wait_until_member_stopped(index).await;
    }

    async fn replace(&mut self, failed: usize, replacement: usize) {
        let id = self.member_id(failed).await;
        self.cluster.env.lab.kill(self.cluster.host(failed)).await;
        self.cluster.wait_for_voters(self.members.len() - 1, self.members.len()).await;
        self.cluster.run("replace_member", self.cluster.replace_member_params(&id, replacement)).await;
        self.members.retain(|&member| member != failed);
        self.members.push(replacement);
    }

    /// Powers off all members except the first and recovers quorum. Returns the indexes of the powered-off hosts.
    async fn recover_quorum(&mut self) -> Vec<usize> {
        let lost = self.members.split_off(1);
        for &index in &lost {
            self.cluster.env.lab.kill(self.cluster.host(index)).await;
        }
        let unfenced: Vec<&String> = lost.iter().map(|&index| &self.cluster.env.host_ids[index]).collect();
        self.cluster.run_and_proceed("rescue_cluster", json!({"cluster": self.cluster.id, "unfenced": unfenced})).await;
        lost
    }

    /// Boots the `lost` hosts with their old data, waits until they are fenced, and adds them as members again.
    async fn rejoin_lost_hosts(&mut self, lost: &[usize]) {
        join_all(lost.iter().map(|&index| self.cluster.env.lab.start(self.cluster.host(index)))).await;
        join_all(lost.iter().map(|&index| self.wait_until_member_stopped(index))).await;
        self.add(lost).await;
    }

    async fn reboot(&self) {
        let lab = &self.cluster.env.lab;
        for &index in &self.members {
            lab.kill(self.cluster.host(index)).await;
        }
        join_all(self.members.iter().map(|&index| lab.start(self.cluster.host(index)))).await;
        until(TIMEOUT, "every member is ready", async || {
            self.exec_on_members("systemctl is-active etcd; true").await.iter().all(|state| state == "active\n")
        })
        .await;
        self.assert_quota().await;
    }

    async fn run(&mut self, operation: &str) {
        match operation {
            "adopt" => {}
            "snapshot" => self.snapshot().await,
            "rolling restart" => self.rolling_restart().await,
            "settings" => self.edit_settings().await,
            "restore" => self.restore().await,
            "add" => self.add(&[3]).await,
            "remove" => self.remove(2).await,
            "replace" => self.replace(3, 2).await,
            "quorum recovery" => {
                let lost = self.recover_quorum().await;
                self.verify_members().await;
                self.rejoin_lost_hosts(&lost).await;
            }
            _ => self.reboot().await,
        }
        self.verify_members().await;
    }

    /// Whether a failure has left the cluster unusable for further operations.
    async fn is_broken(&self) -> bool {
        let operations = self.cluster.env.app.get("/operations").await;
        let unfinished = |operation: &Value| operation["state"] != "done";
        operations.items().any(unfinished) || self.cluster.view().await["tolerance"]["healthy"] != self.members.len()
    }
}

/// Runs every operation on `layout`. If an operation fails but leaves the cluster usable, the run continues, so that it
/// reports as many failures as possible.
async fn run_all_operations(layout: &str) {
    let mut fixture = LayoutFixture::adopt(layout, 4, 3).await;
    let mut failed = Vec::new();
    let operations = [
        "adopt",
        "snapshot",
        "rolling restart",
        "settings",
        "restore",
        "add",
        "remove",
        "replace",
        "quorum recovery",
        "reboot",
    ];
    for operation in operations {
        let started = Instant::now();
        if matches!(operation, "remove" | "replace") && failed.contains(&"add") {
            eprintln!("{layout}: {operation}: skipped");
        } else if AssertUnwindSafe(fixture.run(operation)).catch_unwind().await.is_ok() {
            eprintln!("{layout}: {operation}: passed in {:.1?}", started.elapsed());
        } else {
            eprintln!("{layout}: {operation}: FAILED");
            failed.push(operation);
            assert!(!fixture.is_broken().await, "{layout}: {failed:?} failed; the remaining operations cannot run");
        }
    }
    assert!(failed.is_empty(), "{layout}: {failed:?} failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_tls_cluster_with_an_env_file_supports_adding_a_member_restoring_and_recovering_quorum() {
    let mut fixture = LayoutFixture::adopt("env-tls+fast+no-loopback+secure-path", 3, 2).await;
    fixture.add(&[2]).await;
    fixture.verify_members().await;
    fixture.run("snapshot").await;
    fixture.run("restore").await;
    fixture.recover_quorum().await;
    fixture.verify_members().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_unit_with_etcd_flags_is_unchanged_after_undoing_a_restore_and_after_an_uninstall() {
    let mut fixture = LayoutFixture::adopt("flags+wal-dir", 2, 2).await;
    fixture.run("snapshot").await;
    let checksums_script = "find /etc/etcd /etc/systemd/system/etcd.service* -type f -exec sha256sum {} + | sort";
    let before = fixture.exec_on_members(checksums_script).await;
    let (cluster, app) = (&fixture.cluster, &fixture.cluster.env.app);
    cluster.env.etcdctl(0, "put later yes").await;
    let assert_unchanged = async || {
        fixture.verify_members().await;
        assert_eq!(cluster.env.etcdctl(0, "get later --print-value-only").await, "yes\n");
        assert_eq!(fixture.exec_on_members(checksums_script).await, before);
    };

    let params = json!({"cluster": cluster.id, "snapshot": fixture.snapshot});
    let restore = app.run_until("waiting", "restore_in_place", params.clone()).await;
    app.roll_back(&restore).await;
    assert_unchanged().await;

    cluster.run_and_proceed("restore_in_place", params).await;
    cluster.run("return_from_restore", cluster.params()).await;
    assert_unchanged().await;

    cluster.run("uninstall_cluster", cluster.params()).await;
    assert_eq!(fixture.exec_on_members(checksums_script).await, before);
    assert_eq!(
        fixture.exec_on_members("ls /srv/fast/wal; ls -d /var/lib/etcd/member 2>/dev/null; true").await,
        ["", ""]
    );
}

macro_rules! layouts {
    ($($name:ident: $layout:literal,)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            run_all_operations($layout).await;
        }
    )*};
}

layouts! {
    soak_debian: "debian",
    soak_rpm: "rpm",
    soak_env_tls: "env-tls",
    soak_env_root: "env-root",
    soak_flags: "flags",
    soak_yaml: "yaml",
    soak_yaml_tls: "yaml-tls",
    soak_host_names: "host-names",
    soak_any_address: "any-address",
    soak_login_wal_dir_and_linked_data: "env-tls+fast+login+wal-dir+data-link",
    soak_mounted_data: "rpm+data-mount",
    soak_etcd_3_5: "yaml-tls+login+v3.5.37",
    soak_etcd_3_6: "flags+login+v3.6.18",
    soak_etcd_3_7: "env-tls+fast+login+v3.7.5",
}
