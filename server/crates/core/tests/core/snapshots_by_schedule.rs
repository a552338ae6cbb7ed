//! Scheduled snapshots: catching up on missed runs, waiting for restores, and retention during downloads.

use crate::orders;
use crate::snapshots::{SnapshotFixture, insert_running_operation};
use futures::StreamExt;
use quorate_core::backups::snapshots::DownloadRange;
use quorate_core::{Actor, Permit, act};
use quorate_domain::backups::snapshots::{
    NewDrill, NewSchedule, Retention, Schedule, Snapshot, SnapshotOrigin, SnapshotState,
};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::hosts::NewHost;
use quorate_domain::operations::LogKind;
use quorate_domain::{ClusterId, HostId, Problem, ScheduleId, Scope, Timestamp};
use quorate_store::SnapshotFilter;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::{until, until_some};

const HOUR: i64 = 3_600_000;

async fn schedule_hourly(fixture: &SnapshotFixture, keep_last: u32) -> Schedule {
    schedule_hourly_for(fixture, &fixture.manage_permit().await, keep_last).await
}

/// Creates an hourly schedule for the permit's cluster.
async fn schedule_hourly_for(
    fixture: &SnapshotFixture,
    manage: &Permit<act::ManageSnapshots>,
    keep_last: u32,
) -> Schedule {
    let spec = NewSchedule {
        vault: fixture.vault().await.id,
        cron: "0 * * * *".into(),
        time_zone: "Europe/Berlin".into(),
        jitter_seconds: 60,
        retention: Retention { last: keep_last, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    fixture.console.backups.create_schedule(manage, spec).await.expect("a schedule")
}

/// Waits until there are `count` snapshots and all are good, and returns them.
async fn wait_for_good_snapshots(fixture: &SnapshotFixture, count: usize) -> Vec<Snapshot> {
    until_some(SETTLE_TIMEOUT, "all snapshots have ended", async || {
        let rows = fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        let all_good = rows.iter().all(|row| row.state == SnapshotState::Good);
        (all_good && rows.len() == count).then_some(rows)
    })
    .await
}

async fn stored_schedule(fixture: &SnapshotFixture, id: &ScheduleId) -> Schedule {
    fixture.store.schedule(id).await.expect("read").expect("a schedule")
}

#[tokio::test]
async fn missed_snapshot_runs_are_caught_up_once() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let schedule = schedule_hourly(&fixture, 9).await;
    let first = schedule.next_at.expect("it is on");
    fixture.clock.advance(30 * HOUR);
    let taken = wait_for_good_snapshots(&fixture, 1).await;
    assert_eq!(taken[0].origin, SnapshotOrigin::Schedule { schedule: schedule.id.clone() });
    let updated = fixture.store.schedule(&schedule.id).await.expect("read").expect("a schedule");
    assert_eq!(updated.last_at, Some(taken[0].at));
    let next = updated.next_at.expect("it is on");
    assert!(next > taken[0].at && next.0 - taken[0].at.0 <= HOUR, "{first:?} {next:?}");
    fixture.clock.advance(HOUR + 60_000);
    let both = wait_for_good_snapshots(&fixture, 2).await;
    assert!(both[0].at > both[1].at);
    fixture.console.stop().await;
}

#[tokio::test]
async fn no_snapshot_starts_during_a_restore() {
    let fixture = SnapshotFixture::new(1, 1).await;
    let restoring = orders::record(&fixture.etcd);
    // The same members under another name. This cluster has no running operation, and its schedule runs second.
    let other = ClusterRecord { id: ClusterId::from_random([8; 10]), name: "other".into(), ..restoring.clone() };
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.insert_cluster(&other).await.expect("the other cluster");
    tx.commit().await.expect("commit");
    let fixture = fixture.restart().await;
    fixture.wait_until_healthy(1).await;
    let restore = insert_running_operation(&fixture, 5, "restore_in_place").await;
    let rejected = fixture.start_snapshot().await.expect_err("beside a restore");
    assert!(rejected.title.contains("is restoring the cluster"), "{rejected:?}");

    let schedule = schedule_hourly(&fixture, 9).await;
    let other_permit: Permit<act::ManageSnapshots> =
        fixture.console.auth.permit(&Actor::cli(), Scope::Cluster(other.id.clone())).await.expect("permit");
    schedule_hourly_for(&fixture, &other_permit, 9).await;
    fixture.clock.advance(2 * HOUR);
    let snapshots_of = async |cluster: &ClusterId| {
        let filter = SnapshotFilter { cluster: Some(cluster.clone()), ..SnapshotFilter::default() };
        fixture.store.snapshots(&filter, 50).await.expect("rows")
    };
    until(SETTLE_TIMEOUT, "the run of the other cluster has begun", async || !snapshots_of(&other.id).await.is_empty())
        .await;
    assert_eq!(snapshots_of(&restoring.id).await, [], "this one waits, and is no failed one");
    let mut tx = fixture.store.begin().await.expect("a change");
    tx.append_log(&restore, 0, LogKind::Failed, "", Timestamp(101)).await.expect("failed");
    tx.append_log(&restore, 0, LogKind::FinishedManually, "", Timestamp(102)).await.expect("handed over");
    tx.commit().await.expect("commit");
    let wait_for_good = async |count: usize| {
        until_some(SETTLE_TIMEOUT, "all runs are good", async || {
            let rows = snapshots_of(&restoring.id).await;
            (rows.len() == count && rows.iter().all(Snapshot::is_good)).then_some(rows)
        })
        .await
    };
    assert_eq!(wait_for_good(1).await[0].origin, SnapshotOrigin::Schedule { schedule: schedule.id });

    // Other operations do not delay a scheduled snapshot.
    let restart = insert_running_operation(&fixture, 6, "rolling_restart").await;
    fixture.clock.advance(HOUR + 60_000);
    wait_for_good(2).await;
    let row = fixture.store.operation(&restart).await.expect("read").expect("a row");
    assert!(row.state.is_unfinished(), "it still works");
    fixture.console.stop().await;
}

#[tokio::test]
async fn failed_scheduled_run_is_recorded_as_a_failed_snapshot() {
    let fixture = SnapshotFixture::new(1, 2).await;
    fixture.set_budget(1 << 20).await;
    let schedule = schedule_hourly(&fixture, 9).await;
    fixture.clock.advance(2 * HOUR);
    let failed = until_some(SETTLE_TIMEOUT, "the run is kept", async || {
        let filter = SnapshotFilter { state: Some(SnapshotState::Failed), ..SnapshotFilter::default() };
        fixture.store.snapshots(&filter, 5).await.expect("rows").pop()
    })
    .await;
    assert!(failed.problem.contains("size limit of 1 MiB"), "{}", failed.problem);
    assert!(stored_schedule(&fixture, &schedule.id).await.next_at > Some(failed.at), "it is not tried all the time");
    let disabled = NewSchedule { enabled: false, ..schedule.settings.clone() };
    let edited = fixture
        .console
        .backups
        .edit_schedule(&fixture.manage_permit().await, &schedule.id, disabled)
        .await
        .expect("edited");
    assert_eq!(edited.next_at, None);
    let health = fixture.console.backups.backup_health(&fixture.view_permit().await).await.expect("health");
    assert_eq!((health.problem, health.overdue_since, health.scheduled), (failed.problem, None, false));
    fixture.console.stop().await;
}

#[tokio::test]
async fn snapshot_retention_keeps_manual_snapshots_and_open_downloads() {
    let fixture = SnapshotFixture::new(1, 3).await;
    schedule_hourly(&fixture, 1).await;
    fixture.clock.advance(2 * HOUR);
    let first = wait_for_good_snapshots(&fixture, 1).await.remove(0);
    let manual = fixture.take_snapshot().await;
    let read: Permit<act::ReadSnapshots> =
        fixture.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
    let download = fixture.console.backups.download_snapshot(&read, &first.id).await.expect("a download");
    let mut stream = download.read(DownloadRange::All).await.expect("begun");
    let first_chunk = stream.next().await.expect("bytes").expect("no error");
    fixture.clock.advance(HOUR + 60_000);
    let remaining = until_some(SETTLE_TIMEOUT, "the old one is gone", async || {
        let rows = fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        (rows.len() == 2 && rows.iter().all(|row| row.is_good() && row.id != first.id)).then_some(rows)
    })
    .await;
    assert_eq!(remaining[1].id, manual.id, "no schedule deletes what a person took");
    assert!(!fixture.files().contains(&first.name));
    let mut bytes = first_chunk.len() as u64;
    while let Some(chunk) = stream.next().await {
        bytes += chunk.expect("a file that is open is read to its end").len() as u64;
    }
    assert_eq!(bytes, first.bytes.0);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_vault_evicts_expired_snapshots_to_fit_the_next_one() {
    let fixture = SnapshotFixture::new(1, 3).await;
    let schedule = schedule_hourly(&fixture, 2).await;
    let wait_for_verified = async |count: usize| {
        until_some(SETTLE_TIMEOUT, "all were gone through", async || {
            let rows = fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
            (rows.len() == count && rows.iter().all(|row| row.content.is_some())).then_some(rows)
        })
        .await
    };
    fixture.clock.advance(2 * HOUR);
    wait_for_verified(1).await;
    fixture.clock.advance(HOUR + 60_000);
    let both = wait_for_verified(2).await;
    fixture.set_budget(both[0].bytes.0 * 5 / 2).await;
    fixture.clock.advance(HOUR + 60_000);
    let remaining = until_some(SETTLE_TIMEOUT, "the next one is good", async || {
        let rows = fixture.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        (rows[0].id != both[0].id && rows.iter().all(Snapshot::is_good)).then_some(rows)
    })
    .await;
    assert_eq!((remaining.len(), &remaining[1].id), (2, &both[0].id), "the oldest made room for it");
    wait_for_verified(2).await;
    let shorter_retention =
        NewSchedule { retention: Retention { last: 1, ..schedule.settings.retention }, ..schedule.settings };
    fixture
        .console
        .backups
        .edit_schedule(&fixture.manage_permit().await, &schedule.id, shorter_retention)
        .await
        .expect("edited");
    assert_eq!(wait_for_verified(1).await[0].id, remaining[0].id, "what is not kept any more goes at once");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_deletion_resumes_after_the_next_snapshot() {
    let fixture = SnapshotFixture::new(1, 1).await;
    schedule_hourly(&fixture, 1).await;
    fixture.clock.advance(2 * HOUR);
    let first = wait_for_good_snapshots(&fixture, 1).await.remove(0);
    // A directory in place of this file makes the deletion fail.
    let folder = fixture.vault_dir().join(format!("{}.configurations.json", first.name));
    std::fs::create_dir(&folder).expect("in the way");
    fixture.clock.advance(HOUR + 60_000);
    until(SETTLE_TIMEOUT, "its deletion broke off", async || fixture.vault().await.problem.contains("cannot delete"))
        .await;
    assert_eq!(fixture.row(&first.id).await.state, SnapshotState::Failed);
    std::fs::remove_dir(&folder).expect("out of the way");
    fixture.clock.advance(HOUR + 60_000);
    let is_deleted = async || fixture.store.snapshot(&first.id).await.expect("read").is_none();
    until(SETTLE_TIMEOUT, "nothing is left of it", is_deleted).await;
    assert!(fixture.files().iter().all(|name| !name.starts_with(&first.name)), "{:?}", fixture.files());
    assert_eq!(
        fixture.audited_actions(&first.name).await.iter().filter(|action| *action == "snapshot.delete").count(),
        1
    );
    fixture.console.stop().await;
}

#[tokio::test]
async fn invalid_snapshot_schedule_is_reported_per_field() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let good = schedule_hourly(&fixture, 1).await;
    let bad = NewSchedule { cron: "often".into(), time_zone: "Atlantis".into(), ..good.settings.clone() };
    let rejected =
        fixture.console.backups.create_schedule(&fixture.manage_permit().await, bad).await.map_err(Problem::from);
    let fields: Vec<String> = rejected.expect_err("refused").fields.into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["time_zone", "cron"]);
    let other_scope = Scope::Cluster(quorate_domain::ClusterId::from_random([8; 10]));
    let other = fixture.console.auth.permit::<act::ManageSnapshots>(&Actor::cli(), other_scope).await.expect("permit");
    assert!(fixture.console.backups.delete_schedule(&other, &good.id).await.is_err(), "it is another cluster's");
    fixture.console.backups.delete_schedule(&fixture.manage_permit().await, &good.id).await.expect("deleted");
    assert_eq!(fixture.console.backups.schedules(&fixture.view_permit().await).await.expect("none"), []);
    assert!(good.next_at > Some(Timestamp(0)) && orders::record(&fixture.etcd).id == good.cluster);
    fixture.console.stop().await;
}

#[tokio::test]
async fn drill_on_an_unreachable_host_alarms_and_a_schedule_pins_its_host() {
    let fixture = SnapshotFixture::new(1, 0).await;
    let manage = fixture.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    // Nothing listens on this port.
    let target = NewHost { target: "root@127.0.0.1:1".into(), name: "gone".into(), ..NewHost::default() };
    let host = fixture
        .console
        .hosts
        .add_hosts(&manage, vec![target], None, &Default::default())
        .await
        .expect("added")
        .remove(0);
    let good = schedule_hourly(&fixture, 9).await;
    let weekly = NewSchedule {
        cron: "0 0 1 1 *".into(),
        drill_cron: "0 4 * * 0".into(),
        drill_host: Some(host.id.clone()),
        ..good.settings
    };
    let unknown_host = NewSchedule { drill_host: Some(HostId::from_random([9; 10])), ..weekly.clone() };
    let rejected = fixture
        .console
        .backups
        .create_schedule(&fixture.manage_permit().await, unknown_host)
        .await
        .map_err(Problem::from);
    assert_eq!(rejected.expect_err("refused").fields[0].field, "drill_host");
    fixture.console.backups.delete_schedule(&fixture.manage_permit().await, &good.id).await.expect("deleted");
    let schedule = fixture
        .console
        .backups
        .create_schedule(&fixture.manage_permit().await, weekly.clone())
        .await
        .expect("a schedule");
    let snapshot = fixture.take_snapshot().await;

    let drill_request = NewDrill { host: Some(host.id.clone()) };
    let rejected = fixture
        .console
        .backups
        .start_drill(&fixture.take_permit().await, &snapshot.id, &drill_request)
        .await
        .map_err(Problem::from);
    let rejected = rejected.expect_err("refused").fields.remove(0);
    assert!(rejected.field == "host" && rejected.message.contains("gone is unreachable"), "{rejected:?}");
    let rejected =
        fixture.console.hosts.remove_host(&manage, &host.id).await.map_err(Problem::from).expect_err("refused");
    assert!(rejected.title.contains("runs its restore drills on gone"), "{}", rejected.title);

    fixture.clock.advance(8 * 24 * HOUR);
    // A console checks for due drills when it starts.
    let fixture = fixture.restart().await;
    let view = fixture.view_permit().await;
    let failed = until_some(SETTLE_TIMEOUT, "the drill that was due has ended", async || {
        let drills = fixture.console.backups.drills(&view, None).await.expect("drills");
        drills.into_iter().find(|drill| drill.ended_at.is_some())
    })
    .await;
    assert_eq!(
        (failed.host.as_ref(), failed.host_name.as_str(), failed.needs_cleanup),
        (Some(&host.id), "gone", false)
    );
    assert!(failed.problem.contains("gone is unreachable"), "{}", failed.problem);
    let health = fixture.console.backups.backup_health(&view).await.expect("health");
    assert!(health.needs_attention() && health.drill_problem == failed.problem);

    let manage = fixture.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    let without_host = NewSchedule { drill_host: None, ..weekly };
    fixture
        .console
        .backups
        .edit_schedule(&fixture.manage_permit().await, &schedule.id, without_host)
        .await
        .expect("edited");
    fixture.console.hosts.remove_host(&manage, &host.id).await.expect("nothing needs it");
    let stored_drill = fixture.console.backups.get_drill(&view, &failed.id).await.expect("it outlives its host");
    assert_eq!((stored_drill.host, stored_drill.host_name.as_str()), (None, "gone"));
    fixture.console.stop().await;
}
