//! New members copy the layout of an adopted cluster.

use super::{PATIENCE, cluster::Cluster, soak::ABORT};
use quorate_testkit::app::text;
use serde_json::{Value, json};

/// The files, directories and accounts that any of the layouts creates. Member data is never deleted, so it is left out.
const FILES: &str = "find /etc/etcd* /etc/ssl/etcd /usr/bin/etcd* /usr/local/bin /etc/systemd/system/etcd* \
    /usr/lib/systemd/system/etcd* /etc/systemd/system/*.wants/etcd* -printf '%p %u:%g %m\n' 2>/dev/null | sort; true";

impl Cluster {
    async fn on_host(&self, host: usize, script: &str) -> String {
        self.site.lab.exec(&self.site.lab.hosts()[host], script).await
    }

    /// The check with this name in the plan that adds `host`.
    async fn add_check(&self, host: usize, name: &str) -> Value {
        let plan = self.plan("add_member", self.add(host)).await;
        let found = plan["checks"].as_array().expect("checks").iter().find(|check| check["name"] == name);
        found.unwrap_or_else(|| panic!("no check {name} in {}", plan["checks"])).clone()
    }

    /// Stops the member on `host` and replaces it on the same host.
    async fn replace_in_place(&self, host: usize, name: &str, voters: usize) {
        let view = self.view().await;
        let member = view["members"].as_array().expect("members").iter().find(|member| member["name"] == name);
        let id = text(&member.expect(name)["id"]);
        self.on_host(host, "systemctl stop etcd").await;
        self.voters(voters - 1, voters).await;
        self.run("replace_member", self.replace(&id, host)).await;
        self.healthy(voters).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_copies_the_layout_and_gets_its_own_certificate() {
    let cluster = Cluster::adopted("env-root", 2, 1).await;
    let (old, new) = (&cluster.site.lab.hosts()[0].name, &cluster.site.lab.hosts()[1].name);
    let refusal = cluster.add_check(1, "certificate").await;
    assert!(refusal["verdict"] == "fail" && text(&refusal["advice"]).contains("import"), "{refusal}");

    cluster.import_ca().await;
    let done = cluster.run("add_member", cluster.add(1)).await;
    assert!(!done.to_string().contains("PRIVATE KEY"));
    cluster.healthy(2).await;
    cluster.site.etcdctl(1, "put through new").await;
    let files =
        "stat -c '%n %U:%G %a' /etc/etcd.env /etc/ssl/etcd/* /usr/local/bin/etcd; cat /etc/systemd/system/etcd.service";
    assert_eq!(cluster.on_host(1, files).await, cluster.on_host(0, files).await.replace(old, new));
    let key = "sha256sum </etc/ssl/etcd/$(cd /etc/ssl/etcd; ls *.key)";
    assert_ne!(cluster.on_host(1, key).await, cluster.on_host(0, key).await);
    assert_eq!(cluster.on_host(1, "ls -d /usr/bin/etcd /etc/etcd 2>/dev/null; getent passwd etcd; true").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_debian_cluster_gets_the_package_where_the_host_offers_it() {
    let cluster = Cluster::adopted("debian", 3, 1).await;
    let state = "dpkg-query --show --showformat '${db:Status-Status} ' etcd-server 2>/dev/null
        systemctl show --property=FragmentPath --value etcd | sed s,^/usr,,; systemctl is-enabled etcd; ls /var/lib/etcd/default";
    cluster.on_host(1, "apt-get update").await;
    cluster.run("add_member", cluster.add(1)).await;
    assert_eq!(cluster.on_host(1, state).await, "installed /lib/systemd/system/etcd.service\nenabled\nmember\n");

    assert_eq!(cluster.add_check(2, "package").await["verdict"], "warn");
    cluster.run("add_member", cluster.add(2)).await;
    assert_eq!(cluster.on_host(2, state).await, "/etc/systemd/system/etcd.service\nenabled\nmember\n");
    cluster.healthy(3).await;
    cluster.replace_in_place(1, &cluster.site.lab.hosts()[1].name, 3).await;
    assert_eq!(cluster.site.etcdctl(1, "member list").await.lines().count(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_new_members_advertise_names_like_their_peers() {
    let cluster = Cluster::adopted("host-names", 3, 1).await;
    let mut params = cluster.add(1);
    params["members"] = json!([{"host": cluster.site.ids[1]}, {"host": cluster.site.ids[2]}]);
    cluster.run("add_member", params).await;
    cluster.healthy(3).await;
    let members = cluster.site.etcdctl(2, "member list").await;
    let listed = cluster.on_host(1, "grep ^initial-cluster: /etc/etcd/etcd.conf").await;
    for host in cluster.site.lab.hosts() {
        assert!(members.contains(&format!("http://{0}:2380, http://{0}:2379", host.name)), "{members}");
        assert!(listed.contains(&format!("=http://{}:2380", host.name)), "{listed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_replacement_on_the_same_host_keeps_its_certificate_without_the_ca_key() {
    let cluster = Cluster::adopted("flags", 3, 3).await;
    let files = "sha256sum /etc/etcd/own.*";
    let before = cluster.on_host(2, files).await;
    cluster.replace_in_place(2, &cluster.site.lab.hosts()[2].name.replace("lab", "node"), 3).await;
    cluster.site.etcdctl(2, "put through new").await;
    assert_eq!(cluster.on_host(2, files).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_rollback_removes_the_copied_layout() {
    for layout in ["env-tls+fast", "debian"] {
        let mut cluster = Cluster::adopted(layout, 2, 1).await;
        cluster.import_ca().await;
        cluster.on_host(1, "apt-get update").await;
        let before = cluster.on_host(1, FILES).await;
        let plan = cluster.plan("add_member", cluster.add(1)).await;
        let steps = plan["steps"].as_array().expect("steps");
        let start = steps.iter().position(|step| text(&step["key"]).starts_with("start_")).expect("a start");
        // The console exits before the start step. The step then fails, because etcd's data directory is in use.
        cluster.site.app.set_environment(ABORT, Some(&(2 * start + 1).to_string()));
        cluster.site.app.kill().await;
        cluster.site.app.launch().await;
        let operation = cluster.site.app.start_operation("add_member", cluster.add(1)).await;
        cluster.site.app.ended(PATIENCE).await;
        let wal = if layout == "debian" { "/var/lib/etcd/default/wal" } else { "/var/lib/etcd/wal" };
        cluster.on_host(1, &format!("mkdir {wal}")).await;
        cluster.site.app.set_environment(ABORT, None);
        cluster.site.app.launch().await;
        let app = &cluster.site.app;
        assert_eq!(app.rest(&operation, PATIENCE).await["summary"]["state"], "stuck");
        cluster.on_host(1, &format!("rmdir {wal}")).await;
        app.post(&format!("/operations/{operation}/undo"), json!({})).await;
        let back = app.rest(&operation, PATIENCE).await;
        assert_eq!(back["summary"]["state"], "unwound", "{layout}: {}", back["summary"]);
        assert_eq!(cluster.on_host(1, FILES).await, before, "{layout}");
        let left = "ls -d /var/lib/etcd /etc/default/etcd 2>/dev/null; getent passwd etcd; true";
        assert_eq!(cluster.on_host(1, left).await, "", "{layout}");
        assert_eq!(cluster.site.etcdctl(0, "member list").await.lines().count(), 1, "{layout}");
    }
}
