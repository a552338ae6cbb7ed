//! Alerts of a real cluster, with a clock that the test moves.

use crate::snapshots::Stage;
use quorate_core::{Actor, act};
use quorate_domain::{
    Problem, Scope, SnapshotId,
    findings::{Alert, AlertState, FindingCode},
    fleet::NewMaintenance,
    snapshots::{Snapshot, SnapshotState},
};
use quorate_testkit::{
    etcd::PATIENCE,
    until::{until, until_some},
};

/// Evaluates the findings now, `seconds` later by the console's clock, and returns all alerts.
async fn alerts_after(stage: &Stage, seconds: i64) -> Vec<Alert> {
    let console = &stage.console;
    stage.clock.advance(seconds * 1000);
    let tend = console.auth.permit::<act::TendClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    console.monitoring.change_settings(&tend, |_| {}).await.expect("an evaluation");
    let view = console.auth.permit::<act::ViewClusters>(&Actor::cli(), Scope::Global).await.expect("permit");
    console.monitoring.alerts(&view, AlertState::All, None, None, 100).await.expect("alerts")
}

async fn has_finding(stage: &Stage, code: FindingCode) -> bool {
    let view = stage.console.auth.permit::<act::ViewClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    let findings = stage.console.monitoring.cluster_findings(&view).expect("findings");
    findings.iter().any(|status| status.finding.code == code)
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_loss_gives_one_alert_after_the_maintenance_window_and_across_a_restart() {
    let mut stage = Stage::raise(3, 0).await;
    let tend = stage.console.auth.permit::<act::TendClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    let window =
        NewMaintenance { from: None, until: stage.console.now().plus_millis(3_600_000), reason: "disks".into() };
    stage.console.clusters.set_maintenance(&tend, window).await.expect("a window");
    stage.etcd.member_mut(1).kill();
    stage.etcd.member_mut(2).kill();
    until(PATIENCE, "the quorum loss is found", async || has_finding(&stage, FindingCode::NoQuorum).await).await;
    assert_eq!(alerts_after(&stage, 600).await, []);

    stage.console.clusters.end_maintenance(&tend).await.expect("the end");
    let alert = until_some(PATIENCE, "an alert fires", async || alerts_after(&stage, 1).await.pop()).await;
    assert_eq!((alert.cluster_name.as_str(), alert.finding.code), ("orders", FindingCode::NoQuorum));
    let metrics = stage.console.exposition(None).expect("metrics");
    for name in ["quorate_finding", "quorate_alert_firing"] {
        let line = format!("{name}{{cluster=\"orders\",code=\"no_quorum\",severity=\"critical\",subject=\"\"}} 1");
        assert!(metrics.contains(&line), "{metrics}");
    }

    let mut stage = stage.again().await;
    assert_eq!(alerts_after(&stage, 60).await, std::slice::from_ref(&alert));
    until(PATIENCE, "the quorum loss is found again", async || has_finding(&stage, FindingCode::NoQuorum).await).await;
    assert_eq!(alerts_after(&stage, 60).await, std::slice::from_ref(&alert));

    stage.etcd.member_mut(1).run();
    stage.etcd.member_mut(2).run();
    stage.seen(3).await;
    alerts_after(&stage, 0).await;
    let alerts = alerts_after(&stage, 60).await;
    assert_eq!(alerts, [Alert { resolved_at: Some(stage.console.now()), ..alert }]);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_new_attempt_does_not_resolve_a_failed_snapshot() {
    let stage = Stage::raise(1, 0).await;
    let good = stage.taken().await;
    for attempt in 1..=2 {
        stage.clock.advance(1000);
        let (id, name) = (SnapshotId::from_random([attempt; 10]), format!("attempt-{attempt}.db"));
        let row = Snapshot { id, name, state: SnapshotState::Taking, at: stage.console.now(), ..good.clone() };
        let mut tx = stage.store.begin().await.expect("a transaction");
        tx.insert_snapshot(&row).await.expect("a snapshot");
        tx.commit().await.expect("commit");
        until(PATIENCE, "the attempt is seen", async || !has_finding(&stage, FindingCode::BackupFailed).await).await;
        alerts_after(&stage, 10).await;

        let mut tx = stage.store.begin().await.expect("a transaction");
        tx.fail_snapshot(&row.id, "timed out").await.expect("a failure");
        tx.commit().await.expect("commit");
        until(PATIENCE, "the failure is seen", async || has_finding(&stage, FindingCode::BackupFailed).await).await;
        let alerts = alerts_after(&stage, 10).await;
        let states: Vec<_> = alerts.iter().map(|alert| (alert.finding.code, alert.resolved_at)).collect();
        assert_eq!(states, [(FindingCode::BackupFailed, None)], "attempt {attempt}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_validated_and_survive_a_restart() {
    let stage = Stage::raise(1, 0).await;
    let tend = stage.console.auth.permit::<act::TendClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    let monitoring = &stage.console.monitoring;
    let saved = monitoring.change_settings(&tend, |settings| settings.dismissed = vec![FindingCode::NoBackup; 2]).await;
    let saved = saved.expect("saved");
    assert_eq!(saved.dismissed, [FindingCode::NoBackup]);
    let refused = monitoring.change_settings(&tend, |settings| settings.thresholds.quota_warning_percent = 90).await;
    assert!(Problem::from(refused.expect_err("invalid")).message_for("thresholds.quota_critical_percent").is_some());

    let stage = stage.again().await;
    let view = stage.console.auth.permit::<act::ViewClusters>(&Actor::cli(), stage.cluster()).await.expect("permit");
    assert_eq!(stage.console.monitoring.settings(&view).await.expect("settings"), saved);
    until(PATIENCE, "the advice is listed", async || has_finding(&stage, FindingCode::NoBackup).await).await;
    let findings = stage.console.monitoring.cluster_findings(&view).expect("findings");
    assert!(
        findings.iter().all(|status| status.dismissed == (status.finding.code == FindingCode::NoBackup)),
        "{findings:?}"
    );
}
