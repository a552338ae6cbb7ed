//! Console database backups to real vaults: manual and scheduled runs, encryption, retention and failure reporting.

use quorate_core::backups::storage::NewVaultSecrets;
use quorate_core::clock::TestClock;
use quorate_core::{Actor, Config, Console, Permit, act};
use quorate_domain::backups::console_backup::{
    ConsoleBackup, ConsoleBackupManifest, ConsoleBackups, NewConsoleSchedule,
};
use quorate_domain::backups::snapshots::{NewVault, SnapshotState, Vault, VaultLocation};
use quorate_domain::{Problem, ProblemKind, Scope, Timestamp, VaultId};
use quorate_store::{KEY_FILE, MasterKey, StagedBackup, Store};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until_some;
use secrecy::SecretString;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

const DAY: i64 = 24 * 3_600_000;
/// An `age-keygen` identity that is used only in tests.
pub const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

/// A running console without clusters.
pub struct ConsoleFixture {
    pub console: Console,
    pub store: Store,
    pub clock: TestClock,
    pub dir: TempDir,
}

impl ConsoleFixture {
    pub async fn new() -> Self {
        Self::with_data_dir(tempfile::Builder::new().prefix("q").tempdir().expect("a directory")).await
    }

    /// Starts a console on the data directory `dir`.
    pub async fn with_data_dir(dir: TempDir) -> Self {
        let key = MasterKey::load_or_create(dir.path(), None).expect("a key");
        let store = Store::open(dir.path(), key).await.expect("a store");
        let clock = TestClock::default();
        let console = Console::new(store.clone(), Arc::new(clock.clone()), Config::new(dir.path().to_owned()));
        console.start().await.expect("up");
        Self { console, store, clock, dir }
    }

    pub async fn view_permit(&self) -> Permit<act::ViewSnapshots> {
        self.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
    }

    async fn manage_permit(&self) -> Permit<act::ManageSnapshots> {
        self.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
    }

    async fn vault(&self) -> Vault {
        self.console.backups.vaults(&self.view_permit().await).await.expect("vaults").remove(0)
    }

    async fn backups(&self) -> ConsoleBackups {
        self.console.backups.console_backups(&self.view_permit().await).await.expect("copies")
    }

    async fn back_up(&self, vault: Option<&VaultId>) -> ConsoleBackup {
        self.console.backups.back_up_console(&self.manage_permit().await, vault).await.expect("an end")
    }

    async fn schedule_daily(&self, keep: u32) -> NewConsoleSchedule {
        let (vault, cron) = (self.vault().await.id, "0 3 * * *".into());
        let schedule = NewConsoleSchedule { vault, cron, time_zone: "UTC".into(), keep, enabled: true };
        self.console
            .backups
            .set_console_schedule(&self.manage_permit().await, schedule.clone())
            .await
            .expect("a schedule");
        schedule
    }

    fn file(&self, backup: &ConsoleBackup) -> PathBuf {
        self.dir.path().join("vault").join(&backup.name)
    }

    /// Waits until there are `count` backups and none is in progress, and returns them.
    async fn wait_for_backups(&self, count: usize) -> Vec<ConsoleBackup> {
        until_some(SETTLE_TIMEOUT, "the copies have ended", async || {
            let backups = self.backups().await.backups;
            (backups.len() == count && backups.iter().all(|backup| backup.state != SnapshotState::Taking))
                .then_some(backups)
        })
        .await
    }
}

/// Returns whether `bytes` is a console backup that opens with the fixture's master key.
async fn is_restorable(fixture: &ConsoleFixture, bytes: &[u8]) -> bool {
    let restore_dir = tempfile::tempdir().expect("a directory");
    let Ok(staged) = StagedBackup::read(restore_dir.path(), bytes, false, false) else { return false };
    let key = MasterKey::read(&fixture.dir.path().join(KEY_FILE)).expect("a key");
    let store = staged.open(key, Timestamp(0)).await.expect("it opens");
    let same_vault_count =
        store.vaults().await.expect("vaults").len() == fixture.store.vaults().await.expect("vaults").len();
    store.close().await;
    same_vault_count
}

