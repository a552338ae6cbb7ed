//! New members copy the layout of an adopted cluster.

use super::TIMEOUT;
use super::cluster::LabCluster;
use quorate_testkit::app::text;
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

/// A script that lists the files and directories that any layout creates, with their owners and modes. It omits member
/// data, which is never deleted.
const LIST_FILES_SCRIPT: &str = "find /etc/etcd* /etc/ssl/etcd /usr/bin/etcd* /usr/local/bin /etc/systemd/system/etcd* \
    /usr/lib/systemd/system/etcd* /etc/systemd/system/*.wants/etcd* -printf '%p %u:%g %m\n' 2>/dev/null | sort; true";

impl LabCluster {
    /// Returns the check called `name` from the plan that adds a member on `host`.
    async fn find_add_member_check(&self, host: usize, name: &str) -> Value {
        let plan = self.plan("add_member", self.add_member_params(host)).await;
        plan["checks"].find_by("name", name).clone()
    }

    /// Stops the member on `host` and replaces it on the same host.
    async fn replace_in_place(&self, host: usize, voters: usize) {
        let view = self.view().await;
        let member = view["members"].items().find(|member| member["host"] == self.env.host_ids[host]);
        let id = text(&member.expect("a member on the host")["id"]);
        self.exec(host, "systemctl stop etcd").await;
        self.wait_for_voters(voters - 1, voters).await;
        self.run("replace_member", self.replace_member_params(&id, host)).await;
        self.wait_healthy(voters).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_copies_the_layout_and_gets_its_own_certificate() {
    let cluster = LabCluster::adopted("env-root", 2, 1).await;
    let (old_name, new_name) = (&cluster.env.lab.hosts()[0].name, &cluster.env.lab.hosts()[1].name);
    let refusal = cluster.find_add_member_check(1, "certificate").await;
    assert!(refusal["verdict"] == "fail" && text(&refusal["advice"]).contains("import"), "{refusal}");

    cluster.import_ca().await;
    let added = cluster.run("add_member", cluster.add_member_params(1)).await;
    assert!(!added.to_string().contains("PRIVATE KEY"));
    cluster.wait_healthy(2).await;
    cluster.env.etcdctl(1, "put through new").await;
    let files_script =
        "stat -c '%n %U:%G %a' /etc/etcd.env /etc/ssl/etcd/* /usr/local/bin/etcd; cat /etc/systemd/system/etcd.service";
    assert_eq!(cluster.exec(1, files_script).await, cluster.exec(0, files_script).await.replace(old_name, new_name));
    let key = "sha256sum </etc/ssl/etcd/$(cd /etc/ssl/etcd; ls *.key)";
    assert_ne!(cluster.exec(1, key).await, cluster.exec(0, key).await);
    assert_eq!(cluster.exec(1, "ls -d /usr/bin/etcd /etc/etcd 2>/dev/null; getent passwd etcd; true").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_member_of_a_debian_cluster_uses_the_package_if_available() {
    let cluster = LabCluster::adopted("debian", 3, 1).await;
    let package_state_script = "dpkg-query --show --showformat '${db:Status-Status} ' etcd-server 2>/dev/null
        systemctl show --property=FragmentPath --value etcd | sed s,^/usr,,; systemctl is-enabled etcd; ls /var/lib/etcd/default";
    cluster.exec(1, "apt-get update").await;
    cluster.run("add_member", cluster.add_member_params(1)).await;
    assert_eq!(
        cluster.exec(1, package_state_script).await,
        "installed /lib/systemd/system/etcd.service\nenabled\nmember\n"
    );

    assert_eq!(cluster.find_add_member_check(2, "package").await["verdict"], "warn");
    cluster.run("add_member", cluster.add_member_params(2)).await;
    assert_eq!(cluster.exec(2, package_state_script).await, "/etc/systemd/system/etcd.service\nenabled\nmember\n");
    cluster.wait_healthy(3).await;
    cluster.replace_in_place(1, 3).await;
    assert_eq!(cluster.env.etcdctl(1, "member list").await.lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_members_advertise_host_names_if_existing_members_do() {
    let cluster = LabCluster::adopted("host-names", 3, 1).await;
    let mut params = cluster.add_member_params(1);
    params["members"] = json!([{"host": cluster.env.host_ids[1]}, {"host": cluster.env.host_ids[2]}]);
    cluster.run("add_member", params).await;
    cluster.wait_healthy(3).await;
    let members = cluster.env.etcdctl(2, "member list").await;
    let listed = cluster.exec(1, "grep ^initial-cluster: /etc/etcd/etcd.conf").await;
    for host in cluster.env.lab.hosts() {
        assert!(members.contains(&format!("http://{0}:2380, http://{0}:2379", host.name)), "{members}");
        assert!(listed.contains(&format!("=http://{}:2380", host.name)), "{listed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_replaced_on_the_same_host_reuses_its_certificate_if_the_ca_key_is_unavailable() {
    let cluster = LabCluster::adopted("flags", 3, 3).await;
    let files_script = "sha256sum /etc/etcd/own.*";
    let before = cluster.exec(2, files_script).await;
    cluster.replace_in_place(2, 3).await;
    cluster.env.etcdctl(2, "put through new").await;
    assert_eq!(cluster.exec(2, files_script).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_add_member_rollback_removes_the_etcd_files_and_user_from_the_new_host() {
    for layout in ["env-tls+fast", "debian"] {
        let mut cluster = LabCluster::adopted(layout, 2, 1).await;
        cluster.import_ca().await;
        cluster.exec(1, "apt-get update").await;
        let before = cluster.exec(1, LIST_FILES_SCRIPT).await;
        let plan = cluster.plan("add_member", cluster.add_member_params(1)).await;
        let start =
            plan["steps"].items().position(|step| text(&step["key"]).starts_with("start_")).expect("start step");
        // The console exits before the step that starts etcd. The test then creates a WAL directory in the data
        // directory, so that the step fails when the console restarts.
        cluster.env.app.restart_with_abort(2 * start + 1).await;
        let operation = cluster.env.app.start_operation("add_member", cluster.add_member_params(1)).await;
        cluster.env.app.wait_for_exit(TIMEOUT).await;
        let wal = if layout == "debian" { "/var/lib/etcd/default/wal" } else { "/var/lib/etcd/wal" };
        cluster.exec(1, &format!("mkdir {wal}")).await;
        cluster.env.app.launch_without_abort().await;
        let app = &cluster.env.app;
        app.wait_and_assert_state(&operation, "stuck").await;
        cluster.exec(1, &format!("rmdir {wal}")).await;
        app.roll_back(&operation).await;
        assert_eq!(cluster.exec(1, LIST_FILES_SCRIPT).await, before, "{layout}");
        let list_leftovers = "ls -d /var/lib/etcd /etc/default/etcd 2>/dev/null; getent passwd etcd; true";
        assert_eq!(cluster.exec(1, list_leftovers).await, "", "{layout}");
        assert_eq!(cluster.env.etcdctl(0, "member list").await.lines().count(), 1, "{layout}");
    }
}
