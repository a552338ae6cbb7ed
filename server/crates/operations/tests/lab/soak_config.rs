//! Tests the model of a member's configuration against real systemd and etcd.

use super::fixture::LabFixture;
use futures::FutureExt;
use futures::future::ready;
use quorate_domain::{HostId, OperationId};
use quorate_operations::engine::executor::{Executor, LaneWork, StepContext};
use quorate_operations::plan::Lane;
use quorate_operations::plan::config::{MemberConfig, SettingChange};
use quorate_operations::plan::effect::LaneLocation;
use quorate_remote::{Command, Host};
use std::collections::BTreeMap;
use std::sync::Arc;

const UNIT: &str = "kv@main.service";

/// The start of each test case's script. Removes the files of the previous case and defines `put PATH`, `$PACKAGED`,
/// `$LOCAL` and `$DROP_INS`.
const SCRIPT_PRELUDE: &str = r#"set -eu
PACKAGED=/usr/lib/systemd/system/kv@.service LOCAL=/etc/systemd/system/kv@.service DROP_INS=/etc/systemd/system/kv@main.service.d
systemctl stop etcd kv@main || true
rm -rf $PACKAGED $LOCAL $DROP_INS /etc/kv /var/lib/kv /var/lib/quorate-host/undo
put() { mkdir -p "${1%/*}"; cat >"$1"; }
"#;

