//! Trial starts, and the inspection of members in sandboxes. A real restart shows whether a verdict was right.

use super::{SCRIPT_PRELUDE, TLS_LAYOUT, YAML_LAYOUT};
use crate::lab::cluster::LabCluster;
use crate::lab::containers_fixture::ContainerCluster;
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6, ETCD_3_7};
use quorate_testkit::json::ValueExt;
use serde_json::{Value, json};

const DROP_IN: &str = "/etc/systemd/system/etcd.service.d/test.conf";
const MAIN_PID: &str = "systemctl show --property=MainPID etcd";

/// Valid and invalid settings. Some depend on the version, or on whether they are in YAML.
const SETTINGS: [(&str, &str); 22] = [
    ("quota-backend-bytes", "8GB"),
    ("quota-backend-bytes", "8000000000"),
    ("log-level", "verbose"),
    ("log-level", "error"),
    ("log-format", "console"),
    ("log-outputs", "/var/tmp/etcd.log"),
    ("log-outputs", "/missing/etcd.log"),
    ("log-outputs", "systemd/journal"),
    ("heartbeat-interval", "900"),
    ("auto-compaction-retention", "daily"),
    ("auth-token", "jwt,priv-key=/missing,sign-method=RS256"),
    ("cipher-suites", "NO_SUCH_CIPHER"),
    ("tls-min-version", "1.2"),
    ("initial-cluster-state", "existing"),
    ("initial-cluster-state", "exists"),
    ("discovery-srv", "example.invalid"),
    ("listen-metrics-urls", "http://0.0.0.0:2381"),
    ("listen-metrics-urls", "http://0.0.0.0:2380"),
    ("listen-metrics-urls", "http://0.0.0.0:22"),
    ("listen-metrics-urls", "127.0.0.1:2381"),
    ("enable-v2", "true"),
    ("no-such-setting", "1"),
];

impl LabCluster {
    pub(super) async fn shell(&self, script: &str) -> String {
        self.exec(0, &format!("{SCRIPT_PRELUDE}{script}")).await
    }

    /// The plan's `next_start` checks as JSON text; empty if it has none.
    pub(super) async fn next_start_checks(&self, kind: &str, params: Value) -> String {
        let plan = self.plan(kind, params).await;
        assert!(
            !plan["steps"].to_string().contains("MARKED") && plan["steps"].to_string().contains("come back"),
            "{plan}"
        );
        plan["checks"].items().filter(|check| check["name"] == "next_start").map(Value::to_string).collect()
    }

    pub(super) async fn restart_checks(&self) -> String {
        self.next_start_checks("rolling_restart", self.params()).await
    }

    pub(super) async fn first_member_diagnosis(&self) -> Value {
        self.env.app.post(&format!("/clusters/{}/diagnosis", self.id), json!({})).await["members"][0].clone()
    }

    pub(super) fn flag_params(&self, name: &str, value: &str) -> Value {
        json!({"cluster": self.id, "settings": {"flags": {name: value}}})
    }
}

