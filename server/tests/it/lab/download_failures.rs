//! Failures of the mirror that hosts download from. Each failure pauses the operation, and no binary is installed
//! before its archive is verified.

use super::mirror::{Fault, Mirror};
use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use serde_json::{Value, json};

/// Asserts that the operation is paused with a reason that names the host and contains `expected`, and that no binary
/// was installed.
async fn assert_paused(env: &LabEnv, paused: &Value, expected: &str) {
    assert_eq!(paused["summary"]["state"], "stuck", "{}", paused["summary"]);
    let reason = text(&paused["summary"]["reason"]);
    let host = &env.lab.hosts()[0];
    assert!(reason.contains(&host.name) && reason.contains(expected), "“{expected}” is not in “{reason}”");
    assert_eq!(paused["choices"], json!(["retry", "undo", "hand_over"]));
    env.lab.exec(host, "! ls /usr/bin/etcd /usr/bin/etcdctl /usr/bin/etcdutl 2>/dev/null").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_corrupt_missing_or_truncated_archive_pauses_the_install_until_fixed() {
    let env = LabEnv::new(1).await;
    let faults =
        [(Fault::WrongContent, "checksum"), (Fault::NotFound, "404"), (Fault::Truncated, "transfer closed with")];
    let mirror = Mirror::start(&env.lab, faults[0].0).await;
    let params = env.install_params_with(&json!({"download_url": mirror.url()}));
    let operation = env.app.start_operation("install_cluster", params).await;
    let paused = env.app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
    assert_paused(&env, &paused, faults[0].1).await;
    for (fault, expected) in &faults[1..] {
        mirror.set_fault(*fault);
        env.app.apply_action(&operation, "retry").await;
        let paused = env.app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
        assert_paused(&env, &paused, expected).await;
    }
    mirror.set_fault(Fault::None);
    env.app.finish_with_action(&operation, "retry").await;
    env.assert_installed().await;
}
