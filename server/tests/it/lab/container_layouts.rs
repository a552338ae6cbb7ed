//! Containers on bridge networks, under Compose 2, `docker run` and Quadlet. The files are in `end2end/lab/containers`.

use super::LabEnv;
use super::cluster::LabCluster;
use super::containers_fixture::run_stage;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_6, link_etcd_binaries};
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

/// One host, on which each adopted cluster keeps running next to the later ones.
struct Layouts {
    cluster: LabCluster,
    /// The command that runs etcdctl in the container of the current cluster.
    etcdctl: String,
}

impl Layouts {
    async fn new(engine: &str) -> Self {
        let mut env = LabEnv::unauthorized(1, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
        env.register_debian_13().await;
        env.lab.build_cluster("containers.sh", &format!("{engine}-layouts"), 1).await;
        link_etcd_binaries(env.app.data_dir(), ETCD_3_6);
        Self { cluster: LabCluster { env, id: String::new() }, etcdctl: String::new() }
    }

    async fn etcdctl(&self, arguments: &str) -> String {
        self.cluster.exec(0, &format!("{} {arguments}", self.etcdctl)).await
    }

    async fn start(&mut self, script: &str, etcdctl: &str) {
        self.etcdctl = etcdctl.into();
        self.cluster
            .exec(0, &format!("{script} && timeout 60 sh -c 'until {etcdctl} put kept yes; do sleep 1; done'"))
            .await;
    }

    async fn compose(&mut self, name: &str) {
        let up = format!(
            "install -D /opt/layouts/{name}.yml /srv/{name}/compose.yml && cd /srv/{name} && docker compose up -d"
        );
        let port = if name == "loopback" { 4001 } else { 2379 };
        self.start(&up, &format!("docker exec {name}-etcd-1 etcdctl --endpoints=127.0.0.1:{port}")).await;
    }

    async fn adopt_from_host(&mut self, name: &str, members: usize) {
        run_stage(name, self.adopt(json!({"name": name, "host": self.cluster.env.host_ids[0]}), members)).await;
    }

    /// Also checks what must work for every container: status, keys, snapshots, logs and diagnosis.
    async fn adopt(&mut self, mut params: Value, members: usize) {
        params["daily_backup"] = json!(false);
        self.cluster.id = text(&self.cluster.run("adopt_cluster", params).await["summary"]["cluster"]);
        let cluster = &self.cluster;
        cluster.wait_healthy(members).await;
        assert!(cluster.get("/keys").await.to_string().contains("kept"));
        cluster.take_snapshot().await;

        let journals = cluster.get("/journals").await;
        assert_eq!(journals.items().filter(|journal| journal["lines"][0].is_object()).count(), members, "{journals}");
        self.assert_no_causes().await;
    }

    async fn assert_no_causes(&self) {
        let diagnosis = self.cluster.env.app.post(&format!("/clusters/{}/diagnosis", self.cluster.id), json!({})).await;
        assert!(diagnosis["members"].items().all(|m| m["running"] == true && m["causes"] == json!([])), "{diagnosis}");
    }

    async fn wait_for_finding(&self, text: &str) {
        let path = format!("/clusters/{}/findings", self.cluster.id);
        self.cluster.env.app.wait_for(&path, |findings| findings.to_string().contains(text)).await;
    }

    async fn restart(&self) {
        let before = self.cluster.exec(0, "pgrep -x etcd").await;
        self.cluster.run("rolling_restart", self.cluster.params()).await;
        assert_ne!(self.cluster.exec(0, "pgrep -x etcd").await, before);
        assert_eq!(self.etcdctl("get kept").await, "kept\nyes\n");
    }

    /// `address` is the container's name on its network, where no client may connect before the confirmation.
    async fn restore_and_edit(&self, address: &str) {
        let cluster = &self.cluster;
        let params = json!({"cluster": cluster.id, "snapshot": cluster.take_snapshot().await["id"]});
        self.etcdctl("del kept").await;

        let operation = cluster.env.app.run_until("waiting", "restore_in_place", params).await;
        let client = format!("{} --command-timeout=2s get kept", self.etcdctl.replace("127.0.0.1", address));
        cluster.exec(0, &format!("! {client}")).await;
        cluster.env.app.finish_with_action(&operation, "proceed").await;
        assert_eq!(cluster.exec(0, &client).await, "kept\nyes\n");

        cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"quota": "4294967296"}})).await;
        assert!(self.etcdctl("endpoint status -w json").await.contains("4294967296"));
        cluster.wait_healthy(1).await;
        self.assert_no_causes().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_single_members_that_advertise_their_service_name() {
    let mut test = Layouts::new("docker").await;
    test.compose("service-name").await;
    test.adopt_from_host("service-name", 1).await;
    assert!(
        test.cluster.assert_activity_is_harmless().await["clients"].items().any(|client| client["console"] == true)
    );
    test.restore_and_edit("etcd").await;

    test.compose("entrypoint").await;
    let endpoint = format!("http://{}:12379", test.cluster.host(0).address);
    test.adopt(json!({"name": "entrypoint", "endpoint": endpoint}), 1).await;
    assert!(test.cluster.plan("defragment", test.cluster.params()).await.to_string().contains(&endpoint));
    test.cluster.exec(0, "mount --bind /var/cache /var/cache; mount -o remount,bind,noexec /var/cache").await;
    test.restore_and_edit("etcd").await;

    test.cluster.take_snapshot().await;
    test.cluster
        .exec(0, "docker stop entrypoint-etcd-1; rm -r /var/lib/docker/volumes/entrypoint_*/_data/data/member")
        .await;
    test.cluster.recover_quorum_with_first_hosts(1).await;
    assert_eq!(test.etcdctl("get kept").await, "kept\nyes\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_containers_without_an_editable_definition() {
    let mut test = Layouts::new("docker").await;
    test.compose("three").await;
    test.adopt_from_host("three", 3).await;
    test.wait_for_finding("is not on a volume").await;
    test.restart().await;

    let run = "docker run -d --name plain -p 2379:2379 -v /srv/plain:/state localhost/flags:lab";
    test.start(run, "docker exec plain etcdctl").await;
    test.adopt_from_host("plain", 1).await;
    test.restart().await;
    test.cluster.exec(0, "docker stop plain").await;
    test.wait_for_finding("etcd is stopped").await;
    test.cluster.run("start_members", test.cluster.params()).await;

    for (name, change) in
        [("loopback", "add the volume"), ("defaults", "add the volume"), ("image-flags", "make the command")]
    {
        test.compose(name).await;
        test.adopt_from_host(name, 1).await;
        test.wait_for_finding(&format!("In /srv/{name}/compose.yml, {change}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_container_on_a_distant_host_is_reached_after_its_restart() {
    let mut test = Layouts::new("docker").await;
    test.compose("service-name").await;
    test.adopt_from_host("distant", 1).await;

    test.cluster.env.lab.inject(test.cluster.host(0), "slow", &["130"]).await;
    test.restart().await;
    test.cluster.wait_healthy(1).await;

    // A restarted console has no connection for keys yet, and the relay takes longer than its probe.
    test.cluster.env.lab.inject(test.cluster.host(0), "slow", &["300"]).await;
    test.cluster.env.app.restart().await;
    test.cluster.wait_healthy(1).await;
    assert!(test.cluster.get("/keys").await.to_string().contains("kept"));
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_commands_in_other_forms_are_edited() {
    let mut test = Layouts::new("docker").await;
    for name in ["wildcard", "shell"] {
        test.compose(name).await;
        test.adopt_from_host(name, 1).await;
        test.restore_and_edit("etcd").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_quadlet_file_is_edited_without_an_override() {
    let mut test = Layouts::new("podman").await;
    let start = "mkdir /srv/etcd; install -Dt /etc/containers/systemd /opt/layouts/etcd.container
        echo IP=0.0.0.0 >/etc/etcd.env
        sed -i 's,0.0.0.0,${IP},; /^Restart=/a EnvironmentFile=/etc/etcd.env' /etc/containers/systemd/etcd.container
        systemctl daemon-reload; systemctl start etcd";
    test.start(start, "podman exec quadlet etcdctl --endpoints=127.0.0.1:2379").await;
    test.adopt_from_host("quadlet", 1).await;
    test.restore_and_edit("quadlet").await;

    let check = "systemctl show --property=DropInPaths etcd; grep -c 4294967296 /etc/containers/systemd/etcd.container";
    assert_eq!(test.cluster.exec(0, check).await, "DropInPaths=\n1\n");
}
