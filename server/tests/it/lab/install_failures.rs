//! Invalid input and failures during an install: failed checks give advice, and failed steps pause the operation.

use super::{LabEnv, TIMEOUT};
use quorate_testkit::app::text;
use quorate_testkit::json::{ReplyExt, failed_checks, start_request_body};
use reqwest::StatusCode;
use serde_json::{Value, json};

/// Returns the name and subject of each failed check in an install plan.
async fn failed_install_checks(env: &LabEnv, params: &Value) -> Vec<(String, String)> {
    let plan = env.app.plan("install_cluster", params.clone()).await;
    let failed = failed_checks(&plan);
    for check in &failed {
        assert!(!text(&check["advice"]).is_empty(), "no advice in {check}");
    }
    // A plan with a failed check cannot be started.
    if !failed.is_empty() {
        env.app
            .try_post("/operations", start_request_body("install_cluster", &plan))
            .await
            .assert_status(StatusCode::CONFLICT);
    }
    failed.iter().map(|c| (text(&c["name"]), text(&c["subject"]))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn unmet_host_requirements_fail_the_install_checks() {
    let env = LabEnv::new(1).await;
    let host = env.lab.hosts()[0].clone();
    let params = env.install_params("demo");
    assert_eq!(failed_install_checks(&env, &params).await, []);
    let cases: [(&str, &str, &str); 5] = [
        ("data_dir", "mkdir -p /var/lib/etcd/member/wal", "rm -rf /var/lib/etcd"),
        (
            "data_free",
            "mkdir -p /var/lib/etcd && mount -t tmpfs -o size=10m none /var/lib/etcd",
            "umount /var/lib/etcd",
        ),
        (
            "arch",
            "printf '#!/bin/sh\\n[ \"$1\" = -m ] && echo riscv64 || exec /bin/uname \"$@\"\\n' >/usr/local/bin/uname; chmod 755 /usr/local/bin/uname",
            "rm /usr/local/bin/uname",
        ),
        // Occupy the port with a socket unit. Unlike a `Type=simple` service, it counts as started only when it is
        // listening.
        (
            "port_2379",
            "systemd-run --quiet --unit=squatter --socket-property=ListenStream=2379 /bin/cat",
            "systemctl stop squatter.socket",
        ),
        // The check detects systemd by this directory, as `sd_booted` does. Moving it is safe, because systemd reads it
        // only on reload.
        (
            "systemd",
            "mv /run/systemd/system /run/systemd/system.away",
            "mv /run/systemd/system.away /run/systemd/system",
        ),
    ];
    for (name, break_script, repair_script) in cases {
        env.lab.exec(&host, break_script).await;
        assert_eq!(failed_install_checks(&env, &params).await, [(name.to_owned(), host.name.clone())]);
        env.lab.exec(&host, repair_script).await;
    }
    assert_eq!(failed_install_checks(&env, &params).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_peer_port_is_detected_in_both_directions() {
    let env = LabEnv::new(2).await;
    let hosts = env.lab.hosts();
    env.lab.partition(&hosts[0], &[&hosts[1]]).await;
    let mut failed = failed_install_checks(&env, &env.install_params("demo")).await;
    failed.sort();
    let pair = |a: usize, b: usize| ("peer_port".to_owned(), format!("{} → {}", hosts[a].name, hosts[b].name));
    let mut expected = vec![pair(0, 1), pair(1, 0)];
    expected.sort();
    assert_eq!(failed, expected);
    env.lab.heal(&hosts[0]).await;
    assert_eq!(failed_install_checks(&env, &env.install_params("demo")).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn unavailable_version_fails_the_release_check() {
    let env = LabEnv::new(1).await;
    let params = env.install_params_with(&json!({"version": "3.5.99"}));
    assert_eq!(failed_install_checks(&env, &params).await, [("release".to_owned(), String::new())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_install_parameters_are_reported_per_field() {
    let env = LabEnv::new(1).await;
    let host = &env.host_ids[0];
    for (change, field) in [
        (json!({"name": "a b"}), "name"),
        (json!({"name": "$(reboot)"}), "name"),
        (json!({"name": "x".repeat(300)}), "name"),
        (json!({"members": [{"host": host}, {"host": host}]}), "members"),
        (json!({"members": [{"host": "h-nobody"}]}), "members.0.host"),
        (json!({"members": [{"host": host, "name": "twin"}, {"host": "h-nobody", "name": "twin"}]}), "members"),
        (json!({"data_dir": "/etc"}), "data_dir"),
        (json!({"peer_port": 2379}), "peer_port"),
        (json!({"version": "3.4.23"}), "version"),
        (json!({"download_url": "file:///etc"}), "download_url"),
        (json!({"unknown": 1}), "params"),
    ] {
        let params = env.install_params_with(&change);
        env.app.try_plan("install_cluster", params).await.assert_invalid(field);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_two_concurrent_install_starts_succeeds() {
    let env = LabEnv::new(1).await;
    let plan = env.app.plan("install_cluster", env.install_params("demo")).await;
    let start = start_request_body("install_cluster", &plan);
    let send_start = || env.app.try_post("/operations", start.clone());
    let ((first, first_body), (second, second_body)) = tokio::join!(send_start(), send_start());
    let mut statuses = [first, second];
    statuses.sort();
    assert_eq!(statuses, [StatusCode::ACCEPTED, StatusCode::CONFLICT], "{first_body} {second_body}");
    let winner = if first == StatusCode::ACCEPTED { first_body } else { second_body };
    env.app.wait_done(&text(&winner["operation"]), TIMEOUT).await;
    env.assert_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn install_does_not_start_if_host_facts_changed_after_the_review() {
    let env = LabEnv::new(1).await;
    let plan = env.app.plan("install_cluster", env.install_params("demo")).await;
    env.lab.exec(&env.lab.hosts()[0], "mkdir -p /etc/etcd; echo 'name: other' >/etc/etcd/etcd.conf").await;
    let response = env
        .app
        .try_post("/operations", start_request_body("install_cluster", &plan))
        .await
        .assert_status(StatusCode::CONFLICT);
    let new_plan = if response["plan"].is_object() { &response["plan"] } else { &response };
    assert_ne!(new_plan["digest"], plan["digest"], "the new plan is shown: {response}");
    assert_eq!(env.app.get("/operations").await.as_array().map(Vec::len), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_pauses_the_install_and_retry_finishes_it() {
    let env = LabEnv::new(1).await;
    let host = &env.lab.hosts()[0];
    // The free space check of /usr/bin passes, but the archive's directory is too small.
    env.lab
        .exec(
            host,
            "mkdir -p /var/lib/quorate-host/releases && mount -t tmpfs -o size=1m none /var/lib/quorate-host/releases",
        )
        .await;
    let operation = env.app.start_operation("install_cluster", env.install_params("demo")).await;
    let paused = env.app.wait_and_assert_state(&operation, "stuck").await;
    assert!(text(&paused["summary"]["reason"]).contains(&host.name), "{}", paused["summary"]["reason"]);
    env.lab.exec(host, "umount /var/lib/quorate-host/releases").await;
    env.app.finish_with_action(&operation, "retry").await;
    env.assert_installed().await;
}
