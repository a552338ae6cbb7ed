//! Tests on real hosts: the binary installs real clusters over SSH. They fail without the lab, which `make soak`
//! starts.

mod adopt;
mod adopt_broken;
mod alerts;
mod authentication;
mod auto_reclaim;
mod back_to_back;
mod certificates;
mod claims;
mod cleanup;
mod clients;
mod cluster;
mod company_hosts;
mod connection;
mod console_loss;
mod container_layouts;
mod containers;
mod containers_fixture;
mod crash;
mod ctl;
mod ctl_changes;
mod distance;
mod dnf;
mod download_failures;
mod downloads;
mod drills;
mod firewalls;
mod foreign;
mod forget;
mod host_directory;
mod host_failures;
mod host_tasks;
mod incidents;
mod install;
mod install_failures;
mod install_tls;
mod join;
mod journals;
mod jump;
mod keys;
mod large_databases;
mod layouts;
mod listeners;
mod many_hosts;
mod map;
mod matrix;
mod member_failures;
mod membership;
mod minimal_hosts;
mod mirror;
mod moves;
mod new_addresses;
mod outcomes;
mod packages;
mod patroni;
mod playbook_effects;
mod point_in_time;
#[cfg(test)]
mod power_cuts;
mod read_only;
mod reboots;
mod release_lines;
mod rescue;
mod rescue_membership;
mod rescue_writes;
mod restore;
mod restore_new_without_etcdutl;
mod restore_without_etcdutl;
mod restored_data;
mod restored_users;
mod restored_v2;
mod rotate_ssh_key;
mod secrets;
mod secured;
mod selinux;
mod several_clusters;
mod several_clusters_join;
mod shared_hosts;
mod soak;
mod soak_campaign;
mod soak_drift;
mod space;
mod ssh_keys;
mod static_pods;
mod static_pods_stacked;
mod support_bundle;
mod tls_operations;
mod trust;
mod undo;
mod unit;
mod upgrade;
mod upgrade_clients;
mod uploaded_snapshots;
mod urls;
mod writer;

use crate::support::start_process;
use quorate_testkit::app::{App, OPERATION_TIMEOUT as TIMEOUT, text};
use quorate_testkit::disk::VolatileDisk;
use quorate_testkit::lab::{Lab, LabHost, logins};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Reserved lab hosts, registered with a dedicated console process.
pub(crate) struct LabEnv {
    pub(crate) app: App,
    pub(crate) lab: Lab,
    pub(crate) host_ids: Vec<String>,
    /// The directory of the console's data: either an ordinary one, or a disk for power cuts.
    _dir: Option<TempDir>,
    disk: Option<VolatileDisk>,
}

impl LabEnv {
    /// Reserves `hosts` fresh hosts and registers them with the login that has passwordless sudo.
    pub(crate) async fn new(hosts: usize) -> Self {
        Self::with_login(hosts, logins::SUDO, &[]).await
    }

    pub(crate) async fn with_login(hosts: usize, login: &str, environment: &[(&str, &str)]) -> Self {
        Self::unauthorized(hosts, environment).await.register_hosts(login).await
    }

    async fn register_hosts(mut self, login: &str) -> Self {
        self.authorize().await;
        let targets: Vec<_> = self.lab.hosts().iter().map(|host| (host.target(login), host.name.clone())).collect();
        self.host_ids = self.app.register(&targets).await;
        self
    }

    /// Reserves hosts that authorize the console's SSH key, and registers none of them.
    async fn with_unregistered_hosts(hosts: usize) -> Self {
        let env = Self::unauthorized(hosts, &[]).await;
        env.authorize().await;
        env
    }

    /// Reserves hosts and starts a console that cannot log in to them yet.
    async fn unauthorized(hosts: usize, environment: &[(&str, &str)]) -> Self {
        let lab = Lab::reserve(hosts).await;
        let (dir, app) = start_process(environment).await;
        Self { app, lab, host_ids: Vec::new(), _dir: Some(dir), disk: None }
    }

    async fn authorize(&self) {
        self.lab.authorize(&text(&self.app.get("/ssh-key").await["public_key"])).await;
    }

    /// Returns the parameters to install a cluster on all hosts from the lab's mirror. Without TLS and a schedule, a test
    /// can use plain etcdctl and count its own snapshots.
    pub(crate) fn install_params(&self, name: &str) -> Value {
        let hosts = self.host_ids.iter().zip(self.lab.hosts());
        let members: Vec<Value> = hosts.map(|(id, host)| json!({"host": id, "name": host.name})).collect();
        json!({"name": name, "members": members, "version": "3.5.16", "download_url": self.lab.mirror(),
               "scheme": "http", "daily_backup": false})
    }

    /// Installs the cluster `demo` on all hosts, and returns the details of the operation.
    async fn install(&self) -> Value {
        self.app.run("install_cluster", self.install_params("demo")).await
    }

    /// Returns the install parameters of `demo`, with the fields of `changes` replaced.
    fn install_params_with(&self, changes: &Value) -> Value {
        let mut params = self.install_params("demo");
        params.as_object_mut().expect("object").extend(changes.as_object().expect("object").clone());
        params
    }

    /// Asserts that every host has the standard installation and that all members are healthy and listed.
    pub(crate) async fn assert_installed(&self) {
        for host in self.lab.hosts() {
            assert_installed_on_host(&self.lab, host).await;
        }
        let first = &self.lab.hosts()[0];
        let endpoints: Vec<String> = self.lab.hosts().iter().map(|h| format!("http://{}:2379", h.address)).collect();
        let etcdctl = format!("etcdctl --endpoints={} --command-timeout=5s", endpoints.join(","));
        self.lab.exec(first, &format!("{etcdctl} endpoint health")).await;
        let members = self.lab.exec(first, &format!("{etcdctl} member list")).await;
        assert_eq!(members.lines().count(), self.lab.hosts().len(), "{members}");
    }
}

/// Asserts the standard installation on one host: paths, owners, modes, configuration and unit state.
async fn assert_installed_on_host(lab: &Lab, host: &LabHost) {
    let stat = lab
        .exec(host, "stat -c '%n %U:%G %a' /usr/bin/etcd /usr/bin/etcdctl /usr/bin/etcdutl /etc/etcd /etc/etcd/etcd.conf /var/lib/etcd")
        .await;
    let expected = "/usr/bin/etcd root:root 755\n/usr/bin/etcdctl root:root 755\n/usr/bin/etcdutl root:root 755\n\
                  /etc/etcd etcd:etcd 755\n/etc/etcd/etcd.conf etcd:etcd 644\n/var/lib/etcd etcd:etcd 700\n";
    assert_eq!(stat, expected, "on {}", host.name);
    let conf = lab.exec(host, "cat /etc/etcd/etcd.conf").await;
    assert!(conf.contains(&format!("name: '{}'", host.name)), "{conf}");
    assert!(conf.contains("initial-cluster-state: 'existing'"), "{conf}");
    let unit = lab.exec(host, "systemctl is-active etcd; systemctl is-enabled etcd").await;
    assert_eq!(unit, "active\nenabled\n", "on {}", host.name);
    let script = "ls /var/lib/quorate-host/releases /var/lib/quorate-host/jobs 2>/dev/null | grep -v : || true";
    let leftovers = lab.exec(host, script).await;
    assert_eq!(leftovers.trim(), "", "leftover archives or jobs on {}", host.name);
}
