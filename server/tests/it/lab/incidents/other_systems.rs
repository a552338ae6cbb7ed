//! Hosts whose tools, clocks or users differ from the lab's defaults.

use super::{CURRENT_LAYOUT, TLS_LAYOUT, YAML_LAYOUT};
use crate::lab::LabEnv;
use crate::lab::TIMEOUT;
use crate::lab::cluster::LabCluster;
use crate::lab::containers_fixture::ContainerCluster;
use crate::lab::patroni::Patroni;
use crate::support::assert_contains_all;
use quorate_testkit::etcd::ETCD_3_6;
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use serde_json::{Value, json};

/// Before systemd 245, `--reverse` with `--lines` skips the newest entries.
const OLD_JOURNALCTL: &str = r#"case "$*" in *--reverse*--lines*) /usr/bin/journalctl "$@" | tail -n 1 ;; *) exec /usr/bin/journalctl "$@" ;; esac"#;

#[tokio::test(flavor = "multi_thread")]
async fn soak_newest_log_lines_are_read_with_an_old_journalctl() {
    let cluster = LabCluster::adopted(TLS_LAYOUT, 1, 1).await;
    cluster.env.lab.fake_program(cluster.host(0), "journalctl", OLD_JOURNALCTL).await;
    cluster
        .shell(
            "drop_in Restart=no Environment=ETCD_QUOTA_BACKEND_BYTES=8GB; ! systemctl restart etcd; journalctl --sync",
        )
        .await;

    assert_contains_all(&cluster.get("/journals").await.to_string(), &["8GB"]);
    assert_contains_all(&cluster.first_member_diagnosis().await.to_string(), &["invalid value"]);
}

