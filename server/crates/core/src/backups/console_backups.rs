//! Backups of the console's database, to backup storage or to a file. Each is verified before upload and read back
//! afterwards where possible. Retention deletes only this console's own backups.

mod compression;

use crate::Actor;
use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::backups::protection::{activity_setting_name, record_backed_up};
use crate::backups::snapshots::calendar;
use crate::backups::storage::storage_error_to_problem;
use crate::error::{CoreError, chain};
use crate::jobs::Jobs;
use crate::permit::{Permit, act};
use quorate_backup_storage::{ContentKind, Vault as Storage, names};
use quorate_domain::backups::console_backup::{
    ConsoleBackup, ConsoleBackupHealth, ConsoleBackups, ConsoleSchedule, NewConsoleSchedule,
};
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::live::LiveMessage;
use quorate_domain::{ConsoleBackupId, Problem, ProblemKind, Timestamp, VaultId};
use quorate_rules::backups::console_backup::{ConsoleBackupManifest, expired_backups};
use quorate_rules::unattended::Work;
use quorate_store::{BackupStamp, DatabaseBackup, StoreError, VaultRow};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CHANGE_INTERVAL: Duration = Duration::from_secs(15);
const MAX_LISTED_BACKUPS: u32 = 50;
const AUDIT_OBJECT: &str = "console";
/// The age after which an unfinished CLI backup counts as interrupted.
const MAX_CLI_BACKUP_DURATION_MILLIS: u64 = 24 * 3_600_000;
const INTERRUPTED_MESSAGE: &str = "The console stopped during the backup";

#[derive(Clone, Copy)]
pub(super) enum Trigger {
    Request,
    Change,
    Schedule { due: Timestamp, next: Option<Timestamp> },
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_console_backup_job(&self, jobs: &Jobs) {
        jobs.every("console_change", CHANGE_INTERVAL, self, |service| async move {
            service.back_up_console_if_changed().await
        });
        jobs.every(
            "console_backup",
            POLL_INTERVAL,
            self,
            |service| async move { service.back_up_console_if_due().await },
        );
    }

    pub async fn console_backups(&self, _permit: &Permit<act::ViewSnapshots>) -> Result<ConsoleBackups, CoreError> {
        self.load_console_backups().await
    }

    pub(crate) async fn load_console_backups(&self) -> Result<ConsoleBackups, CoreError> {
        let store = &self.store;
        let (schedule, backups) = (store.console_schedule().await?, store.console_backups(MAX_LISTED_BACKUPS).await?);
        let last_good = store.newest_console_backup(SnapshotState::Good).await?;
        let last_finished = backups.iter().find(|backup| backup.state != SnapshotState::Taking);
        let health = ConsoleBackupHealth::new(schedule.as_ref(), last_good.as_ref(), last_finished);
        let unprotected = self.unprotected().unwrap_or_default().descriptions();
        let (restored, master_key_unsaved) = (self.restored().await?, self.is_master_key_unsaved().await?);
        Ok(ConsoleBackups { schedule, health, backups, restored, unprotected, master_key_unsaved })
    }