const UNIT_FILE_CASES: [(&str, &str); 4] = [
    (
        "environment files",
        r#"put $PACKAGED <<'END'
[Service]
Type=notify
User=etcd
StateDirectory=kv
Environment=ETCD_NAME=lost ETCD_MAX_WALS=9
EnvironmentFile=/etc/kv/lost
ExecStart=/usr/bin/etcd $DAEMON_ARGS --data-dir ${STATE_DIRECTORY}/%i
END
put $DROP_INS/10.conf <<'END'
[Service]
Environment=
EnvironmentFile=
Environment="ETCD_NAME=%p-%H" \
# a comment within the line
  ETCD_LOG_LEVEL=error 'ETCD_HOST_WHITELIST=a%%b c'
EnvironmentFile=-/etc/%p/absent
EnvironmentFile=/etc/%p/*.env
END
printf 'ETCD_LOG_LEVEL = info \r\nETCD_MAX_SNAPSHOTS=3\r\nETCD_SNAPSHOT_COUNT=1000' | put /etc/kv/a.env
put /etc/kv/target <<'END'
ETCDCTL_USER=root:s3cret
export ETCD_MAX_WALS=7
ETCD_MAX_SNAPSHOTS='4'
ETCD_INITIAL_CLUSTER_TOKEN="a \"b\" \
c" # d
DAEMON_ARGS="--heartbeat-interval 101 --enable-pprof"
END
chown etcd:root /etc/kv/target; chmod 640 /etc/kv/target; ln -s target /etc/kv/b.env"#,
    ),
    (
        "packaged flags in a shell",
        r#"put $PACKAGED <<'END'
[Service]
Type=notify
Environment=NAME=%l
ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) exec /usr/bin/etcd --name=\"${NAME}\" \
  --data-dir /var/lib/kv --log-level 'info' --max-snapshots=$${COUNT:-4} --heartbeat-interval=101 2>&1"
END"#,
    ),
    (
        "local flags behind env",
        r#"put $LOCAL <<'END'
[Service]
Type=notify
ExecStart=/usr/bin/env ETCD_LOG_LEVEL=info etcd \
    "--name=a" \
    -data-dir=/var/lib/kv \
    --max-snapshots 4
END"#,
    ),
    (
        "an optional file that does not exist",
        r#"put $PACKAGED <<'END'
[Service]
Type=notify
Environment=ETCD_DATA_DIR=/var/lib/kv ETCD_MAX_SNAPSHOTS=4
EnvironmentFile=-/etc/kv/%i
ExecStart=/usr/bin/etcd
END
mkdir /etc/kv"#,
    ),
];

const FINGERPRINT_SCRIPT: &str = "find /etc/kv /etc/systemd/system/kv@* /usr/lib/systemd/system/kv@* \
    -printf '%p %y %u:%g %m\\n' -type f -exec sha256sum {} \\; 2>/dev/null | sort";

async fn run_root_script(host: &Host, script: &str) -> String {
    let output = host.run(Command::new(["/bin/sh", "-c", script]).root()).await.expect("runs");
    assert!(output.success(), "{script}: {}", output.error_text());
    output.text().into_owned()
}

async fn restart_and_read_settings(host: &Host) -> BTreeMap<String, String> {
    run_root_script(host, "systemctl reset-failed kv@main; systemctl restart kv@main || { journalctl -u kv@main -n 20 -o cat >&2; exit 1; }").await;
    let read = async |file: &str| {
        run_root_script(host, &format!("cat /proc/$(systemctl show -P MainPID kv@main)/{file}")).await
    };
    let mut settings = BTreeMap::new();
    for (name, value) in read("environ").await.split('\0').filter_map(|v| v.strip_prefix("ETCD_")?.split_once('=')) {
        settings.insert(name.to_lowercase().replace('_', "-"), value.to_owned());
    }
    let arguments = read("cmdline").await;
    for flag in arguments.trim_end_matches('\0').split("\0-").skip(1) {
        let (name, value) = flag.split_once(['=', '\0']).unwrap_or((flag, "true"));
        settings.insert(name.trim_start_matches('-').to_owned(), value.to_owned());
    }
    settings.retain(|_, value| !value.is_empty());
    settings
}

#[tokio::test(flavor = "multi_thread")]
async fn parsed_config_matches_the_running_process_and_rollback_restores_the_files_exactly() {
    let fixture = LabFixture::new(1, 1).await;
    let (number, name) = (fixture.lab.hosts()[0].number, fixture.lab.hosts()[0].name.clone());
    fixture
        .run_on_console_runtime(async move |engine, _| {
            let (planner, id) = (engine.planner().clone(), HostId::from_random([number; 10]));
            let host = planner.connect(&id, &name).await.expect("a connection");
            let step_context = StepContext {
                operation: OperationId::from_random([250; 10]),
                cluster: None,
                step: 0,
                output: Arc::new(|_: &str, line: String, _| println!("{line}")),
                cancelled: Arc::new(|| ready(false).boxed()),
            };
            let changes: [SettingChange; 5] = [
                ("name", Some("renamed".into())),
                ("log-level", Some("warn".into())),
                ("max-snapshots", None),
                ("election-timeout", Some("1001".into())),
                ("initial-cluster-token", Some("100% a; b".into())),
            ];
            for (case, script) in UNIT_FILE_CASES {
                run_root_script(&host, &format!("{SCRIPT_PRELUDE}{script}\nsystemctl daemon-reload")).await;
                let original = run_root_script(&host, FINGERPRINT_SCRIPT).await;
                let before = MemberConfig::read(&host, UNIT).await.expect(case);
                assert_eq!(*before.settings(), restart_and_read_settings(&host).await, "{case}");
                assert_eq!(
                    (before.binary.as_str(), before.before_operation(&host, "tok").await.expect(case)),
                    ("/usr/bin/etcd", None)
                );

                let after = before.with(&changes).expect(case);
                let lane =
                    Lane::new(LaneLocation::Host { id: id.clone(), name: name.clone() }, after.write(&before, "tok"));
                let mut stored = serde_json::json!(lane);
                quorate_store::redact_plan_files(&mut stored);
                assert!(!stored.to_string().contains("s3cret"), "{stored}");
                // The second run is a step that resumes after a crash.
                for _ in 0..2 {
                    planner.run(&step_context, &lane.location, LaneWork::forward(&lane)).await.expect(case);
                }
                let written = MemberConfig::read(&host, UNIT).await.expect(case);
                assert_eq!(written.files(), after.files(), "{case}");
                assert_eq!(*after.settings(), restart_and_read_settings(&host).await, "{case}");
                let saved = written.before_operation(&host, "tok").await.expect(case).expect(case);
                assert_eq!(saved.files(), before.files(), "{case}");

                planner.run(&step_context, &lane.location, LaneWork::rollback(&lane)).await.expect(case);
                assert_eq!(run_root_script(&host, FINGERPRINT_SCRIPT).await, original, "{case}");
                assert_eq!(*before.settings(), restart_and_read_settings(&host).await, "{case}");
            }
        })
        .await;
}
