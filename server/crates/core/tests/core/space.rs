//! Stored analyses, analyses on request, and who sees them.

use crate::support::{DAY, Fixture, actor, expect_problem};
use quorate_core::backups::snapshots::NewUpload;
use quorate_core::{Actor, CoreError};
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery, SpaceRequest, SpaceView};
use quorate_domain::{ProblemKind, Role, Scope, SnapshotId};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT, VERSION};
use quorate_testkit::until::until_some;

fn of_cluster(fixture: &Fixture) -> SpaceRequest {
    let query = SpaceQuery { by: Some(SpaceGrouping::LargestKeys), ..Default::default() };
    SpaceRequest { cluster: Some(fixture.id.clone()), query, ..Default::default() }
}

fn of_snapshot(id: &SnapshotId) -> SpaceRequest {
    SpaceRequest { snapshot: Some(id.clone()), ..Default::default() }
}

async fn view(fixture: &Fixture, reader: &Actor, request: &SpaceRequest) -> Result<SpaceView, CoreError> {
    fixture.console.keys.space(&fixture.permit_as(reader, Scope::Global).await, request).await
}

/// Starts an analysis, and waits until it has ended.
async fn analyze(fixture: &Fixture, reader: &Actor, request: &SpaceRequest) -> Result<SpaceView, CoreError> {
    fixture.console.keys.analyze_space(&fixture.permit_as(reader, Scope::Global).await, request).await?;
    let ended = async || Some(view(fixture, reader, request).await.unwrap()).filter(|view| view.progress.is_none());
    Ok(until_some(SETTLE_TIMEOUT, "the analysis has ended", ended).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn running_cluster_is_compared_with_its_snapshot_and_key_rules_hide_names() {
    let (fixture, viewer) = (Fixture::with_data(1, 0).await, actor(Role::Viewer, Vec::new()));
    let request = of_cluster(&fixture);
    assert_eq!(view(&fixture, &viewer, &request).await.unwrap().report, None);

    fixture.put("/app/mode", "on").await;
    let snapshot = fixture.wait_for_manifest_rewrite(fixture.take_snapshot().await).await;
    fixture.put("/payroll/all", &"x".repeat(100_000)).await;
    fixture.clock.advance(DAY);

    let report = analyze(&fixture, &viewer, &request).await.unwrap().report.unwrap();
    assert_eq!((report.source.snapshot, report.since.unwrap().snapshot), (None, Some(snapshot.id.clone())));
    assert!(report.growth.unwrap().current_bytes >= 100_000);
    assert_eq!(report.table.rows[0].prefix, Key::raw("/payroll/all"));
    assert_eq!(fixture.rows().await.len(), 1, "the run stores no snapshot");
    assert_eq!(fixture.audit_details("cluster.analyze").await.len(), 1);

    let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: false, write: false, delete: false };
    let limited = actor(Role::Viewer, vec![rule]);
    let shown = view(&fixture, &limited, &request).await.unwrap();
    let text = serde_json::to_string(&shown).unwrap();
    assert!(shown.is_limited && text.contains("/app/mode") && !text.contains("payroll"), "{text}");
    assert_eq!(expect_problem(analyze(&fixture, &limited, &request).await).kind, ProblemKind::Forbidden);

    fixture.delete_snapshot(&snapshot.id, false).await.unwrap();
    assert!(!fixture.store.has_analysis(&snapshot.id).await.unwrap());

    fixture.insert_running_operation(1, "restore_in_place").await;
    assert!(expect_problem(analyze(&fixture, &viewer, &request).await).title.contains("is restoring the cluster"));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_snapshot_is_analyzed_on_request_and_an_upload_is_only_for_admins() {
    let (fixture, viewer) = (Fixture::with_data(1, 0).await, actor(Role::Viewer, Vec::new()));
    let taken = fixture.wait_for_manifest_rewrite(fixture.take_snapshot().await).await;
    let old = fixture.row(&taken.id).await;
    // The result is deleted with the row.
    fixture.commit(async |tx| tx.delete_snapshot(&old.id).await).await;
    fixture.commit(async |tx| tx.insert_snapshot(&old).await).await;
    assert!(!fixture.store.has_analysis(&old.id).await.unwrap());
    let report = analyze(&fixture, &viewer, &of_snapshot(&old.id)).await.unwrap().report.unwrap();
    assert_eq!(Some(report.database.revision), old.revision);

    let bytes = fixture.contents(&old);
    let upload = fixture.upload_in_chunks(NewUpload::default(), &bytes, bytes.len()).await.unwrap();
    fixture.wait_for_content_verification(&upload.id).await;
    let (admin, request) = (Actor::cli(), of_snapshot(&upload.id));
    assert_eq!(view(&fixture, &admin, &request).await.unwrap().report.unwrap().database, report.database);
    assert_eq!(expect_problem(view(&fixture, &viewer, &request).await).kind, ProblemKind::Forbidden);

    let foreign = SpaceRequest { snapshot: Some(upload.id.clone()), ..of_cluster(&fixture) };
    assert_eq!(expect_problem(view(&fixture, &admin, &foreign).await).kind, ProblemKind::NotFound);
    let since = SpaceRequest { since: Some(upload.id), ..of_cluster(&fixture) };
    assert!(expect_problem(view(&fixture, &admin, &since).await).message_for("since").is_some());
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_analysis_reports_a_missing_etcd_login() {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.etcd.enable_auth(0).await;
    let failed = analyze(&fixture, &Actor::cli(), &of_cluster(&fixture)).await.unwrap();
    assert!(failed.report.is_none() && failed.problem.contains("the role root"), "{failed:?}");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_is_analyzed_during_nospace() {
    let flags = [format!("--quota-backend-bytes={}", 4 << 20)];
    let fixture = Fixture::with_config(EtcdCluster::start_with_flags(VERSION, 3, &flags).await, |_| {}).await;
    fixture.wait_until_healthy(3).await;
    let (client, value) = (fixture.etcd.client(0), vec![7; 256 << 10]);
    until_some(SETTLE_TIMEOUT, "the quota is exceeded", async || {
        client.canary_put(b"/flood", &value, SETTLE_TIMEOUT).await.err().filter(|error| error.is_out_of_space())
    })
    .await;

    let shown = analyze(&fixture, &Actor::cli(), &of_cluster(&fixture)).await.unwrap();
    assert_eq!(shown.problem, "");
    let usage = shown.report.unwrap().database.usage;
    assert!(usage.history_bytes.0 > usage.current_bytes.0, "{usage:?}");
    fixture.console.stop().await;
}