    /// Sets the schedule for console backups, and takes a backup if it is enabled. The next run is calculated from the current time.
    pub async fn set_console_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        settings: NewConsoleSchedule,
    ) -> Result<ConsoleSchedule, CoreError> {
        let mut errors = calendar::validate_cron(&settings.cron, &settings.time_zone);
        errors.extend(settings.validate());
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        let Some(vault) = self.store.vault(&settings.vault).await? else {
            return Err(Problem::field("vault", "Backup storage not found").into());
        };
        let _backing_up = self.protection.backing_up.lock().await;
        let now = self.clock.now();
        let last_at = self.store.console_schedule().await?.and_then(|old| old.last_at);
        let schedule = ConsoleSchedule { next_at: next_run(&settings, now), last_at, settings };
        let mut tx = self.store.begin().await?;
        tx.set_console_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "console.schedule", AUDIT_OBJECT);
        draft.detail(&describe_schedule(&schedule.settings, &vault)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.publish(LiveMessage::ConsoleBackups);
        if schedule.settings.enabled {
            self.back_up_after_change(&schedule.settings.vault).await?;
        }
        Ok(schedule)
    }

    /// Backs up the console's database and waits for the result. The default destination is the schedule's backup
    /// storage, or else the default storage. The backup continues if the caller is cancelled. A failed backup is
    /// returned as `Ok`, with its state and error in the record.
    pub async fn back_up_console(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        vault: Option<&VaultId>,
    ) -> Result<ConsoleBackup, CoreError> {
        let scheduled_vault = self.store.console_schedule().await?.map(|schedule| schedule.settings.vault);
        let vault = match vault.or(scheduled_vault.as_ref()) {
            Some(id) => self.vault_row(id).await?,
            None => self.default_vault().await?,
        };
        let draft = AuditDraft::by(permit.actor(), "console.backup", AUDIT_OBJECT);
        self.run_console_backup(vault, permit.actor().label(), draft, Trigger::Request).await
    }

    /// Like `back_up_console`, for the CLI, which identifies the backup storage by name.
    pub async fn back_up_console_by_cli(&self, vault: &str) -> Result<ConsoleBackup, CoreError> {
        // The check corrects the backup's date. It can fail on the database of an earlier release, which still needs its backup.
        let _ = self.clusters.check_clock_after_downtime().await;

        let vaults = self.store.vaults().await?;
        let names: Vec<&str> = vaults.iter().map(|row| row.vault.name.as_str()).collect();
        let hint = if names.is_empty() {
            "no backup storage is configured".to_owned()
        } else {
            format!("available: {}", names.join(", "))
        };
        let matching = vaults.iter().find(|row| row.vault.name.eq_ignore_ascii_case(vault)).cloned();
        let vault = matching.ok_or_else(|| {
            CoreError::from(Problem::field("vault", format!("Backup storage {vault} not found")).with_detail(hint))
        })?;
        let actor = Actor::cli();
        let draft = AuditDraft::by(&actor, "console.backup", AUDIT_OBJECT);
        self.run_console_backup(self.with_current_location(vault).await?, actor.label(), draft, Trigger::Request).await
    }

    /// Creates a verified copy of the database in the same directory. The caller writes the copy to its destination.
    pub async fn create_database_backup(&self) -> Result<DatabaseBackup, CoreError> {
        let stamp = BackupStamp { at: self.clock.now(), release: self.config.version.clone() };
        self.store.create_backup(&stamp).await.map_err(|error| match error {
            StoreError::Corrupt { detail } => Problem::new(
                ProblemKind::Unavailable,
                format!("Backup discarded: the console's database failed its integrity check ({detail})"),
            )
            .with_detail("Check the disk, and restore the latest good console backup into a new data directory.")
            .into(),
            other => other.into(),
        })
    }

    pub async fn record_cli_backup(&self, copy: &DatabaseBackup, target: &str) -> Result<(), CoreError> {
        let (actor, now) = (Actor::cli(), self.clock.now());
        let backup = ConsoleBackup {
            id: ConsoleBackupId::from_random(self.random()),
            vault: None,
            name: target.to_owned(),
            state: SnapshotState::Good,
            at: now,
            actor: actor.label(),
            is_after_change: false,
            bytes: JsonU64(copy.bytes),
            sha256: copy.sha256.clone(),
            encrypted: false,
            problem: String::new(),
        };
        let assets = self.fingerprints().await;
        let mut tx = self.store.begin().await?;
        if !std::fs::canonicalize(target).is_ok_and(|path| path.starts_with(&self.config.data_dir)) {
            record_backed_up(&mut tx, None, &assets).await?;
        }
        tx.insert_console_backup(&backup).await?;
        tx.finish_console_backup(&backup).await?;
        AuditDraft::by(&actor, "console.backup", AUDIT_OBJECT).detail(target).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    pub(super) async fn run_console_backup(
        &self,
        vault: VaultRow,
        actor: String,
        draft: AuditDraft,
        trigger: Trigger,
    ) -> Result<ConsoleBackup, CoreError> {
        let (id, now) = (ConsoleBackupId::from_random(self.random()), self.clock.now());
        let encrypted = vault.vault.recipient.is_some();
        let backup = ConsoleBackup {
            name: names::console_backup(now, id.as_str(), encrypted),
            id,
            vault: Some(vault.vault.id.clone()),
            state: SnapshotState::Taking,
            at: now,
            actor,
            is_after_change: matches!(trigger, Trigger::Change),
            bytes: JsonU64(0),
            sha256: String::new(),
            encrypted,
            problem: String::new(),
        };
        let mut tx = self.store.begin().await?;
        tx.insert_console_backup(&backup).await?;
        if let Trigger::Schedule { due, next } = trigger {
            tx.start_scheduled_console_backup(due, now, next).await?;
        }
        draft.detail(&format!("{} in {}", backup.name, vault.vault.name)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.publish(LiveMessage::ConsoleBackups);
        let service = self.clone();
        let task = tokio::spawn(async move { service.complete_console_backup(backup, &vault).await });
        task.await.map_err(|error| CoreError::internal_with_source("the console backup task failed", error))?
    }

    async fn complete_console_backup(
        &self,
        mut backup: ConsoleBackup,
        vault: &VaultRow,
    ) -> Result<ConsoleBackup, CoreError> {
        // Read before the copy is made, so that a concurrent change causes another backup.
        let assets = self.store.assets().await.unwrap_or_default();
        let activity = self.store.activity_mark(CONSOLE_ACTOR, backup.at).await.unwrap_or_default();
        match self.upload_console_backup(&mut backup, vault).await {
            Ok(()) => backup.state = SnapshotState::Good,
            Err(error) => {
                // Store only the public message. Details of local disk errors are for the console's operator.
                backup.problem = Problem::from(error).title;
                backup.state = SnapshotState::Failed;
                backup.sha256.clear();
                self.delete_failed_console_backup(&backup, vault).await;
            }
        }
        let mut tx = self.store.begin().await?;
        tx.finish_console_backup(&backup).await?;
        if backup.state == SnapshotState::Good {
            tx.set_vault_problem(&vault.vault.id, "").await?;
            record_backed_up(&mut tx, Some(&vault.vault.id), &assets.keys().cloned().collect()).await?;
            tx.set_setting(&activity_setting_name(&vault.vault.id), &activity).await?;
        }
        tx.commit().await?;
        if self.is_running() {
            self.update_unprotected(assets).await?;
        }
        if backup.state == SnapshotState::Good {
            self.prune_console_backups(vault).await;
        }
        self.publish(LiveMessage::ConsoleBackups);
        Ok(backup)
    }

    async fn upload_console_backup(&self, backup: &mut ConsoleBackup, vault: &VaultRow) -> Result<(), CoreError> {
        let storage = self.open_storage(vault).await?;
        // If the storage is not mounted, the backup would land on the console's own disk, and retention would then
        // delete the records of older backups.
        self.require_available_vault(&vault.vault, &storage).await?;
        let copy = self.create_database_backup().await?;
        let upload = storage.put(&backup.name, ContentKind::Other, Some(copy.bytes), compression::compressed(&copy));
        let written = upload.await.map_err(storage_error_to_problem)?;
        if !storage.encrypts() || storage.can_decrypt() {
            storage.verify(&backup.name, &written.sha256).await.map_err(storage_error_to_problem)?;
        }
        (backup.bytes, backup.sha256) = (JsonU64(written.bytes), written.sha256);
        let good = ConsoleBackup { state: SnapshotState::Good, ..backup.clone() };
        let manifest =
            ConsoleBackupManifest { backup: good, release: self.config.version.clone(), schema: copy.schema };
        storage.put_json(&names::manifest(&backup.name), &manifest).await.map_err(storage_error_to_problem)
    }

    async fn delete_failed_console_backup(&self, backup: &ConsoleBackup, vault: &VaultRow) {
        let deletion = async { delete_backup_files(&self.open_storage(vault).await?, &backup.name).await };
        if let Err(error) = deletion.await {
            tracing::warn!(
                copy = backup.name,
                error = chain(&error),
                "cannot delete the files of a failed console backup"
            );
        }
    }

    async fn prune_console_backups(&self, vault: &VaultRow) {
        let deletion = async {
            let schedule = self.store.console_schedule().await?;
            let Some(settings) = schedule.map(|s| s.settings).filter(|settings| settings.vault == vault.vault.id)
            else {
                return Ok(());
            };
            let is_left_to_bucket = vault.vault.last_scan.as_ref().is_some_and(|scan| scan.deletion_denied);
            if is_left_to_bucket || self.unattended_delay(Work::Retention, None).await?.is_some() {
                return Ok(());
            }
            let storage = self.open_storage(vault).await?;
            for old in
                expired_backups(self.store.console_backups_in_vault(&settings.vault).await?, settings.keep as usize)
            {
                delete_backup_files(&storage, &old.name).await?;
                let mut tx = self.store.begin().await?;
                tx.delete_console_backup(&old.id).await?;
                let draft = AuditDraft::by_console("console.backup_delete", AUDIT_OBJECT).detail(&old.name);
                draft.write(&mut tx, self.clock.now()).await?;
                tx.commit().await?;
            }
            Ok::<_, CoreError>(())
        };
        if let Err(error) = deletion.await {
            tracing::warn!(vault = vault.vault.name, error = chain(&error), "cannot delete old console backups");
        }
    }

    /// Marks backups that were interrupted by a console stop as failed, and deletes their files.
    pub(crate) async fn clean_up_console_backups(&self) -> Result<(), CoreError> {
        let (cli, now) = (Actor::cli().label(), self.clock.now());
        // A CLI backup may still be running.
        let is_interrupted =
            |backup: &ConsoleBackup| backup.actor != cli || now.since(backup.at) > MAX_CLI_BACKUP_DURATION_MILLIS;
        for mut backup in self.store.console_backups_in_progress().await?.into_iter().filter(is_interrupted) {
            backup.problem = INTERRUPTED_MESSAGE.to_owned();
            backup.state = SnapshotState::Failed;
            let mut tx = self.store.begin().await?;
            tx.finish_console_backup(&backup).await?;
            tx.commit().await?;
            let Some(vault) = backup.vault.clone() else { continue };
            let (service, stop) = (self.clone(), self.stop.clone());
            // Delete in the background, so that slow remote storage does not delay startup.
            let cleanup = async move {
                if let Ok(vault) = service.vault_row(&vault).await {
                    service.delete_failed_console_backup(&backup, &vault).await;
                }
            };
            tokio::spawn(stop.run_until_cancelled_owned(cleanup));
        }
        Ok(())
    }

    async fn back_up_console_if_due(&self) -> Result<(), CoreError> {
        let now = self.clock.now();
        let Some(schedule) = self.store.console_schedule().await? else { return Ok(()) };
        let Some(due) = schedule.next_at.filter(|due| *due <= now) else { return Ok(()) };
        // Calculate the next run from `now`, so that this one run replaces all missed runs.
        let trigger = Trigger::Schedule { due, next: next_run(&schedule.settings, now) };
        let vault = self.vault_row(&schedule.settings.vault).await?;
        let draft = AuditDraft::by_console("console.backup", AUDIT_OBJECT);
        match self.run_console_backup(vault, CONSOLE_ACTOR.to_owned(), draft, trigger).await {
            // The schedule was changed concurrently.
            Err(CoreError::Store(StoreError::NotFound { .. })) => Ok(()),
            Err(error) => Err(error),
            Ok(backup) if backup.problem.is_empty() => Ok(()),
            Ok(backup) => {
                tracing::warn!(copy = backup.name, problem = backup.problem, "console backup failed");
                Ok(())
            }
        }
    }
}

pub(crate) fn next_run(settings: &NewConsoleSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next_occurrence(&settings.cron, &settings.time_zone, now).filter(|_| settings.enabled)
}

fn describe_schedule(settings: &NewConsoleSchedule, vault: &VaultRow) -> String {
    let state = if settings.enabled { "on" } else { "off" };
    let NewConsoleSchedule { cron, time_zone, keep, .. } = settings;
    format!("{cron} in {time_zone}, {state}, to {}, keep the latest {keep}", vault.vault.name)
}

/// Deletes a backup and its manifest. Missing files are not an error.
async fn delete_backup_files(storage: &Storage, name: &str) -> Result<(), CoreError> {
    storage.delete(name).await.map_err(storage_error_to_problem)?;
    storage.delete_if_permitted(&names::manifest(name)).await.map_err(storage_error_to_problem)
}
