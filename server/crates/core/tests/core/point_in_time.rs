//! Continuous backup and point-in-time snapshots. Built snapshots are restored with etcdutl and compared with the source.

mod bucket;
mod encryption;
mod interruptions;
mod key_history;
mod kubernetes_marks;
mod kubernetes_objects;
mod large_revisions;
mod leases;
mod limits;
mod newest_data;
mod timelines;
mod unattached_logs;
mod undo_sources;
mod verification;

use crate::support::snapshots::{IDENTITY, files, local_vault, truncate};
use crate::support::{DAY, Fixture, HOUR, MINUTE, assert_field_error};
use quorate_core::backups::storage::NewVaultSecrets;
use quorate_domain::backups::continuous::{
    ChangeRange, ContinuousBackup, ContinuousBackupSettings, KeySelection, PointInTimeRequest,
};
use quorate_domain::backups::snapshots::{Encryption, NewVault, Snapshot, VaultLocation};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::{Problem, VaultId};
use quorate_etcd::etcd_client::{DeleteOptions, PutOptions, Txn, TxnOp};
use quorate_etcd::{MemberClient, Pair, Range, RangeEnd};
use quorate_revision_log::Segment;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6, ETCD_3_7, EtcdCluster, SETTLE_TIMEOUT, VERSION, link_etcd_binaries};
use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, SECRET_ACCESS_KEY, Server};
use quorate_testkit::until::{until, until_some};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::path::{Path, PathBuf};

/// A revision and all keys at that revision.
type KeyspaceAtRevision = (u64, Vec<Pair>);

async fn keyspace_at(client: &MemberClient, revision: u64) -> KeyspaceAtRevision {
    let range = Range { end: RangeEnd::Last, revision: revision.cast_signed(), ..Range::default() };
    let reply = client.range(&range, SETTLE_TIMEOUT).await.unwrap();
    (if revision == 0 { reply.revision.unsigned_abs() } else { revision }, reply.pairs)
}

async fn apply_txn(client: &MemberClient, operations: Vec<TxnOp>) {
    let txn = Txn::new().and_then(operations);
    client.call(SETTLE_TIMEOUT, async move |etcd| Ok(etcd.kv_client().txn(txn).await.map(drop)?)).await.unwrap();
}

fn delete_prefix(prefix: &str) -> TxnOp {
    TxnOp::delete(prefix, Some(DeleteOptions::new().with_prefix()))
}

fn leased_put(key: &str, lease: i64) -> TxnOp {
    TxnOp::put(key, "leased", Some(PutOptions::new().with_lease(lease)))
}

/// Replaces the data of a one-member cluster with a snapshot, as an operator would by hand.
async fn restore(etcd: &mut EtcdCluster, version: &str, snapshot: &Path, flags: &[&str]) {
    let token = etcd.token().to_owned();
    etcd.member_mut(0).set_version(version);
    etcd.member_mut(0).restore(snapshot, &token, flags);
    etcd.wait_for_leader_among(&[0]).await;
}

fn change_range(from: u64, to: u64) -> ChangeRange {
    ChangeRange { from_revision: JsonU64(from), to_revision: JsonU64(to), ..ChangeRange::default() }
}

fn segment_files(directory: &Path) -> Vec<PathBuf> {
    files(directory).iter().filter(|name| name.starts_with("log_")).map(|name| directory.join(name)).collect()
}

impl Fixture {
    async fn pitr_put(&self, key: &str, value: &str) -> KeyspaceAtRevision {
        apply_txn(&self.etcd.client(0), vec![TxnOp::put(key, value, None)]).await;
        keyspace_at(&self.etcd.client(0), 0).await
    }

    /// Puts a key and waits until its revision is stored, so that each call writes one segment.
    async fn pitr_put_and_wait(&self, key: &str, value: &str) -> KeyspaceAtRevision {
        let state = self.pitr_put(key, value).await;
        self.pitr_wait_for_revision(state.0).await;
        state
    }

    async fn pitr_enable(&self, vault: Option<VaultId>) {
        let settings = ContinuousBackupSettings { enabled: true, vault, ..Default::default() };
        self.console.backups.set_continuous_backup(&self.permit().await, settings).await.unwrap();
        self.pitr_wait_for_revision(self.revision().await).await;
    }