#[tokio::test]
async fn console_backup_is_verified_has_a_manifest_and_is_not_a_snapshot() {
    let fixture = ConsoleFixture::new().await;
    let backup = fixture.back_up(None).await;
    assert_eq!((backup.state, backup.problem.as_str(), backup.actor.as_str()), (SnapshotState::Good, "", "cli"));
    let bytes = fs::read(fixture.file(&backup)).expect("the file");
    assert_eq!(bytes.len() as u64, backup.bytes.0);
    assert!(is_restorable(&fixture, &bytes).await);
    let manifest =
        fs::read(fixture.dir.path().join("vault").join(format!("{}.manifest.json", backup.name))).expect("beside it");
    let manifest: ConsoleBackupManifest = serde_json::from_slice(&manifest).expect("a manifest");
    assert_eq!((&manifest.backup, manifest.schema >= 7), (&backup, true));
    let overview = fixture.backups().await;
    assert_eq!((overview.health.last_good, overview.health.scheduled), (Some(backup.at), false));
    assert_eq!(fixture.vault().await.snapshots, 0);
    let audit = fixture.store.audit_page(None, 5).await.expect("rows");
    let row = audit.iter().find(|row| row.action == "console.backup").expect("a row");
    assert!(row.detail.contains(&backup.name) && row.actor == "cli", "{row:?}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn console_backup_to_an_encrypting_vault_is_encrypted() {
    let fixture = ConsoleFixture::new().await;
    let identity = SecretString::from(IDENTITY);
    let recipient = quorate_backup_storage::recipient_of(&identity).expect("an identity");
    let directory = fixture.dir.path().join("sealed").display().to_string();
    let new_vault = NewVault {
        name: "sealed".into(),
        location: VaultLocation::Local { directory },
        budget: None,
        recipient: Some(recipient),
    };
    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    let vault = fixture
        .console
        .backups
        .create_vault(&fixture.manage_permit().await, new_vault, secrets)
        .await
        .expect("a vault");
    let backup = fixture.back_up(Some(&vault.id)).await;
    assert_eq!((backup.state, backup.encrypted, backup.problem.as_str()), (SnapshotState::Good, true, ""));
    let bytes = fs::read(fixture.dir.path().join("sealed").join(&backup.name)).expect("the file");
    assert!(bytes.starts_with(b"age-encryption.org/v1") && backup.name.ends_with(".db.age"), "{}", backup.name);
    let error = StagedBackup::read(fixture.dir.path(), bytes.as_slice(), false, true).expect_err("encrypted");
    assert!(error.to_string().contains("age --decrypt"), "{error}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn scheduled_console_backups_run_and_respect_retention() {
    let fixture = ConsoleFixture::new().await;
    let snapshot = fixture.dir.path().join("vault").join("20261101-000000-demo-etcd-backup.db");
    fs::write(&snapshot, "a snapshot of some cluster").expect("write");
    fixture.schedule_daily(2).await;
    for count in 1..=2 {
        fixture.clock.advance(DAY);
        fixture.wait_for_backups(count).await;
    }
    // A week of missed runs results in a single run.
    fixture.clock.advance(7 * DAY);
    let first = fixture.backups().await.backups.pop().expect("the oldest");
    let remaining = until_some(SETTLE_TIMEOUT, "the oldest one is gone", async || {
        let backups = fixture.backups().await.backups;
        let settled = backups.iter().all(|backup| backup.state == SnapshotState::Good && backup.id != first.id);
        (settled && backups.len() == 2).then_some(backups)
    })
    .await;
    assert!(!fixture.file(&first).exists() && remaining.iter().all(|backup| fixture.file(backup).exists()));
    let entries = fs::read_dir(fixture.dir.path().join("vault")).expect("the vault");
    // Ignore the vault's marker, which is a hidden file.
    let visible =
        entries.filter(|entry| !entry.as_ref().expect("an entry").file_name().to_string_lossy().starts_with('.'));
    assert_eq!(visible.count(), 5, "two copies with their manifests, and the snapshot");
    assert!(snapshot.exists());
    let schedule = fixture.backups().await.schedule.expect("a schedule");
    assert_eq!(schedule.last_at, Some(remaining[0].at));
    assert!(schedule.next_at > Some(remaining[0].at));
    assert!(remaining.iter().all(|backup| backup.actor == "console"));
    fixture.console.stop().await;
}

#[tokio::test]
async fn failed_console_backup_reports_the_reason_and_becomes_overdue() {
    let fixture = ConsoleFixture::new().await;
    fixture.schedule_daily(2).await;
    let vault = fixture.dir.path().join("vault");
    fs::remove_dir_all(&vault).expect("its disk is gone");
    fixture.clock.advance(DAY);
    let failed = fixture.wait_for_backups(1).await.remove(0);
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("not found; check that the disk is mounted"), "{}", failed.problem);
    let health = fixture.backups().await.health;
    assert_eq!(health.problem, failed.problem);
    assert_eq!(health.overdue_since(failed.at), None);
    let later = failed.at.plus_millis(2 * 3_600_000);
    assert_eq!(health.overdue_since(later), Some(failed.at));
    fixture.console.stop().await;
}

#[tokio::test]
async fn unmounted_vault_fails_the_backup_and_keeps_older_backups() {
    let fixture = ConsoleFixture::new().await;
    fixture.schedule_daily(1).await;
    let good = fixture.back_up(None).await;
    let (vault, disk) = (fixture.dir.path().join("vault"), fixture.dir.path().join("disk"));
    fs::rename(&vault, &disk).expect("unmounted");
    fs::DirBuilder::new().mode(0o700).create(&vault).expect("a mount point");
    let failed = fixture.back_up(None).await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(fs::read_dir(&vault).expect("the mount point").count(), 0);
    assert!(fixture.vault().await.problem.contains("Check that the disk is mounted."));
    assert!(fixture.backups().await.backups.iter().any(|backup| backup.id == good.id));
    fs::remove_dir(&vault).expect("it is empty");
    fs::rename(&disk, &vault).expect("mounted");
    let retried = fixture.back_up(None).await;
    assert_eq!((retried.state, fixture.vault().await.problem), (SnapshotState::Good, String::new()));
    assert!(fixture.file(&retried).exists() && !fixture.file(&good).exists(), "one is kept");
    fixture.console.stop().await;
}

#[tokio::test]
async fn vault_used_by_console_backups_cannot_be_deleted_or_moved() {
    let fixture = ConsoleFixture::new().await;
    let schedule = fixture.schedule_daily(2).await;
    let result = fixture
        .console
        .backups
        .delete_vault(&fixture.manage_permit().await, &schedule.vault)
        .await
        .map_err(Problem::from);
    assert_eq!(result.expect_err("it is needed").kind, ProblemKind::Conflict);
    fixture.back_up(None).await;
    let location = VaultLocation::Local { directory: fixture.dir.path().join("other").display().to_string() };
    let new_vault = NewVault { name: "local".into(), location, budget: None, recipient: None };
    let moved = fixture
        .console
        .backups
        .edit_vault(&fixture.manage_permit().await, &schedule.vault, new_vault, NewVaultSecrets::default())
        .await;
    assert_eq!(moved.map_err(Problem::from).expect_err("it holds copies").kind, ProblemKind::Conflict);
    fixture.console.stop().await;
}

#[tokio::test]
async fn invalid_schedule_is_reported_per_field() {
    let fixture = ConsoleFixture::new().await;
    let vault = fixture.vault().await.id;
    let bad = NewConsoleSchedule { vault, cron: "often".into(), time_zone: "Atlantis".into(), keep: 0, enabled: true };
    let result = fixture
        .console
        .backups
        .set_console_schedule(&fixture.manage_permit().await, bad.clone())
        .await
        .map_err(Problem::from);
    let fields: Vec<String> = result.expect_err("refused").fields.into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["time_zone", "cron", "keep"]);
    let unknown_vault = NewConsoleSchedule {
        vault: VaultId::from_random([9; 10]),
        cron: "0 3 * * *".into(),
        time_zone: "UTC".into(),
        keep: 1,
        ..bad
    };
    let result = fixture
        .console
        .backups
        .set_console_schedule(&fixture.manage_permit().await, unknown_vault)
        .await
        .map_err(Problem::from);
    assert!(result.expect_err("refused").message_for("vault").is_some());
    assert_eq!(fixture.backups().await.schedule, None);
    fixture.console.stop().await;
}