#[track_caller]
fn assert_mentions(message: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| message.contains(part)) && !message.contains("MARKED"), "{parts:?}: {message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_setting_that_etcd_rejects_blocks_a_restart_until_a_settings_change_corrects_it() {
    let cluster = LabCluster::adopted(TLS_LAYOUT, 1, 1).await;
    let recorder = r#"echo "$*" | grep -c MARKED >>/root/trials; exec /usr/bin/unshare "$@""#;
    cluster.env.lab.fake_program(cluster.host(0), "unshare", recorder).await;
    let pid = cluster.shell(MAIN_PID).await;
    assert_eq!(cluster.restart_checks().await, "");
    cluster.shell("test ! -e /root/trials").await;

    let checks = cluster.next_start_checks("edit_settings", cluster.flag_params("auth-token", "none-such")).await;
    assert_mentions(&checks, &["\"fail\"", "invalid auth options", "auth-token is set in /etc/etcd/etcd.conf"]);

    cluster.shell("echo ETCD_USER=root:MARKED >>$conf; drop_in Environment=ETCD_QUOTA_BACKEND_BYTES=8GB").await;
    let expected = ["invalid value", "8GB", &format!("quota-backend-bytes is set in {DROP_IN}")];
    assert_mentions(&cluster.restart_checks().await, &expected);
    let findings = json!(cluster.diagnose().await);
    assert_mentions(&text(&findings.find_by("code", "unsafe_restart")["evidence"]), &expected);

    let trials = cluster.shell("cat /root/trials").await;
    cluster.diagnose().await;
    assert_eq!(cluster.shell("cat /root/trials").await, trials, "an identical trial is not repeated");
    assert!(trials.lines().all(|secrets| secrets == "0"), "a command line has a secret");
    assert_eq!(cluster.shell(MAIN_PID).await, pid);

    cluster.run("edit_settings", json!({"cluster": cluster.id, "settings": {"quota": "4294967296"}})).await;
    cluster.wait_healthy(1).await;
    assert_eq!(cluster.diagnose().await, [] as [Value; 0]);
    assert_eq!(cluster.shell("find /var/tmp -name 'quorate-trial*'; pgrep quorate-trial || true").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_listener_that_cannot_be_bound_fails_the_plan() {
    let cluster = LabCluster::with_hosts(2, 1).await;
    let params = |url: &str| cluster.flag_params("listen-metrics-urls", url);
    let checks = async |url: &str| cluster.next_start_checks("edit_settings", params(url)).await;
    assert_mentions(&checks("http://localhost:22").await, &["\"fail\"", "is using port 22"]);
    let foreign = format!("http://{}:2381", cluster.host(1).address);
    assert_mentions(&checks(&foreign).await, &["\"fail\"", "does not have the address"]);

    // A settings change can correct a conflict that is already in the file.
    cluster.exec(0, "echo 'listen-metrics-urls: http://0.0.0.0:22' >>/etc/etcd/etcd.conf").await;
    assert_mentions(&cluster.restart_checks().await, &["is using port 22"]);
    cluster.run("edit_settings", params("http://127.0.0.1:2381")).await;
    assert_eq!(checks("http://0.0.0.0:2381").await, "", "the member's own port is no conflict");

    cluster.exec(1, "systemd-run --unit other --socket-property ListenStream=2381 true").await;
    let plan = cluster.plan("add_member", cluster.add_member_params(1)).await;
    assert_mentions(&plan["checks"].find_by("name", "listeners").to_string(), &["\"fail\"", "is using port 2381"]);
}

async fn assert_verdicts_match_real_restarts(layout: &str) {
    let cluster = LabCluster::adopted(layout, 1, 1).await;
    let file = match layout.split('+').next() {
        Some("flags") => "/etc/systemd/system/etcd.service",
        Some("debian") => "/etc/default/etcd",
        _ => "/etc/etcd/etcd.conf",
    };
    let restart = "systemctl daemon-reload; systemctl reset-failed etcd; systemctl restart etcd";
    cluster.exec(0, &format!("cp {file} /root/original")).await;

    let mut wrong = Vec::new();
    for (name, value) in SETTINGS {
        let edit = match layout.split('+').next() {
            Some("flags") => format!("sed -i 's|--peer-client-cert-auth=true|& --{name} {value}|' {file}"),
            Some("yaml-tls") if value.ends_with(".log") => format!("echo '{name}: [{value}]' >>{file}"),
            Some("yaml-tls") => format!("echo '{name}: {value}' >>{file}"),
            _ => format!("echo 'ETCD_{}={value}' >>{file}", name.to_uppercase().replace('-', "_")),
        };
        cluster.exec(0, &edit).await;
        let checks = cluster.restart_checks().await;
        cluster.exec(0, "test ! -e /var/tmp/etcd.log").await;

        let starts = cluster.env.lab.try_exec(cluster.host(0), restart).await.status.success();
        eprintln!("{name}={value} starts={starts} {checks}");
        let is_explained = checks.contains("\"fail\"") && (checks.contains(file) || checks.contains("sshd"));
        wrong.extend((if starts { !checks.is_empty() } else { !is_explained }).then_some((name, value)));
        cluster
            .exec(0, &format!("systemctl stop etcd; rm -f /var/tmp/etcd.log; cp /root/original {file}; {restart}"))
            .await;
    }
    assert_eq!(wrong, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_verdicts_match_real_restarts_with_variables_on_3_4() {
    assert_verdicts_match_real_restarts("debian+v3.4.23").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_verdicts_match_real_restarts_with_yaml_on_3_5() {
    assert_verdicts_match_real_restarts("yaml-tls+wal-dir").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_verdicts_match_real_restarts_with_flags_on_3_7() {
    assert_verdicts_match_real_restarts(&format!("flags+v{ETCD_3_7}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_trial_passes_on_ordinary_members() {
    let current = [format!("host-names+v{ETCD_3_6}"), format!("yaml-tls+data-mount+v{ETCD_3_7}")];
    let layouts = ["rpm", "env-root+secure-path", "any-address+data-link", "env-tls+v3.4.23", "yaml-tls+v3.4.23"];
    for layout in layouts.into_iter().chain(current.iter().map(String::as_str)) {
        let cluster = LabCluster::adopted(layout, 1, 1).await;
        cluster.exec(0, "touch $(systemctl show --property=FragmentPath --value etcd)").await;
        assert_eq!(cluster.first_member_diagnosis().await["causes"], json!([]), "{layout}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_sandboxed_units_get_neither_a_false_alarm_nor_a_free_pass() {
    for sandbox in [
        "userdel etcd; drop_in DynamicUser=yes StateDirectory=etcd; chmod a+r /etc/etcd/tls/*",
        "chown -R root: $data /etc/etcd/tls; drop_in AmbientCapabilities=CAP_DAC_OVERRIDE WorkingDirectory=/",
        "mkdir -m 700 /srv/kv; mv $data /etc/etcd/tls /srv/kv
         drop_in BindPaths=/srv/kv/etcd:$data BindReadOnlyPaths=/srv/kv/tls:/etc/etcd/tls ProtectSystem=strict",
    ] {
        let cluster = LabCluster::adopted(TLS_LAYOUT, 1, 1).await;
        cluster.shell(&format!("systemctl stop etcd; {sandbox}; systemctl start etcd; touch $conf")).await;
        cluster.wait_healthy(1).await;
        assert_eq!(cluster.restart_checks().await, "", "{sandbox}");

        cluster.shell("echo ETCD_LOG_LEVEL=verbose >>$conf").await;
        assert_mentions(&cluster.restart_checks().await, &["\"fail\"", "unrecognized level", "log-level"]);

        cluster.shell("sed -i '$d' $conf; systemctl stop etcd").await;
        let member = cluster.first_member_diagnosis().await;
        assert!(member["causes"].items().map(|cause| &cause["kind"]).eq([&json!("stopped")]), "{sandbox}: {member}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_member_on_a_host_with_its_own_uptime_is_checked() {
    let cluster = LabCluster::adopted(YAML_LAYOUT, 1, 1).await;
    // lxcfs replaces this file in the same way.
    cluster
        .shell("echo '1.00 1.00' >/run/uptime; mount --bind /run/uptime /proc/uptime; chown -R root: $data/member")
        .await;
    assert_mentions(&cluster.restart_checks().await, &["\"fail\"", "is owned by root"]);

    cluster.shell(r"chown -R etcd: $data; printf 'log-level: error\nelection-timeout: 200\n' >>$conf").await;
    assert_mentions(&cluster.restart_checks().await, &["\"fail\"", "election-timeout is set in"]);

    cluster.shell("echo 'wal-dir: /var/lib/etcd/other' >>$conf").await;
    assert_mentions(&cluster.restart_checks().await, &["\"fail\"", "wal-dir in /etc/etcd/etcd.conf.yaml"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_trial_that_cannot_run_is_a_warning() {
    let cluster = LabCluster::adopted(YAML_LAYOUT, 1, 1).await;
    cluster.env.lab.fake_program(cluster.host(0), "unshare", "echo 'Operation not permitted' >&2; exit 1").await;
    cluster.shell("echo 'max-wals: 9' >>$conf").await;

    assert_mentions(&cluster.restart_checks().await, &["\"warn\"", "could not be verified: Operation not permitted"]);
    assert!(cluster.diagnose().await.iter().any(|finding| finding["cause"] == "unverified"));
    cluster.run("rolling_restart", cluster.params()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_upgrade_stops_no_member_if_the_new_release_rejects_a_setting() {
    let cluster = LabCluster::adopted(&format!("rpm+v{ETCD_3_5}"), 2, 2).await;
    // etcd 3.5 does not know this variable.
    cluster.exec(cluster.leader_index().await, "echo ETCD_MAX_LEARNERS=many >>/etc/etcd/etcd.conf").await;
    let pids = async || [cluster.exec(0, MAIN_PID).await, cluster.exec(1, MAIN_PID).await];
    let before = pids().await;

    let app = &cluster.env.app;
    let operation = app.start_operation("upgrade_cluster", cluster.upgrade_params(ETCD_3_6)).await;
    let detail = app.wait_and_assert_state(&operation, "stuck").await;
    assert_mentions(
        &text(&detail["summary"]["reason"]),
        &["for ETCD_MAX_LEARNERS", "max-learners is set in /etc/etcd/etcd.conf"],
    );
    app.roll_back(&operation).await;
    assert_eq!(pids().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_containers_and_static_pods_get_a_trial() {
    for (script, layout, file, edit) in [
        (
            "containers.sh",
            "compose",
            "/opt/etcd/docker-compose.yml",
            r"s/ *environment:/&\n      - ETCD_MAX_WALS=many/",
        ),
        ("containers.sh", "docker", "/etc/systemd/system/etcd.service", "s/--data-dir/--max-wals=many &/"),
        ("containers.sh", "podman", "/opt/etcd/etcd.env", "$a ETCD_MAX_WALS=many"),
        // The kubelet would apply an edit at once.
        ("kubeadm.sh", "external", "/etc/kubernetes/manifests/etcd.yaml", ""),
    ] {
        let cluster = ContainerCluster::adopt(script, layout, 1).await.cluster;
        let checks =
            async |name, value| cluster.next_start_checks("edit_settings", cluster.flag_params(name, value)).await;
        assert_eq!(checks("max-wals", "9").await, "", "{layout}");
        assert_mentions(&checks("auth-token", "none-such").await, &["\"fail\"", "invalid auth options", file]);

        if !edit.is_empty() {
            cluster.exec(0, &format!("sed -i '{edit}' {file}")).await;
            assert_mentions(&cluster.restart_checks().await, &["\"fail\"", &format!("max-wals is set in {file}")]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_failed_starts_are_explained() {
    let cluster = LabCluster::adopted("debian+v3.4.23", 1, 1).await;
    let mount = r"printf '[Mount]\nWhat=none\nWhere=/srv/etcd-disk\nType=none-such\n' >'/etc/systemd/system/srv-etcd\x2ddisk.mount'";
    cluster.exec(0, mount).await;

    let mut wrong = Vec::new();
    for (lines, evidence) in [
        ("Environment=ETCD_AUTH_TOKEN=none-such", "invalid auth options"),
        ("'Environment=ETCD_AUTO_COMPACTION_RETENTION=daily ETCD_LOGGER=zap ETCD_LOG_OUTPUTS=/var/tmp/log'", DROP_IN),
        ("'ExecStartPre=/bin/false MARKED'", "ExecStartPre command /bin/false of"),
        ("'[Unit]' RequiresMountsFor=/srv/etcd-disk", "disk.mount, which did not start"),
    ] {
        let reset = "systemctl stop etcd; systemctl reset-failed";
        cluster.shell(&format!("{reset}; drop_in Restart=no {lines}; ! systemctl start etcd; journalctl --sync")).await;
        let causes = cluster.first_member_diagnosis().await["causes"].to_string();
        wrong.extend((!causes.contains(evidence) || causes.contains("MARKED")).then_some((lines, causes)));
    }
    assert_eq!(wrong, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_edited_retention_in_yaml_is_pending() {
    let cluster = LabCluster::with_hosts(1, 1).await;
    for (retention, pending) in [("60m", json!([])), ("7", json!(["auto-compaction-retention"]))] {
        cluster.exec(0, &format!("sed -i 's/^auto-compaction-retention:.*/auto-compaction-retention: \"{retention}\"/' /etc/etcd/etcd.conf")).await;
        assert_eq!(cluster.get("/configurations").await[0]["pending"]["names"], pending);
    }
}