    async fn pitr_status(&self) -> ContinuousBackup {
        self.console.backups.continuous_backup(&self.permit().await).await.unwrap()
    }

    async fn pitr_windows(&self) -> Vec<(u64, u64)> {
        self.pitr_status().await.windows.iter().map(|window| (window.from_revision.0, window.to_revision.0)).collect()
    }

    /// Waits until the newest window reaches `revision`.
    async fn pitr_wait_for_revision(&self, revision: u64) {
        until(SETTLE_TIMEOUT, "the revision is recorded", async || {
            // Listing changes makes the recorder flush. The requested range does not exist, so no backup file is read.
            let range = change_range(u64::MAX, u64::MAX);
            assert!(self.console.backups.changed_keys(&self.id, &range, KeySelection::Changed, &[]).await.is_err());
            self.pitr_windows().await.last().is_some_and(|(_, to)| *to >= revision)
        })
        .await;
    }

    async fn pitr_build_with(&self, request: PointInTimeRequest) -> Result<Snapshot, Problem> {
        let request = PointInTimeRequest { vault: Some(self.vault().await.id), ..request };
        Ok(self.console.backups.build_point_in_time(&self.permit().await, request).await?)
    }

    async fn pitr_build(&self, revision: u64) -> Result<Snapshot, Problem> {
        self.pitr_build_with(PointInTimeRequest { revision: Some(JsonU64(revision)), ..Default::default() }).await
    }

    /// Builds the revision of `expected`, restores it into `target` and compares all keys.
    async fn pitr_assert_restore_matches(
        &self,
        target: &mut EtcdCluster,
        version: &str,
        expected: &KeyspaceAtRevision,
    ) {
        let built = self.pitr_build(expected.0).await.unwrap();
        assert_eq!((built.revision, built.etcd_checksum_valid), (Some(JsonU64(expected.0)), Some(true)));
        restore(target, version, &self.vault_dir().join(&built.name), &[]).await;
        assert!(keyspace_at(&target.client(0), expected.0).await == *expected, "revision {} differs", expected.0);
    }

    /// Starts a new console after `console.stop()`.
    async fn pitr_start_console(&mut self) {
        self.console = self.new_console();
        self.console.start().await.unwrap();
    }

    async fn pitr_run_maintenance(&self) {
        self.wait_until_healthy(self.etcd.len()).await;
        self.console.backups.maintain_continuous_backup(&self.id).await.unwrap();
    }

    /// Retention deletes no base snapshot before its keys, and those of a later one, are counted.
    async fn pitr_wait_for_counts(&self) {
        self.wait_for_snapshot_rows("all are verified", |rows| rows.iter().all(|row| row.content.is_some())).await;
    }

    async fn pitr_wait_for_finding(&self, code: FindingCode) {
        let permit = self.permit().await;
        until(SETTLE_TIMEOUT, "the finding appears", async || {
            self.console.monitoring.cluster_findings(&permit).unwrap().iter().any(|status| status.finding.code == code)
        })
        .await;
    }
}

/// Starts a console that records a one-member cluster, whose base snapshot is at revision 2.
async fn continuous_backup_fixture() -> Fixture {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.pitr_put("/app/a", "1").await;
    fixture.pitr_enable(None).await;
    fixture
}

