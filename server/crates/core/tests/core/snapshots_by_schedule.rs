//! Snapshots that are taken by themselves: missed runs once, none beside a restore, retention beside a download.

use crate::{
    orders,
    snapshots::{Stage, working},
};
use futures::StreamExt;
use quorate_core::{Actor, Permit, act, backups::snapshots::Wanted};
use quorate_domain::{
    ClusterId, HostId, Problem, ScheduleId, Scope, Timestamp,
    cluster::ClusterRecord,
    host::NewHost,
    operation::LogKind,
    snapshots::{NewDrill, NewSchedule, Origin, Retention, Schedule, Snapshot, SnapshotState},
};
use quorate_store::SnapshotFilter;
use quorate_testkit::{
    etcd::PATIENCE,
    until::{until, until_some},
};

const HOUR: i64 = 3_600_000;

async fn hourly(stage: &Stage, last: u32) -> Schedule {
    hourly_of(stage, &stage.manage().await, last).await
}

/// The same for the permit's cluster.
async fn hourly_of(stage: &Stage, manage: &Permit<act::ManageSnapshots>, last: u32) -> Schedule {
    let given = NewSchedule {
        vault: stage.vault().await.id,
        cron: "0 * * * *".into(),
        time_zone: "Europe/Berlin".into(),
        jitter_seconds: 60,
        retention: Retention { last, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None },
        drill_cron: String::new(),
        drill_host: None,
        enabled: true,
    };
    stage.console.backups.create_schedule(manage, given).await.expect("a schedule")
}

/// All rows, once there are `many` and none of them is on its way.
async fn settled(stage: &Stage, many: usize) -> Vec<Snapshot> {
    until_some(PATIENCE, "all snapshots have ended", async || {
        let rows = stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        let ended = rows.iter().all(|row| row.state == SnapshotState::Good);
        (ended && rows.len() == many).then_some(rows)
    })
    .await
}

async fn row(stage: &Stage, id: &ScheduleId) -> Schedule {
    stage.store.schedule(id).await.expect("read").expect("a schedule")
}

#[tokio::test]
async fn runs_that_were_missed_are_caught_up_once_and_the_next_is_in_the_future() {
    let stage = Stage::raise(1, 1).await;
    let schedule = hourly(&stage, 9).await;
    let first = schedule.next_at.expect("it is on");
    stage.clock.advance(30 * HOUR);
    let taken = settled(&stage, 1).await;
    assert_eq!(taken[0].origin, Origin::Schedule { schedule: schedule.id.clone() });
    let now = stage.store.schedule(&schedule.id).await.expect("read").expect("a schedule");
    assert_eq!(now.last_at, Some(taken[0].at));
    let next = now.next_at.expect("it is on");
    assert!(next > taken[0].at && next.0 - taken[0].at.0 <= HOUR, "{first:?} {next:?}");
    stage.clock.advance(HOUR + 60_000);
    let both = settled(&stage, 2).await;
    assert!(both[0].at > both[1].at);
    stage.console.stop().await;
}

#[tokio::test]
async fn no_snapshot_is_begun_beside_a_restore() {
    let stage = Stage::raise(1, 1).await;
    let own = orders::record(&stage.etcd);
    // The same members under another name: nothing works on that cluster, and its schedule comes after the other's.
    let other = ClusterRecord { id: ClusterId::from_random([8; 10]), name: "other".into(), ..own.clone() };
    let mut tx = stage.store.begin().await.expect("a change");
    tx.insert_cluster(&other).await.expect("the other cluster");
    tx.commit().await.expect("commit");
    let stage = stage.again().await;
    stage.seen(1).await;
    let restore = working(&stage, 5, "restore_in_place").await;
    let refused = stage.begin().await.expect_err("beside a restore");
    assert!(refused.title.contains("is restoring the cluster"), "{refused:?}");

    let schedule = hourly(&stage, 9).await;
    let elsewhere: Permit<act::ManageSnapshots> =
        stage.console.auth.permit(&Actor::cli(), Scope::Cluster(other.id.clone())).await.expect("permit");
    hourly_of(&stage, &elsewhere, 9).await;
    stage.clock.advance(2 * HOUR);
    let of = async |cluster: &ClusterId| {
        let filter = SnapshotFilter { cluster: Some(cluster.clone()), ..SnapshotFilter::default() };
        stage.store.snapshots(&filter, 50).await.expect("rows")
    };
    until(PATIENCE, "the run of the other cluster has begun", async || !of(&other.id).await.is_empty()).await;
    assert_eq!(of(&own.id).await, [], "this one waits, and is no failed one");
    let mut tx = stage.store.begin().await.expect("a change");
    tx.append_log(&restore, 0, LogKind::Failed, "", Timestamp(101)).await.expect("failed");
    tx.append_log(&restore, 0, LogKind::HandedOver, "", Timestamp(102)).await.expect("handed over");
    tx.commit().await.expect("commit");
    let good = async |many: usize| {
        until_some(PATIENCE, "all runs are good", async || {
            let rows = of(&own.id).await;
            (rows.len() == many && rows.iter().all(Snapshot::is_good)).then_some(rows)
        })
        .await
    };
    assert_eq!(good(1).await[0].origin, Origin::Schedule { schedule: schedule.id });

    // Beside any other operation it runs at once.
    let restart = working(&stage, 6, "rolling_restart").await;
    stage.clock.advance(HOUR + 60_000);
    good(2).await;
    let row = stage.store.operation(&restart).await.expect("read").expect("a row");
    assert!(row.state.unfinished(), "it still works");
    stage.console.stop().await;
}

