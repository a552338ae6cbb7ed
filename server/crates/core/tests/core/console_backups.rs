//! Copies of the console's own database into real vaults: by button, by schedule, encrypted, kept as many as said, and told when they fail.

use quorate_core::{Actor, Config, Console, Permit, act, backups::storage::NewVaultSecrets, clock::TestClock};
use quorate_domain::{
    Problem, ProblemKind, Scope, Timestamp, VaultId,
    console_backup::{ConsoleBackup, ConsoleBackupManifest, ConsoleBackups, NewConsoleSchedule},
    snapshots::{NewVault, SnapshotState, Vault, VaultPlace},
};
use quorate_store::{KEY_FILE, MasterKey, Staged, Store};
use quorate_testkit::{etcd::PATIENCE, until::until_some};
use secrecy::SecretString;
use std::{fs, os::unix::fs::DirBuilderExt, path::PathBuf, sync::Arc};
use tempfile::TempDir;

const DAY: i64 = 24 * 3_600_000;
/// What `age-keygen` makes; nobody encrypts anything of worth for it.
pub const IDENTITY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

/// A console that runs over an empty database.
pub struct Desk {
    pub console: Console,
    pub store: Store,
    pub clock: TestClock,
    pub dir: TempDir,
}

impl Desk {
    pub async fn raise() -> Self {
        Self::over(tempfile::Builder::new().prefix("q").tempdir().expect("a directory")).await
    }

    /// A console that starts over what is in `dir`.
    pub async fn over(dir: TempDir) -> Self {
        let key = MasterKey::load_or_create(dir.path(), None).expect("a key");
        let store = Store::open(dir.path(), key).await.expect("a store");
        let clock = TestClock::default();
        let console = Console::new(store.clone(), Arc::new(clock.clone()), Config::new(dir.path().to_owned()));
        console.bring_up().await.expect("up");
        Self { console, store, clock, dir }
    }

    pub async fn view(&self) -> Permit<act::ViewSnapshots> {
        self.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
    }

    async fn manage(&self) -> Permit<act::ManageSnapshots> {
        self.console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit")
    }

    async fn vault(&self) -> Vault {
        self.console.backups.vaults(&self.view().await).await.expect("vaults").remove(0)
    }

    async fn copies(&self) -> ConsoleBackups {
        self.console.backups.console_backups(&self.view().await).await.expect("copies")
    }

    async fn copy(&self, vault: Option<&VaultId>) -> ConsoleBackup {
        self.console.backups.back_up_console(&self.manage().await, vault).await.expect("an end")
    }

    async fn daily(&self, keep: u32) -> NewConsoleSchedule {
        let (vault, cron) = (self.vault().await.id, "0 3 * * *".into());
        let given = NewConsoleSchedule { vault, cron, time_zone: "UTC".into(), keep, enabled: true };
        self.console.backups.set_console_schedule(&self.manage().await, given.clone()).await.expect("a schedule");
        given
    }

    fn file(&self, copy: &ConsoleBackup) -> PathBuf {
        self.dir.path().join("vault").join(&copy.name)
    }

    /// All copies, once `many` have ended.
    async fn ended(&self, many: usize) -> Vec<ConsoleBackup> {
        until_some(PATIENCE, "the copies have ended", async || {
            let all = self.copies().await.backups;
            (all.len() == many && all.iter().all(|copy| copy.state != SnapshotState::Taking)).then_some(all)
        })
        .await
    }
}

/// Whether a file is a copy that opens with the desk's key.
async fn opens(desk: &Desk, bytes: &[u8]) -> bool {
    let new = tempfile::tempdir().expect("a directory");
    let Ok(staged) = Staged::read(new.path(), bytes, false, false) else { return false };
    let key = MasterKey::read(&desk.dir.path().join(KEY_FILE)).expect("a key");
    let store = staged.open(key, Timestamp(0)).await.expect("it opens");
    let here = store.vaults().await.expect("vaults").len() == desk.store.vaults().await.expect("vaults").len();
    store.close().await;
    here
}

