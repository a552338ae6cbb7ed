//! Snapshots that cannot be tried out, that etcd refuses, that want a login, and whose drills or first looks were cut off.

use crate::{console_backups::IDENTITY, orders, snapshots::Stage};
use bytes::Bytes;
use futures::stream;
use quorate_core::{Actor, Config, Console, act, backups::snapshots::NewUpload, backups::storage::NewVaultSecrets};
use quorate_domain::{
    ClusterId, DrillId, Problem, ProblemKind, Scope, SnapshotId,
    cluster::ClusterRecord,
    snapshots::{Drill, NewDrill, NewSchedule, NewVault, Origin, Retention, Schedule, Snapshot, SnapshotState, Vault},
    wide::Wide,
};
use quorate_testkit::{
    etcd::{PATIENCE, SecuredEtcd},
    until::{until, until_some},
};
use secrecy::SecretString;
use sha2::{Digest, Sha256};
use std::{fs, sync::Arc};

const DAY: i64 = 24 * 3_600_000;

/// Takes one a year, and tries the newest out every night.
async fn nightly_drills(stage: &Stage) -> Schedule {
    let given = NewSchedule {
        vault: stage.vault().await.id,
        cron: "0 0 1 1 *".into(),
        time_zone: "UTC".into(),
        jitter_seconds: 0,
        retention: Retention::default(),
        drill_cron: "0 4 * * *".into(),
        drill_host: None,
        enabled: true,
    };
    stage.console.backups.create_schedule(&stage.manage().await, given).await.expect("a schedule")
}

/// The row once somebody has gone through it.
async fn gone_through(stage: &Stage, id: &SnapshotId) -> Snapshot {
    until_some(PATIENCE, "it was gone through", async || {
        let row = stage.row(id).await;
        row.content.is_some().then_some(row)
    })
    .await
}

async fn drills(stage: &Stage) -> Vec<Drill> {
    stage.console.backups.drills(&stage.view().await, None).await.expect("drills")
}

async fn ended(stage: &Stage, id: &DrillId) -> Drill {
    until_some(PATIENCE, "the drill has ended", async || {
        drills(stage).await.into_iter().find(|drill| drill.id == *id && drill.ended_at.is_some())
    })
    .await
}