#[tokio::test]
async fn a_run_that_comes_to_nothing_is_a_failed_snapshot_and_an_alarm_later() {
    let stage = Stage::raise(1, 2).await;
    stage.set_budget(1 << 20).await;
    let schedule = hourly(&stage, 9).await;
    stage.clock.advance(2 * HOUR);
    let failed = until_some(PATIENCE, "the run is kept", async || {
        let filter = SnapshotFilter { state: Some(SnapshotState::Failed), ..SnapshotFilter::default() };
        stage.store.snapshots(&filter, 5).await.expect("rows").pop()
    })
    .await;
    assert!(failed.problem.contains("size limit of 1 MiB"), "{}", failed.problem);
    assert!(row(&stage, &schedule.id).await.next_at > Some(failed.at), "it is not tried all the time");
    let off = NewSchedule { enabled: false, ..schedule.given.clone() };
    let edited = stage.console.backups.edit_schedule(&stage.manage().await, &schedule.id, off).await.expect("edited");
    assert_eq!(edited.next_at, None);
    let health = stage.console.backups.backup_health(&stage.view().await).await.expect("health");
    assert_eq!((health.problem, health.overdue_since, health.scheduled), (failed.problem, None, false));
    stage.console.stop().await;
}

#[tokio::test]
async fn retention_keeps_what_it_should_and_a_download_that_is_open_goes_on() {
    let stage = Stage::raise(1, 3).await;
    hourly(&stage, 1).await;
    stage.clock.advance(2 * HOUR);
    let first = settled(&stage, 1).await.remove(0);
    let by_hand = stage.taken().await;
    let read: Permit<act::ReadSnapshots> =
        stage.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
    let download = stage.console.backups.download_snapshot(&read, &first.id).await.expect("a download");
    let mut stream = download.read(Wanted::All).await.expect("begun");
    let begun = stream.next().await.expect("bytes").expect("no error");
    stage.clock.advance(HOUR + 60_000);
    let left = until_some(PATIENCE, "the old one is gone", async || {
        let rows = stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        (rows.len() == 2 && rows.iter().all(|row| row.is_good() && row.id != first.id)).then_some(rows)
    })
    .await;
    assert_eq!(left[1].id, by_hand.id, "no schedule deletes what a person took");
    assert!(!stage.files().contains(&first.name));
    let mut bytes = begun.len() as u64;
    while let Some(chunk) = stream.next().await {
        bytes += chunk.expect("a file that is open is read to its end").len() as u64;
    }
    assert_eq!(bytes, first.bytes.0);
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_vault_takes_the_next_one_in_the_place_of_what_the_rules_do_not_keep() {
    let stage = Stage::raise(1, 3).await;
    let schedule = hourly(&stage, 2).await;
    let known = async |many: usize| {
        until_some(PATIENCE, "all were gone through", async || {
            let rows = stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
            (rows.len() == many && rows.iter().all(|row| row.content.is_some())).then_some(rows)
        })
        .await
    };
    stage.clock.advance(2 * HOUR);
    known(1).await;
    stage.clock.advance(HOUR + 60_000);
    let both = known(2).await;
    stage.set_budget(both[0].bytes.0 * 5 / 2).await;
    stage.clock.advance(HOUR + 60_000);
    let now = until_some(PATIENCE, "the next one is good", async || {
        let rows = stage.store.snapshots(&SnapshotFilter::default(), 50).await.expect("rows");
        (rows[0].id != both[0].id && rows.iter().all(Snapshot::is_good)).then_some(rows)
    })
    .await;
    assert_eq!((now.len(), &now[1].id), (2, &both[0].id), "the oldest made room for it");
    known(2).await;
    let fewer = NewSchedule { retention: Retention { last: 1, ..schedule.given.retention }, ..schedule.given };
    stage.console.backups.edit_schedule(&stage.manage().await, &schedule.id, fewer).await.expect("edited");
    assert_eq!(known(1).await[0].id, now[0].id, "what is not kept any more goes at once");
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_broke_off_goes_on_after_the_next_snapshot() {
    let stage = Stage::raise(1, 1).await;
    hourly(&stage, 1).await;
    stage.clock.advance(2 * HOUR);
    let first = settled(&stage, 1).await.remove(0);
    // No folder is removed like a file.
    let folder = stage.vault_dir().join(format!("{}.configurations.json", first.name));
    std::fs::create_dir(&folder).expect("in the way");
    stage.clock.advance(HOUR + 60_000);
    until(PATIENCE, "its deletion broke off", async || stage.vault().await.problem.contains("cannot delete")).await;
    assert_eq!(stage.row(&first.id).await.state, SnapshotState::Failed);
    std::fs::remove_dir(&folder).expect("out of the way");
    stage.clock.advance(HOUR + 60_000);
    let gone = async || stage.store.snapshot(&first.id).await.expect("read").is_none();
    until(PATIENCE, "nothing is left of it", gone).await;
    assert!(stage.files().iter().all(|name| !name.starts_with(&first.name)), "{:?}", stage.files());
    assert_eq!(stage.audited(&first.name).await.iter().filter(|action| *action == "snapshot.delete").count(), 1);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_schedule_that_cannot_be_right_is_refused_at_its_fields() {
    let stage = Stage::raise(1, 0).await;
    let good = hourly(&stage, 1).await;
    let bad = NewSchedule { cron: "often".into(), time_zone: "Atlantis".into(), ..good.given.clone() };
    let refused = stage.console.backups.create_schedule(&stage.manage().await, bad).await.map_err(Problem::from);
    let fields: Vec<String> = refused.expect_err("refused").fields.into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["time_zone", "cron"]);
    let elsewhere = Scope::Cluster(quorate_domain::ClusterId::from_random([8; 10]));
    let other = stage.console.auth.permit::<act::ManageSnapshots>(&Actor::cli(), elsewhere).await.expect("permit");
    assert!(stage.console.backups.delete_schedule(&other, &good.id).await.is_err(), "it is another cluster's");
    stage.console.backups.delete_schedule(&stage.manage().await, &good.id).await.expect("deleted");
    assert_eq!(stage.console.backups.schedules(&stage.view().await).await.expect("none"), []);
    assert!(good.next_at > Some(Timestamp(0)) && orders::record(&stage.etcd).id == good.cluster);
    stage.console.stop().await;
}

#[tokio::test]
async fn a_drill_on_a_host_that_is_not_reached_is_an_alarm_and_the_host_stays_while_a_schedule_names_it() {
    let stage = Stage::raise(1, 0).await;
    let manage = stage.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    // Nobody listens there.
    let target = NewHost { target: "root@127.0.0.1:1".into(), name: "gone".into(), ..NewHost::default() };
    let host =
        stage.console.hosts.add_hosts(&manage, vec![target], None, &Default::default()).await.expect("added").remove(0);
    let good = hourly(&stage, 9).await;
    let weekly = NewSchedule {
        cron: "0 0 1 1 *".into(),
        drill_cron: "0 4 * * 0".into(),
        drill_host: Some(host.id.clone()),
        ..good.given
    };
    let stranger = NewSchedule { drill_host: Some(HostId::from_random([9; 10])), ..weekly.clone() };
    let refused = stage.console.backups.create_schedule(&stage.manage().await, stranger).await.map_err(Problem::from);
    assert_eq!(refused.expect_err("refused").fields[0].field, "drill_host");
    stage.console.backups.delete_schedule(&stage.manage().await, &good.id).await.expect("deleted");
    let schedule =
        stage.console.backups.create_schedule(&stage.manage().await, weekly.clone()).await.expect("a schedule");
    let snapshot = stage.taken().await;

    let asked = NewDrill { host: Some(host.id.clone()) };
    let refused = stage.console.backups.drill(&stage.taking().await, &snapshot.id, &asked).await.map_err(Problem::from);
    let refused = refused.expect_err("refused").fields.remove(0);
    assert!(refused.field == "host" && refused.message.contains("gone is unreachable"), "{refused:?}");
    let refused = stage.console.hosts.forget_host(&manage, &host.id).await.map_err(Problem::from).expect_err("refused");
    assert!(refused.title.contains("runs its restore drills on gone"), "{}", refused.title);

    stage.clock.advance(8 * 24 * HOUR);
    // One that begins looks for what is due at once.
    let stage = stage.again().await;
    let view = stage.view().await;
    let failed = until_some(PATIENCE, "the drill that was due has ended", async || {
        let all = stage.console.backups.drills(&view, None).await.expect("drills");
        all.into_iter().find(|drill| drill.ended_at.is_some())
    })
    .await;
    assert_eq!((failed.host.as_ref(), failed.host_name.as_str(), failed.left), (Some(&host.id), "gone", false));
    assert!(failed.problem.contains("gone is unreachable"), "{}", failed.problem);
    let health = stage.console.backups.backup_health(&view).await.expect("health");
    assert!(health.alarms() && health.drill_problem == failed.problem);

    let manage = stage.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    let elsewhere = NewSchedule { drill_host: None, ..weekly };
    stage.console.backups.edit_schedule(&stage.manage().await, &schedule.id, elsewhere).await.expect("edited");
    stage.console.hosts.forget_host(&manage, &host.id).await.expect("nothing needs it");
    let kept = stage.console.backups.drill_of(&view, &failed.id).await.expect("it outlives its host");
    assert_eq!((kept.host, kept.host_name.as_str()), (None, "gone"));
    stage.console.stop().await;
}