#[tokio::test]
async fn a_copy_in_a_vault_is_proven_has_its_manifest_and_is_no_snapshot() {
    let desk = Desk::raise().await;
    let copy = desk.copy(None).await;
    assert_eq!((copy.state, copy.problem.as_str(), copy.actor.as_str()), (SnapshotState::Good, "", "cli"));
    let bytes = fs::read(desk.file(&copy)).expect("the file");
    assert_eq!(bytes.len() as u64, copy.bytes.0);
    assert!(opens(&desk, &bytes).await);
    let manifest =
        fs::read(desk.dir.path().join("vault").join(format!("{}.manifest.json", copy.name))).expect("beside it");
    let manifest: ConsoleBackupManifest = serde_json::from_slice(&manifest).expect("a manifest");
    assert_eq!((&manifest.backup, manifest.schema >= 7), (&copy, true));
    let known = desk.copies().await;
    assert_eq!((known.health.last_good, known.health.scheduled), (Some(copy.at), false));
    assert_eq!(desk.vault().await.snapshots, 0);
    let audit = desk.store.audit_page(None, 5).await.expect("rows");
    let row = audit.iter().find(|row| row.action == "console.backup").expect("a row");
    assert!(row.detail.contains(&copy.name) && row.actor == "cli", "{row:?}");
    desk.console.stop().await;
}

#[tokio::test]
async fn into_a_vault_that_encrypts_it_goes_encrypted_and_is_read_back() {
    let desk = Desk::raise().await;
    let identity = SecretString::from(IDENTITY);
    let recipient = quorate_vault::recipient_of(&identity).expect("an identity");
    let directory = desk.dir.path().join("sealed").display().to_string();
    let new = NewVault {
        name: "sealed".into(),
        place: VaultPlace::Local { directory },
        budget: None,
        recipient: Some(recipient),
    };
    let secrets = NewVaultSecrets { identity: Some(identity), ..NewVaultSecrets::default() };
    let vault = desk.console.backups.create_vault(&desk.manage().await, new, secrets).await.expect("a vault");
    let copy = desk.copy(Some(&vault.id)).await;
    assert_eq!((copy.state, copy.encrypted, copy.problem.as_str()), (SnapshotState::Good, true, ""));
    let bytes = fs::read(desk.dir.path().join("sealed").join(&copy.name)).expect("the file");
    assert!(bytes.starts_with(b"age-encryption.org/v1") && copy.name.ends_with(".db.age"), "{}", copy.name);
    let refused = Staged::read(desk.dir.path(), bytes.as_slice(), false, true).expect_err("encrypted");
    assert!(refused.to_string().contains("age --decrypt"), "{refused}");
    desk.console.stop().await;
}

#[tokio::test]
async fn copies_are_made_when_they_are_due_and_as_many_are_kept_as_said() {
    let desk = Desk::raise().await;
    let snapshot = desk.dir.path().join("vault").join("20261101-000000-demo-etcd-backup.db");
    fs::write(&snapshot, "a snapshot of some cluster").expect("write");
    desk.daily(2).await;
    for many in 1..=2 {
        desk.clock.advance(DAY);
        desk.ended(many).await;
    }
    // A missed week is one run.
    desk.clock.advance(7 * DAY);
    let first = desk.copies().await.backups.pop().expect("the oldest");
    let left = until_some(PATIENCE, "the oldest one is gone", async || {
        let all = desk.copies().await.backups;
        let settled = all.iter().all(|copy| copy.state == SnapshotState::Good && copy.id != first.id);
        (settled && all.len() == 2).then_some(all)
    })
    .await;
    assert!(!desk.file(&first).exists() && left.iter().all(|copy| desk.file(copy).exists()));
    let entries = fs::read_dir(desk.dir.path().join("vault")).expect("the vault");
    // The vault's own mark is hidden.
    let shown =
        entries.filter(|entry| !entry.as_ref().expect("an entry").file_name().to_string_lossy().starts_with('.'));
    assert_eq!(shown.count(), 5, "two copies with their manifests, and the snapshot");
    assert!(snapshot.exists());
    let schedule = desk.copies().await.schedule.expect("a schedule");
    assert_eq!(schedule.last_at, Some(left[0].at));
    assert!(schedule.next_at > Some(left[0].at));
    assert!(left.iter().all(|copy| copy.actor == "console"));
    desk.console.stop().await;
}

#[tokio::test]
async fn a_copy_that_came_to_nothing_says_why_and_is_an_alarm_later() {
    let desk = Desk::raise().await;
    desk.daily(2).await;
    let vault = desk.dir.path().join("vault");
    fs::remove_dir_all(&vault).expect("its disk is gone");
    desk.clock.advance(DAY);
    let failed = desk.ended(1).await.remove(0);
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("not found; check that the disk is mounted"), "{}", failed.problem);
    let health = desk.copies().await.health;
    assert_eq!(health.problem, failed.problem);
    assert_eq!(health.overdue_since(failed.at), None);
    let later = failed.at.plus_millis(2 * 3_600_000);
    assert_eq!(health.overdue_since(later), Some(failed.at));
    desk.console.stop().await;
}