#[tokio::test]
async fn interrupted_console_backup_fails_and_its_file_is_removed() {
    let fixture = ConsoleFixture::new().await;
    let good = fixture.back_up(None).await;
    let interrupted = ConsoleBackup {
        id: quorate_domain::ConsoleBackupId::from_random([8; 10]),
        name: "console-20261101-000000-cb-left.db".into(),
        state: SnapshotState::Taking,
        at: good.at.plus_millis(1),
        actor: "console".into(),
        ..good.clone()
    };
    fs::write(fixture.file(&interrupted), "half").expect("write");
    let mut tx = fixture.store.begin().await.expect("begins");
    tx.insert_console_backup(&interrupted).await.expect("kept");
    tx.commit().await.expect("commits");
    fixture.console.stop().await;
    fixture.store.close().await;
    let ConsoleFixture { dir, .. } = fixture;
    let fixture = ConsoleFixture::with_data_dir(dir).await;
    let rows = fixture.backups().await.backups;
    assert_eq!(
        rows.iter().map(|backup| backup.state).collect::<Vec<_>>(),
        [SnapshotState::Failed, SnapshotState::Good]
    );
    until_some(SETTLE_TIMEOUT, "what was left is gone", async || (!fixture.file(&interrupted).exists()).then_some(()))
        .await;
    assert!(fixture.file(&good).exists());
    fixture.console.stop().await;
}