/// A drill that is under way as far as its row says.
async fn running(stage: &Stage, n: u8, of: &Snapshot) -> Drill {
    let drill = Drill {
        id: DrillId::from_random([n; 10]),
        snapshot: of.id.clone(),
        snapshot_name: of.name.clone(),
        cluster: of.cluster.clone(),
        at: stage.clock_now(),
        actor: "anna".into(),
        ..quorate_domain::fixtures::drill()
    };
    let mut tx = stage.store.begin().await.expect("a change");
    tx.insert_drill(&drill).await.expect("inserted");
    tx.commit().await.expect("commit");
    drill
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_can_decrypt_is_not_tried_out_before_its_vault_has_the_identity() {
    let stage = Stage::raise(1, 0).await;
    let identity = SecretString::from(IDENTITY);
    let recipient = Some(quorate_vault::recipient_of(&identity).expect("an identity"));
    let Vault { id, name, place, .. } = stage.vault().await;
    let sealed = NewVault { name, place, budget: None, recipient };
    let manage = stage.manage().await;
    stage.console.backups.edit_vault(&manage, &id, sealed.clone(), NewVaultSecrets::default()).await.expect("edited");
    let row = stage.taken().await;
    assert_eq!((row.encrypted, row.locked, row.problem.as_str()), (true, true, ""));
    let drill = stage.console.backups.drill(&stage.taking().await, &row.id, &NewDrill::default()).await.map(drop);
    let open = stage.console.keys.open_snapshot(&stage.read().await, &row.id).await.map(drop);
    for refused in [drill, open] {
        let refused = Problem::from(refused.expect_err("nobody can read it"));
        assert!(refused.kind == ProblemKind::Conflict && refused.detail.contains("age identity"), "{refused:?}");
    }
    let schedule = nightly_drills(&stage).await;
    assert!(schedule.drills_off);
    stage.clock.advance(2 * DAY);
    // One that begins looks for what is due at once.
    let stage = stage.again().await;
    until(PATIENCE, "what was due was put off", async || {
        let now = stage.store.schedule(&schedule.id).await.expect("read").expect("a schedule");
        now.next_drill_at > Some(stage.clock_now())
    })
    .await;
    let health = stage.console.backups.backup_health(&stage.view().await).await.expect("health");
    assert!(health.drills_off && !health.alarms(), "{health:?}");
    assert_eq!((drills(&stage).await.len(), stage.row(&row.id).await.problem), (0, String::new()));

    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    stage.console.backups.edit_vault(&stage.manage().await, &id, sealed, secrets).await.expect("edited");
    let stage = stage.again().await;
    gone_through(&stage, &row.id).await;
    let begun = stage.console.backups.drill(&stage.taking().await, &row.id, &NewDrill::default()).await.expect("begun");
    assert_eq!(ended(&stage, &begun.id).await.problem, "");
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_etcd_refuses_is_no_last_good_one() {
    let stage = Stage::raise(1, 1).await;
    let own = gone_through(&stage, &stage.taken().await.id).await;
    // It begins as a database does, and nothing follows: a copy of a file that a disk lost.
    let mut bytes = fs::read(stage.vault_dir().join(&own.name)).expect("the file");
    bytes.truncate(bytes.len() - 32);
    bytes[2 * 4096..].fill(0);
    let broken = Snapshot {
        id: SnapshotId::from_random([5; 10]),
        name: "broken.db".into(),
        state: SnapshotState::Taking,
        at: own.at.plus_millis(1),
        bytes: Wide(bytes.len() as u64),
        sha256: hex::encode(Sha256::digest(&bytes)),
        sealed_by_etcd: None,
        content: None,
        ..own.clone()
    };
    fs::write(stage.vault_dir().join(&broken.name), &bytes).expect("written");
    let mut tx = stage.store.begin().await.expect("a change");
    tx.insert_snapshot(&broken).await.expect("inserted");
    tx.end_snapshot(&broken).await.expect("good");
    tx.commit().await.expect("commit");
    let health = async || stage.console.backups.backup_health(&stage.view().await).await.expect("health");
    assert_eq!(health().await.last_good, Some(broken.at), "its bytes are right");

    let begun =
        stage.console.backups.drill(&stage.taking().await, &broken.id, &NewDrill::default()).await.expect("begun");
    let drill = ended(&stage, &begun.id).await;
    let refusals = ["etcd 3.5.16 rejected the snapshot", "etcd 3.5.16 failed to start"];
    assert!(refusals.iter().any(|words| drill.problem.contains(words)), "{}", drill.problem);
    let row =
        until_some(PATIENCE, "it is noted", async || Some(stage.row(&broken.id).await).filter(|row| row.refused)).await;
    let health = health().await;
    assert_eq!((health.last_good, &health.problem), (Some(own.at), &row.problem));
    assert!(health.alarms() && row.problem.starts_with("The snapshot cannot be restored: "), "{}", row.problem);
    stage.console.stop().await;
}

/// A good snapshot with users that somebody brought, into which nobody has looked.
async fn brought_with_users(stage: &Stage, secured: &SecuredEtcd, like: &Snapshot) -> Snapshot {
    let client = secured.client(&secured.with_login());
    let taken = client.call(PATIENCE, async |etcd| {
        let (mut stream, mut bytes) = (etcd.maintenance_client().snapshot().await?, Vec::new());
        while let Some(part) = stream.message().await? {
            bytes.extend_from_slice(part.blob());
        }
        Ok(bytes)
    });
    let bytes = taken.await.expect("a snapshot");
    let brought = Snapshot {
        id: SnapshotId::from_random([6; 10]),
        cluster: None,
        name: "with-users.db".into(),
        state: SnapshotState::Taking,
        origin: Origin::Upload,
        bytes: Wide(bytes.len() as u64),
        sha256: hex::encode(Sha256::digest(&bytes)),
        content: None,
        ..like.clone()
    };
    fs::write(stage.vault_dir().join(&brought.name), &bytes).expect("written");
    let mut tx = stage.store.begin().await.expect("a change");
    tx.insert_snapshot(&brought).await.expect("inserted");
    tx.end_snapshot(&brought).await.expect("good");
    tx.commit().await.expect("commit");
    brought
}

#[tokio::test(flavor = "multi_thread")]
async fn one_with_users_waits_for_a_login_and_is_not_fetched_again_before() {
    let (stage, secured) = (Stage::raise(1, 0).await, SecuredEtcd::start().await);
    secured.enable_users().await;
    let own = gone_through(&stage, &stage.taken().await.id).await;
    let id = brought_with_users(&stage, &secured, &own).await.id;
    let stage = stage.again().await;
    until(PATIENCE, "it was tried", async || stage.row(&id).await.problem.contains("authentication is enabled")).await;

    // Whoever tries it writes that anew. They take turns: what the start began has ended before this drill.
    let mut tx = stage.store.begin().await.expect("a change");
    tx.set_snapshot_content(&id, None, None, "as it was").await.expect("set");
    tx.commit().await.expect("commit");
    let stage = stage.again().await;
    let drill = stage.console.backups.drill(&stage.taking().await, &own.id, &NewDrill::default()).await.expect("begun");
    assert_eq!(ended(&stage, &drill.id).await.problem, "");
    assert_eq!(stage.row(&id).await.problem, "as it was", "nothing is new");

    let permit = stage.console.auth.permit::<act::RunDangerous>(&Actor::cli(), Scope::Global).await.expect("permit");
    let access = stage.console.clusters.keep_access(&permit, &secured.with_login()).await.expect("kept");
    let cluster = ClusterId::from_random([8; 10]);
    let known = ClusterRecord {
        id: cluster.clone(),
        name: "with-users".into(),
        access: Some(access),
        ..orders::record(&stage.etcd)
    };
    let mut tx = stage.store.begin().await.expect("a change");
    tx.insert_cluster(&known).await.expect("a cluster with a login");
    tx.assign_snapshot(&id, &cluster).await.expect("it is of this one");
    tx.commit().await.expect("commit");
    let stage = stage.again().await;
    assert_eq!(gone_through(&stage, &id).await.problem, "");
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_that_was_cut_off_is_begun_anew_once_and_uploads_are_none_of_a_schedules() {
    let stage = Stage::raise(1, 0).await;
    let own = gone_through(&stage, &stage.taken().await.id).await;
    stage.clock.advance(1000);
    let bytes = fs::read(stage.vault_dir().join(&own.name)).expect("the file");
    let new = NewUpload { cluster: own.cluster.clone(), ..NewUpload::default() };
    let body = stream::iter([Ok::<_, std::io::Error>(Bytes::from(bytes))]);
    let brought = stage.console.backups.upload_snapshot(&stage.manage().await, new, body).await.expect("taken in");
    assert!(brought.at > own.at);

    let cut = running(&stage, 1, &own).await;
    let stage = stage.again().await;
    let told = ended(&stage, &cut.id).await;
    assert!(told.cancelled && told.problem.contains("the drill was restarted"), "{told:?}");
    let anew = drills(&stage).await.remove(0);
    assert!(anew.id != cut.id && anew.actor == "anna" && anew.snapshot == own.id, "{anew:?}");
    assert_eq!(ended(&stage, &anew.id).await.problem, "");
    let health = stage.console.backups.backup_health(&stage.view().await).await.expect("health");
    assert!(!health.alarms(), "{health:?}");

    // What cuts off twice may be what ends consoles.
    let first = running(&stage, 2, &brought).await;
    let mut tx = stage.store.begin().await.expect("a change");
    tx.mark_drill_restarted(&first.id).await.expect("marked");
    tx.end_drill(&Drill { cancelled: true, ..first }, stage.clock_now()).await.expect("ended");
    tx.commit().await.expect("commit");
    let second = running(&stage, 3, &brought).await;
    let many = drills(&stage).await.len();
    let stage = stage.again().await;
    assert!(ended(&stage, &second.id).await.problem.ends_with("run the drill again"));
    assert_eq!(drills(&stage).await.len(), many, "no other one was begun");

    nightly_drills(&stage).await;
    stage.clock.advance(2 * DAY);
    let stage = stage.again().await;
    let scheduled = until_some(PATIENCE, "what was due was begun", async || {
        drills(&stage).await.into_iter().find(|drill| drill.actor == "console")
    })
    .await;
    assert_eq!(scheduled.snapshot, own.id, "though the file that was brought is newer");
    stage.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_look_that_did_not_work_is_tried_again() {
    let mut stage = Stage::raise(1, 0).await;
    stage.console.stop().await;
    let (programs, hidden) = (stage.dir.path().join("etcd"), stage.dir.path().join("hidden"));
    fs::rename(&programs, &hidden).expect("no programs");
    let mut config = Config::new(stage.dir.path().to_owned());
    // Nobody listens there.
    config.etcd_download_url = "http://127.0.0.1:1".into();
    stage.console = Console::new(stage.store.clone(), Arc::new(stage.clock.clone()), config);
    stage.console.bring_up().await.expect("up");
    let begun = until_some(PATIENCE, "a snapshot begins", async || stage.begin().await.ok()).await;
    let row = until_some(PATIENCE, "it was tried", async || {
        Some(stage.row(&begun.id).await).filter(|row| row.is_good() && !row.problem.is_empty())
    })
    .await;
    assert!(row.problem.starts_with("The snapshot's content could not be verified") && !row.refused, "{}", row.problem);
    let health = stage.console.backups.backup_health(&stage.view().await).await.expect("health");
    assert_eq!((health.last_good, health.problem.as_str()), (Some(row.at), ""), "that says nothing about it");
    stage.console.stop().await;
    let _ = fs::remove_dir_all(&programs);
    fs::rename(&hidden, &programs).expect("there they are");
    let stage = stage.again().await;
    assert_eq!(gone_through(&stage, &row.id).await.problem, "");
    stage.console.stop().await;
}