#[tokio::test]
async fn nothing_is_copied_below_a_mount_point_and_no_older_copy_is_forgotten() {
    let desk = Desk::raise().await;
    desk.daily(1).await;
    let good = desk.copy(None).await;
    let (vault, disk) = (desk.dir.path().join("vault"), desk.dir.path().join("disk"));
    fs::rename(&vault, &disk).expect("unmounted");
    fs::DirBuilder::new().mode(0o700).create(&vault).expect("a mount point");
    let failed = desk.copy(None).await;
    assert_eq!(failed.state, SnapshotState::Failed);
    assert!(failed.problem.contains("Check that the disk is mounted."), "{}", failed.problem);
    assert_eq!(fs::read_dir(&vault).expect("the mount point").count(), 0);
    assert!(desk.vault().await.problem.contains("Check that the disk is mounted."));
    assert!(desk.copies().await.backups.iter().any(|copy| copy.id == good.id));
    fs::remove_dir(&vault).expect("it is empty");
    fs::rename(&disk, &vault).expect("mounted");
    let again = desk.copy(None).await;
    assert_eq!((again.state, desk.vault().await.problem), (SnapshotState::Good, String::new()));
    assert!(desk.file(&again).exists() && !desk.file(&good).exists(), "one is kept");
    desk.console.stop().await;
}

#[tokio::test]
async fn a_vault_that_copies_go_to_neither_goes_nor_moves() {
    let desk = Desk::raise().await;
    let given = desk.daily(2).await;
    let refused = desk.console.backups.delete_vault(&desk.manage().await, &given.vault).await.map_err(Problem::from);
    assert_eq!(refused.expect_err("it is needed").kind, ProblemKind::Conflict);
    desk.copy(None).await;
    let place = VaultPlace::Local { directory: desk.dir.path().join("other").display().to_string() };
    let new = NewVault { name: "local".into(), place, budget: None, recipient: None };
    let moved =
        desk.console.backups.edit_vault(&desk.manage().await, &given.vault, new, NewVaultSecrets::default()).await;
    assert_eq!(moved.map_err(Problem::from).expect_err("it holds copies").kind, ProblemKind::Conflict);
    desk.console.stop().await;
}

#[tokio::test]
async fn what_cannot_be_right_of_a_schedule_is_told_at_its_field() {
    let desk = Desk::raise().await;
    let vault = desk.vault().await.id;
    let bad = NewConsoleSchedule { vault, cron: "often".into(), time_zone: "Atlantis".into(), keep: 0, enabled: true };
    let refused =
        desk.console.backups.set_console_schedule(&desk.manage().await, bad.clone()).await.map_err(Problem::from);
    let fields: Vec<String> = refused.expect_err("refused").fields.into_iter().map(|error| error.field).collect();
    assert_eq!(fields, ["time_zone", "cron", "keep"]);
    let nowhere = NewConsoleSchedule {
        vault: VaultId::from_random([9; 10]),
        cron: "0 3 * * *".into(),
        time_zone: "UTC".into(),
        keep: 1,
        ..bad
    };
    let refused = desk.console.backups.set_console_schedule(&desk.manage().await, nowhere).await.map_err(Problem::from);
    assert!(refused.expect_err("refused").message_for("vault").is_some());
    assert_eq!(desk.copies().await.schedule, None);
    desk.console.stop().await;
}

#[tokio::test]
async fn what_an_ended_console_was_copying_is_a_failure_and_leaves_nothing_in_the_vault() {
    let desk = Desk::raise().await;
    let good = desk.copy(None).await;
    let left = ConsoleBackup {
        id: quorate_domain::ConsoleBackupId::from_random([8; 10]),
        name: "console-20261101-000000-cb-left.db".into(),
        state: SnapshotState::Taking,
        at: good.at.plus_millis(1),
        actor: "console".into(),
        ..good.clone()
    };
    fs::write(desk.file(&left), "half").expect("write");
    let mut tx = desk.store.begin().await.expect("begins");
    tx.insert_console_backup(&left).await.expect("kept");
    tx.commit().await.expect("commits");
    desk.console.stop().await;
    desk.store.close().await;
    let Desk { dir, .. } = desk;
    let desk = Desk::over(dir).await;
    let rows = desk.copies().await.backups;
    assert_eq!(rows.iter().map(|copy| copy.state).collect::<Vec<_>>(), [SnapshotState::Failed, SnapshotState::Good]);
    until_some(PATIENCE, "what was left is gone", async || (!desk.file(&left).exists()).then_some(())).await;
    assert!(desk.file(&good).exists());
    desk.console.stop().await;
}