#[tokio::test]
async fn accidental_change_is_found_and_the_state_before_it_is_restored() {
    let mut fixture = continuous_backup_fixture().await;
    let client = fixture.etcd.client(0);
    let lease = client.grant_lease(600, SETTLE_TIMEOUT).await.unwrap();
    apply_txn(&client, vec![leased_put("/app/lock", lease), TxnOp::put("/other/x", "1", None)]).await;
    let before = fixture.pitr_put_and_wait("/app/a", "2").await;
    let time = fixture.console.now().plus_millis(1000);
    fixture.clock.advance(MINUTE);
    apply_txn(&client, vec![delete_prefix("/app/")]).await;
    fixture.pitr_put_and_wait("/app/a", "3").await;
    assert_eq!(fixture.pitr_windows().await, [(2, 6)]);

    let backups = &fixture.console.backups;
    let activity = backups.recorded_activity(&fixture.permit().await, None, None).await.unwrap();
    assert_eq!(activity.iter().map(|minute| (minute.puts.0, minute.deletes.0)).collect::<Vec<_>>(), [(3, 0), (1, 2)]);
    let summary = backups.change_summary(&fixture.permit().await, &change_range(3, 5)).await.unwrap();
    assert_eq!(summary.prefixes.iter().map(|count| count.key.to_string()).collect::<Vec<_>>(), ["/app/", "/other/"]);
    let accident = change_range(5, 5);
    let (changed, ..) = backups.changed_keys(&fixture.id, &accident, KeySelection::Changed, &[]).await.unwrap();
    assert_eq!(changed.map(|key| key.unwrap().changed_later).collect::<Vec<_>>(), [true, false]);
    let (keys, key) = (&fixture.console.keys, Key::raw("/app/a"));
    let change = keys.recorded_change(&fixture.permit().await, &accident, &key, false).await.unwrap();
    assert_eq!((change.before.unwrap().meta.mod_revision.0, change.after), (4, None));

    let neither = fixture.pitr_build_with(PointInTimeRequest::default()).await.unwrap_err();
    assert_field_error(&neither, "revision", "either");
    assert!(fixture.pitr_build(7).await.unwrap_err().title.contains("No window"));
    let built = fixture.pitr_build_with(PointInTimeRequest { time: Some(time), ..Default::default() }).await.unwrap();
    fixture.console.stop().await;
    let file = fixture.vault_dir().join(&built.name);
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    let restored = fixture.etcd.client(0);
    assert_eq!(keyspace_at(&restored, 0).await, before);
    assert_eq!(restored.lease(lease, false, SETTLE_TIMEOUT).await.unwrap().granted, 600);
}

#[tokio::test]
async fn soak_earlier_revision_is_rebuilt_from_a_snapshot_without_continuous_backup() {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.pitr_put("/a", "1").await;
    let wanted = fixture.pitr_put("/a", "2").await;
    fixture.pitr_put("/a", "3").await;
    fixture.etcd.client(0).compact(JsonU64(3), SETTLE_TIMEOUT).await.unwrap();
    fixture.take_snapshot().await;
    fixture.pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &wanted).await;
    fixture.wait_for_content_verification(&fixture.pitr_build(3).await.unwrap().id).await;
    assert!(fixture.pitr_build(2).await.unwrap_err().title.contains("revision 2 is compacted"));
    let (mut changed, ..) = fixture
        .console
        .backups
        .changed_keys(&fixture.id, &change_range(4, 4), KeySelection::Changed, &[])
        .await
        .unwrap();
    assert_eq!(changed.next().unwrap().unwrap().before.unwrap().value, b"2");
    fixture.console.stop().await;
}