// Lab hosts share this machine's clock, so these tests shift only the output of `date`.
#[tokio::test(flavor = "multi_thread")]
async fn soak_clock_step_is_reported_and_hides_no_bad_setting() {
    let cluster = LabCluster::adopted(YAML_LAYOUT, 1, 1).await;
    assert!(!json!(cluster.diagnose().await).to_string().contains("clock_offset"));
    cluster.shell("echo 'tls-min-version: newest' >>$conf").await;
    cluster.env.lab.fake_program(cluster.host(0), "date", r#"exec /usr/bin/date -d '2 hours' "$@""#).await;

    assert_contains_all(&cluster.restart_checks().await, &["\"fail\"", "tls-min-version is set in"]);
    let findings = json!(cluster.diagnose().await);
    assert_contains_all(&findings.find_by("code", "clock_offset").to_string(), &["120 minutes ahead"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_slow_clock_fails_only_an_installation_with_tls() {
    let env = LabEnv::new(1).await;
    env.lab.fake_program(&env.lab.hosts()[0], "date", r#"exec /usr/bin/date -d '2 hours ago' "$@""#).await;

    for (scheme, verdict) in [("http", "warn"), ("https", "fail")] {
        let plan = env.app.plan("install_cluster", env.install_params_with(&json!({"scheme": scheme}))).await;
        assert_eq!(plan["checks"].find_by("name", "clock")["verdict"], verdict);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_trial_accepts_a_member_that_used_v3_discovery() {
    let cluster = LabCluster::adopted(&format!("rpm+v{ETCD_3_6}"), 1, 1).await;
    let discovery = "sed -i /^ETCD_INITIAL_CLUSTER=/d $conf
        printf '%s\\n' ETCD_DISCOVERY_TOKEN=MARKED ETCD_DISCOVERY_ENDPOINTS=http://127.0.0.1:9 >>$conf; systemctl restart etcd";
    cluster.shell(discovery).await;
    cluster.wait_healthy(1).await;

    assert_eq!(cluster.next_start_checks("edit_settings", cluster.flag_params("max-wals", "7")).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restart_is_refused_if_the_user_of_a_container_cannot_open_its_data() {
    let test = ContainerCluster::adopt("containers.sh", "compose", 1).await;
    let change_user = r#"cd /opt/etcd; docker-compose stop; chown -R 4001 $data
        mkdir /root/image; docker export $(docker ps -aq) | tar -xC /root/image; chmod -R a+rX /root/image
        tar -cC /root/image . | docker import -c 'USER 4001' -c 'CMD ["/usr/local/bin/etcd"]' - localhost/etcd:user
        sed -i 's,image: .*,image: localhost/etcd:user,' docker-compose.yml; docker-compose up -d; await 'etcdctl endpoint health'"#;
    test.exec_with_helpers(0, change_user).await;
    assert_eq!(test.cluster.restart_checks().await, "");

    test.exec_with_helpers(0, "chown root $data/member/snap/db").await;
    assert_contains_all(&test.cluster.restart_checks().await, &["\"fail\"", "user 4001", "snap/db"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restart_is_refused_if_the_tag_moved_to_an_incompatible_image() {
    let test = ContainerCluster::adopt("containers.sh", "compose", 1).await;
    let move_tag = r#"mkdir -p /root/image/usr/local/bin
        curl -s http://10.77.0.1:8000/v3.5.37/etcd-v3.5.37-linux-amd64.tar.gz | tar -xzC /root/image/usr/local/bin --strip-components=1
        tar -cC /root/image . | docker import - localhost/etcd:lab"#;
    test.exec_with_helpers(0, move_tag).await;
    assert_contains_all(&test.cluster.restart_checks().await, &["\"fail\"", "image", "3.5.37"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_restarts_by_a_liveness_probe_are_reported() {
    let test = ContainerCluster::adopt("kubeadm.sh", "external", 1).await;
    // The manifest before the change is known-good.
    test.cluster.diagnose().await;
    let break_probe =
        "sed -i 's,/livez,/missing,; s/failureThreshold: 8/failureThreshold: 3/' /etc/kubernetes/manifests/etcd.yaml";
    test.exec_with_helpers(
        0,
        &format!("{break_probe}; timeout 300 sh -c 'until ls /var/log/pods/*/etcd/2.log; do sleep 1; done'"),
    )
    .await;

    let is_explained = |finding: &Value| finding["code"] == "member_flapping" && finding["fix"] == "revert_change";
    let finding = test.cluster.wait_for_finding(is_explained).await;
    assert_contains_all(&finding.to_string(), &["without logging an error", "etcd.yaml", "now /missing"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_slow_requests_are_read_from_a_log_file() {
    let cluster = LabCluster::adopted(&format!("rpm+v{ETCD_3_6}"), 1, 1).await;
    let settings = "ETCD_LOG_OUTPUTS=/var/lib/etcd/etcd.log ETCD_WARNING_APPLY_DURATION=1ns";
    cluster.shell(&format!("printf '%s\\n' {settings} >>$conf; systemctl restart etcd")).await;
    cluster.wait_healthy(1).await;

    cluster.env.etcdctl(0, "put /logged 1").await;
    let path = format!("/clusters/{}/activity", cluster.id);
    cluster.env.app.wait_for(&path, |activity| activity["requests"].to_string().contains("/logged")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_host_keys_are_fetched_if_ssh_keyscan_fails_as_in_fips_mode() {
    let programs = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/bin/false", programs.path().join("ssh-keyscan")).unwrap();

    let env = LabEnv::with_login(1, "ops", &[("PATH", &format!("{}:/usr/bin", programs.path().display()))]).await;
    assert_eq!(env.app.get(&format!("/hosts/{}", env.host_ids[0])).await["contact"]["state"], "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_patroni_that_loses_its_leader_is_reported_until_it_has_one_again() {
    let cluster = LabCluster::adopt_with_test_key(CURRENT_LAYOUT).await;
    let endpoints = Vec::from_iter(cluster.env.lab.hosts().iter().map(|host| format!("http://{}:2379", host.address)));
    let patroni = Patroni::start(Patroni::pypi_bin_dir(&cluster.env.lab), &endpoints, None).await;
    let is_reported = async || cluster.get("/findings").await.to_string().contains("patroni_leader_lost");
    // A snapshot compares first, so the console has seen the leader.
    cluster.take_snapshot().await;
    assert!(!is_reported().await);

    patroni.signal("STOP");
    until(3 * TIMEOUT, "the finding", &is_reported).await;
    patroni.signal("CONT");
    until(3 * TIMEOUT, "the finding ends", async || !is_reported().await).await;
}
