//! Power cuts of the console and the hosts, on disks that lose unsynced data.

mod recovery;
mod soak;

use super::cluster::LabCluster;
use super::install_tls::assert_mutual_tls;
use super::{LabEnv, TIMEOUT};
use futures::future::join_all;
use quorate_testkit::app::{App, is_active};
use quorate_testkit::disk::VolatileDisk;
use quorate_testkit::http::http_client;
use quorate_testkit::json::ValueExt;
use quorate_testkit::lab::{Lab, LabHost, logins};
use quorate_testkit::until::until;
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const ENVIRONMENT: [(&str, &str); 2] =
    [("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000"), ("QUORATE_REBOOT_WAIT_SECONDS", "60")];

/// Prints the name, owner, mode and checksum of each file that an operation can change, except for etcd's own files.
const LIST_FILES_SCRIPT: &str = r"find /etc /usr/bin/etcd* /usr/bin/.quorate* /usr/lib/systemd/system/etcd* \
    /var/lib/etcd* /var/lib/quorate-* /var/lib/dpkg/status /home/ops/.ssh \
    -path '*/member/*' -prune -o -printf '%p %u:%g %m %l\n' -type f -exec cksum {} + 2>/dev/null; true";

pub(super) fn number_from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

impl LabEnv {
    /// Like `new`, with the console and each host on a disk that loses unsynced data.
    pub(super) async fn with_volatile_disks(hosts: usize) -> Self {
        let lab = Lab::reserve(hosts).await;
        join_all(lab.hosts().iter().map(|host| lab.use_volatile_disk(host))).await;
        let disk = VolatileDisk::create();
        let app = App::start(env!("CARGO_BIN_EXE_quorate"), &disk.path().join("data"), &ENVIRONMENT).await;

        let env = Self { app, lab, host_ids: Vec::new(), _dir: None, disk: Some(disk) };
        let env = env.register_hosts(logins::SUDO).await;
        env.sync_hosts().await;
        env
    }

    /// Saves the changes that the test itself has made on the hosts.
    pub(super) async fn sync_hosts(&self) {
        join_all(self.lab.hosts().iter().map(|host| self.lab.exec(host, "sync -f /"))).await;
    }

    /// Waits until a randomly chosen step of the operation has started, plus a random delay.
    pub(super) async fn wait_for_random_moment(&self, operation: &str, random: &mut StdRng) {
        let steps = self.app.get(&format!("/operations/{operation}")).await["steps"].items().count();
        // Draw a fraction instead of an index, so that the number of steps does not change the random sequence.
        let step = random.random_range(0..1000) * steps / 1000;
        self.wait_for_moment_in_step(operation, step, random).await;
    }

    async fn wait_for_moment_in_step(&self, operation: &str, step: usize, random: &mut StdRng) {
        let path = format!("/operations/{operation}");
        until(TIMEOUT, "the step starts", async || {
            sleep(Duration::from_millis(50)).await;
            let detail = self.app.get(&path).await;
            if detail["summary"]["state"] == "waiting" {
                self.app.apply_action(operation, "proceed").await;
                return false;
            }
            detail["steps"][step] != "waiting" || !is_active(&detail)
        })
        .await;
        sleep(Duration::from_millis(random.random_range(0..400))).await;
    }

    /// Cuts the power of the console and of `hosts`, and boots the hosts. The console stays off.
    pub(super) async fn cut_power(&mut self, hosts: &[LabHost]) {
        self.app.kill().await;
        join_all(hosts.iter().map(|host| self.lab.kill(host))).await;
        self.disk.as_ref().expect("a volatile disk").cut_power();

        join_all(hosts.iter().map(|host| self.lab.start(host))).await;
    }

    async fn list_files(&self, hosts: &[LabHost]) -> BTreeSet<String> {
        let mut files = BTreeSet::new();
        for host in hosts {
            let list = self.lab.exec(host, LIST_FILES_SCRIPT).await;
            assert!(list.contains(" /etc/passwd\n"), "{list}");
            files.extend(list.lines().map(|line| format!("{}: {line}", host.name)));
        }
        files
    }

    /// Cuts the power while no operation runs. Asserts that no file on `hosts` and no audit record is lost.
    async fn assert_power_cut_loses_nothing(&mut self, hosts: &[LabHost]) {
        let audit = self.app.get("/audit").await;
        let before = self.list_files(hosts).await;

        self.cut_power(hosts).await;
        let after = self.list_files(hosts).await;
        let lost: Vec<_> = before.difference(&after).collect();
        let returned: Vec<_> = after.difference(&before).collect();
        assert!(before == after, "only before the power cut: {lost:#?}\nonly after it: {returned:#?}");

        self.app.launch().await;
        let newest = &audit["events"][0];
        assert!(self.app.get("/audit").await["events"].items().any(|event| event == newest), "lost: {newest}");
    }

    async fn download(&self, path: &str) -> Vec<u8> {
        let request = http_client().get(self.app.url(&format!("/api/v1{path}"))).bearer_auth(self.app.token());
        request.send().await.unwrap().error_for_status().unwrap().bytes().await.unwrap().to_vec()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn smoke_tls_install_and_a_snapshot_survive_a_power_cut() {
    let env = LabEnv::with_volatile_disks(2).await;
    let hosts = env.lab.hosts().to_vec();
    let params = env.install_params_with(&json!({"scheme": "https"}));
    let mut cluster = LabCluster::install(env, 2, params).await;
    let snapshot = cluster.start_snapshot().await;
    cluster.env.app.wait_for(&snapshot, |snapshot: &Value| snapshot["state"] == "good").await;
    let file = cluster.env.download(&format!("{snapshot}/file")).await;
    // The kernel can write the file back at any time, and the next sync of any other file would then save it.
    cluster.env.lab.pause(&hosts[0]).await;
    cluster.exec(0, "echo unsynced >/srv/control").await;

    cluster.env.assert_power_cut_loses_nothing(&hosts).await;

    assert_eq!(cluster.exec(0, "cat /srv/control; true").await, "", "the disk kept unsynced data");
    assert!(cluster.env.download(&format!("{snapshot}/file")).await == file);
    cluster.wait_healthy(2).await;
    assert_mutual_tls(&cluster.env).await;
    cluster.env.app.post(&format!("/clusters/{}/client-certificates", cluster.id), json!({"name": "app"})).await;
}