/// Runs a random workload with console restarts, leader changes and compactions. `QUORATE_SEED` selects the workload.
async fn assert_random_revisions_match_the_source(version: &str) {
    let seed: u64 = std::env::var("QUORATE_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("QUORATE_SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut fixture = Fixture::with_config(EtcdCluster::start_version(version, 3).await, |_| {}).await;
    link_etcd_binaries(fixture.dir.path(), version);
    fixture.wait_until_healthy(3).await;
    fixture.pitr_put("/first", "1").await;
    fixture.pitr_enable(None).await;
    let mut samples = Vec::new();
    for round in 0..8 {
        let client = fixture.etcd.client(0);
        let start = fixture.pitr_put_and_wait("/round", &round.to_string()).await.0;
        match round % 4 {
            1 => fixture.console.stop().await,
            2 => {
                let leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
                fixture.etcd.member_mut(leader).kill();
                fixture.etcd.wait_for_leader_among(&[(leader + 1) % 3, (leader + 2) % 3]).await;
                fixture.etcd.member_mut(leader).run();
                fixture.wait_until_healthy(3).await;
                fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
            }
            3 => client.compact(JsonU64(start), SETTLE_TIMEOUT).await.unwrap(),
            _ => {}
        }
        let client = fixture.etcd.client(0);
        for _ in 0..60 {
            let prefix = format!("/p{}/", random.random_range(0..5));
            let key = format!("{prefix}{}", random.random_range(0..30));
            let operations = match random.random_range(0..30) {
                0 => vec![TxnOp::put(key, vec![random.random::<u8>(); 700_000], None)],
                1 | 2 => vec![delete_prefix(&prefix)],
                3..=6 => {
                    vec![leased_put(&key, client.grant_lease(random.random_range(3..6), SETTLE_TIMEOUT).await.unwrap())]
                }
                7..=12 => (0..20).map(|n| TxnOp::put(format!("{prefix}{n}"), key.as_str(), None)).collect(),
                13..=15 => vec![TxnOp::delete(key, None)],
                _ => vec![TxnOp::put(key, random.random::<u64>().to_string(), None)],
            };
            apply_txn(&client, operations).await;
        }
        let end = fixture.pitr_put("/round", "done").await.0;
        samples.push(keyspace_at(&client, random.random_range(start..=end)).await);
        if round % 4 == 1 {
            fixture.pitr_start_console().await;
        }
        fixture.pitr_wait_for_revision(end).await;
        if round == 4 {
            fixture.clock.advance(DAY);
            fixture.pitr_run_maintenance().await;
        }
    }
    fixture.pitr_run_maintenance().await;
    let status = fixture.pitr_status().await;
    assert!(status.windows.len() == 1 && status.verified_at.is_some(), "{status:?}");
    let mut target = EtcdCluster::start_version(version, 1).await;
    for expected in &samples {
        fixture.pitr_assert_restore_matches(&mut target, version, expected).await;
    }
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshots_built_at_random_revisions_match_the_source_cluster_on_3_5() {
    assert_random_revisions_match_the_source(ETCD_3_5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshots_built_at_random_revisions_match_the_source_cluster_on_3_6() {
    assert_random_revisions_match_the_source(ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_snapshots_built_at_random_revisions_match_the_source_cluster_on_3_7() {
    assert_random_revisions_match_the_source(ETCD_3_7).await;
}

#[tokio::test]
async fn soak_missing_or_damaged_segment_fails_the_build_and_splits_the_restore_window() {
    let fixture = continuous_backup_fixture().await;
    for value in ["3", "4", "5"] {
        fixture.pitr_put_and_wait("/a", value).await;
    }
    let segments = segment_files(&fixture.vault_dir());
    truncate(&segments[2], 50);
    let damaged = fixture.pitr_build(5).await.unwrap_err().title;
    assert!(damaged.contains("revisions 5 to 5") && damaged.contains("checksum"), "{damaged}");
    std::fs::remove_file(&segments[1]).unwrap();
    let missing = fixture.pitr_build(4).await.unwrap_err().title;
    assert!(missing.contains("revisions 4 to 4") && missing.contains("missing"), "{missing}");
    fixture.pitr_wait_for_finding(FindingCode::ContinuousBackupInvalid).await;
    fixture.pitr_run_maintenance().await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (5, 5)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_verification_against_a_base_snapshot_detects_an_event_missing_from_the_log() {
    let fixture = continuous_backup_fixture().await;
    apply_txn(&fixture.etcd.client(0), vec![TxnOp::put("/a", "1", None), TxnOp::put("/b", "1", None)]).await;
    fixture.pitr_wait_for_revision(3).await;
    let path = segment_files(&fixture.vault_dir()).remove(0);
    let mut segment = Segment::from_file(&std::fs::read(&path).unwrap()).unwrap();
    segment.revisions[0].events.pop();
    std::fs::write(&path, segment.to_file()).unwrap();
    fixture.clock.advance(DAY);
    fixture.pitr_run_maintenance().await;
    assert!(fixture.pitr_status().await.verification_problem.contains("does not match"));
    assert_eq!(fixture.pitr_windows().await, [(2, 2), (3, 3)]);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_restore_outside_the_console_starts_a_new_timeline() {
    let mut fixture = continuous_backup_fixture().await;
    let file = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    let old = fixture.pitr_put_and_wait("/a", "old history").await;
    fixture.console.stop().await;
    // The restored cluster keeps its ID, and its revision exceeds the last recorded one. The recorder can therefore
    // detect the restore only by comparing the digest of that revision.
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    fixture.pitr_put("/a", "new history").await;
    fixture.pitr_put("/b", "1").await;
    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(4).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (4, 4)]);
    let windows = fixture.pitr_status().await.windows;
    assert_ne!(windows[0].timeline, windows[1].timeline);
    fixture.pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &old).await;

    restore(&mut fixture.etcd, VERSION, &file, &["--bump-revision=1000", "--mark-compacted"]).await;
    fixture.pitr_wait_for_revision(1002).await;
    let bumped = fixture.pitr_put_and_wait("/c", "1").await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (4, 4), (1002, 1003)]);
    assert!(fixture.pitr_build(4).await.is_ok(), "a revision bump reuses no revision number");
    fixture.pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &bumped).await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_compaction_of_unrecorded_revisions_is_reported_as_a_gap() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.console.stop().await;
    for value in ["4", "5", "6"] {
        fixture.pitr_put("/a", value).await;
    }
    fixture.etcd.client(0).compact(JsonU64(6), SETTLE_TIMEOUT).await.unwrap();
    fixture.pitr_start_console().await;
    fixture.pitr_wait_for_revision(6).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (6, 6)]);
    assert!(fixture.pitr_build(5).await.unwrap_err().title.contains("compacted"));
    let gap = FindingCode::ContinuousBackupGap;
    fixture.pitr_wait_for_finding(gap).await;

    let (monitoring, configure, view) = (&fixture.console.monitoring, fixture.permit().await, fixture.permit().await);
    let settings = monitoring.change_settings(&configure, |settings| settings.dismissed.push(gap)).await.unwrap();
    assert!(settings.dismissed.is_empty(), "a later gap must be reported");
    assert!(monitoring.cluster_findings(&view).unwrap().iter().all(|status| status.finding.code != gap));
    assert_eq!(fixture.store.continuous_backup(&fixture.id).await.unwrap().unwrap().state.gap, None);
    assert_eq!(fixture.pitr_windows().await, [(2, 3), (6, 6)]);
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_continuous_backup_takes_a_new_base_snapshot_to_catch_up_on_a_long_backlog() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.console.stop().await;
    let client = fixture.etcd.client(0);
    for n in 0..10_001 {
        client.canary_put(format!("/n/{}", n % 500).as_bytes(), b"1", SETTLE_TIMEOUT).await.unwrap();
    }
    fixture.pitr_start_console().await;
    until(SETTLE_TIMEOUT, "the gap is filled", async || fixture.pitr_windows().await == [(2, 10_004)]).await;
    assert_eq!(fixture.store.base_snapshots(&fixture.id).await.unwrap().len(), 2);
    fixture
        .pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &keyspace_at(&client, 5000).await)
        .await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_retention_deletes_only_segments_outside_the_restore_window() {
    let fixture = continuous_backup_fixture().await;
    for value in ["3", "4"] {
        fixture.pitr_put_and_wait("/a", value).await;
        fixture.clock.advance(DAY);
        fixture.pitr_run_maintenance().await;
    }
    assert_eq!(fixture.pitr_windows().await, [(2, 4)]);
    fixture.pitr_wait_for_counts().await;
    fixture.clock.advance(2 * DAY + HOUR);
    fixture.pitr_run_maintenance().await;
    assert_eq!((fixture.pitr_windows().await, segment_files(&fixture.vault_dir()).len()), (vec![(3, 4)], 1));
    let snapshot_bytes: u64 = fixture.rows().await.iter().map(|row| row.bytes.0).sum();
    assert_eq!(fixture.vault().await.used.0, snapshot_bytes + fixture.pitr_status().await.log_bytes.0);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_base_snapshot_waits_for_a_restore_without_failing() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.insert_running_operation(1, "restore_in_place").await;

    fixture.clock.advance(DAY + HOUR);
    fixture.pitr_run_maintenance().await;
    assert_eq!(fixture.rows().await.len(), 1);
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_retention_keeps_the_log_that_can_undo_a_mass_deletion() {
    let fixture = continuous_backup_fixture().await;
    fixture.put_many("/app/", 200, quorate_etcd::PutLease::None).await;
    fixture.let_keys_last().await;

    // The console cannot tell the deletion from the write after it.
    fixture.console.stop().await;
    fixture.delete_prefix("/app/").await;
    fixture.put("/later", "kept").await;
    let fixture = fixture.restart().await;
    fixture.pitr_wait_for_revision(6).await;

    for _ in 0..3 {
        fixture.clock.advance(10 * DAY);
        fixture.pitr_run_maintenance().await;
    }
    let finding = fixture.losses().await.remove(0);
    let params = finding.fix_params.unwrap();
    assert_eq!((finding.fix.as_deref(), &params["from_revision"]), (Some("undo_changes"), &"5".into()));

    let actor = quorate_core::Actor::cli();
    fixture.start(&actor, &fixture.plan(&actor, "undo_changes", params).await.unwrap(), "").await.unwrap();
    until(SETTLE_TIMEOUT, "the undo repairs the loss", async || fixture.losses().await.is_empty()).await;
    assert_eq!(fixture.value("/app/199").await.as_deref(), Some("1"));
    assert_eq!(fixture.value("/later").await.as_deref(), Some("kept"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_full_storage_interrupts_recording_without_loss() {
    let fixture = continuous_backup_fixture().await;
    fixture.set_vault_size_limit(1 << 20).await;
    let state = fixture.pitr_put("/large", &"x".repeat(1 << 20)).await;
    let problem = until_some(SETTLE_TIMEOUT, "the recorder reports the budget", async || {
        Some(fixture.pitr_status().await.problem).filter(|problem| !problem.is_empty())
    });
    assert!(problem.await.contains("size limit"));
    fixture.set_vault_size_limit(1 << 30).await;
    fixture.pitr_wait_for_revision(state.0).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 3)]);
    fixture.console.stop().await;
}

/// Records a continuous backup, then starts a console with an empty database and the same backup storage. Asserts that
/// the new console finds the stored log and continues its timeline without a gap.
async fn assert_log_survives_console_database_loss(vault: NewVault, secrets: NewVaultSecrets) {
    let lost_console = Fixture::with_data(1, 0).await;
    lost_console.pitr_put("/a", "2").await;
    lost_console.pitr_enable(Some(lost_console.create_vault(vault.clone(), secrets.clone()).await.unwrap().id)).await;
    let expected = lost_console.pitr_put_and_wait("/a", "3").await;
    lost_console.console.stop().await;
    lost_console.pitr_put("/a", "4").await;

    let fixture = Fixture::with_config(lost_console.etcd, |_| {}).await;
    fixture.pitr_enable(Some(fixture.create_vault(vault, secrets).await.unwrap().id)).await;
    assert_eq!(fixture.pitr_windows().await, [(2, 4)]);
    fixture.pitr_assert_restore_matches(&mut EtcdCluster::start(1).await, VERSION, &expected).await;
    fixture.console.stop().await;
}

#[tokio::test]
async fn soak_encrypted_revision_log_survives_console_database_loss() {
    let directory = tempfile::tempdir().unwrap();
    let (path, identity) = (directory.path().join("encrypted"), IDENTITY.into());
    let recipient = Some(quorate_backup_storage::recipients_of(&identity).unwrap().remove(0));
    let secrets = NewVaultSecrets { identity: Some(identity), ..Default::default() };
    assert_log_survives_console_database_loss(
        NewVault { recipient, encryption: None, ..local_vault("encrypted", &path) },
        secrets,
    )
    .await;
    let segments = segment_files(&path);
    assert_eq!(segments.len(), 2);
    assert!(segments.iter().all(|path| std::fs::read(path).unwrap().starts_with(b"age-encryption.org")));
}

fn s3_vault(server: &Server) -> (NewVault, NewVaultSecrets) {
    let location = VaultLocation::S3 {
        endpoint: format!("http://{}", server.address),
        region: String::new(),
        bucket: BUCKET.into(),
        prefix: "one".into(),
        access_key_id: ACCESS_KEY_ID.into(),
        credentials: Default::default(),
        ca_certificate: String::new(),
        checksums: false,
    };
    let secrets = NewVaultSecrets { secret_access_key: Some(SECRET_ACCESS_KEY.into()), ..Default::default() };
    (
        NewVault { name: "far".into(), location, budget: None, recipient: None, encryption: Some(Encryption::None) },
        secrets,
    )
}

#[tokio::test]
async fn soak_revision_log_in_s3_survives_console_database_loss() {
    let server = Server::start().await;
    let (vault, secrets) = s3_vault(&server);
    assert_log_survives_console_database_loss(vault, secrets).await;
}
