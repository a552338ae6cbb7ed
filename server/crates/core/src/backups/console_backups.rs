//! Backups of the console's database, to backup storage or to a file. Each is verified before upload and read back
//! afterwards where possible. Retention deletes only this console's own backups.

use crate::{
    Actor,
    audit::{AuditDraft, CONSOLE},
    backups::{Backups, snapshots::calendar, storage::vault_problem},
    error::{CoreError, chain},
    jobs::Jobs,
    permit::{Permit, act},
};
use futures::TryStreamExt;
use quorate_domain::{
    ConsoleBackupId, Problem, ProblemKind, Timestamp, VaultId,
    console_backup::{
        ConsoleBackup, ConsoleBackupHealth, ConsoleBackupManifest, ConsoleBackups, ConsoleSchedule, NewConsoleSchedule,
    },
    live::LiveMessage,
    snapshots::SnapshotState,
    wide::Wide,
};
use quorate_store::{CopyStamp, DatabaseCopy, StoreError, VaultRow};
use quorate_vault::{Shape, Vault as Place, VaultError, names};
use std::time::Duration;
use tokio::fs::File;
use tokio_util::io::ReaderStream;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How many are listed.
const LISTED: u32 = 50;
/// What all rows about it in the audit trail are about.
const OBJECT: &str = "console";
/// No copy that the command line makes takes as long.
const CLI_MILLIS: u64 = 24 * 3_600_000;
/// What a row says that an ended process left.
const ENDED: &str = "The console stopped during the backup";

/// The run of the schedule that a copy is.
#[derive(Clone, Copy)]
struct Run {
    due: Timestamp,
    next: Option<Timestamp>,
}

impl Backups {
    pub(crate) fn start_console_backup_job(&self, jobs: &Jobs) {
        jobs.every("console_backup", LOOK_EVERY, self, |service| async move { service.copy_if_due().await });
    }

    /// All there is to say about copies of the console's database.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn console_backups(&self, _permit: &Permit<act::ViewSnapshots>) -> Result<ConsoleBackups, CoreError> {
        let store = &self.store;
        let (schedule, backups) = (store.console_schedule().await?, store.console_backups(LISTED).await?);
        let good = store.newest_console_backup(SnapshotState::Good).await?;
        let ended = backups.iter().find(|backup| backup.state != SnapshotState::Taking);
        let health = ConsoleBackupHealth::of(schedule.as_ref(), good.as_ref(), ended);
        Ok(ConsoleBackups { schedule, health, backups, restored: self.restored().await? })
    }

    /// Says when the console's database is copied by itself; what is due is reckoned anew from now on.
    ///
    /// # Errors
    /// `Invalid` at a field.
    pub async fn set_console_schedule(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        given: NewConsoleSchedule,
    ) -> Result<ConsoleSchedule, CoreError> {
        let mut wrong = calendar::line_problems(&given.cron, &given.time_zone);
        wrong.extend(given.validate());
        if !wrong.is_empty() {
            return Err(Problem::invalid(wrong).into());
        }
        let Some(vault) = self.store.vault(&given.vault).await? else {
            return Err(Problem::field("vault", "Backup storage not found").into());
        };
        let now = self.clock.now();
        let last_at = self.store.console_schedule().await?.and_then(|old| old.last_at);
        let schedule = ConsoleSchedule { next_at: next_run(&given, now), last_at, given };
        let mut tx = self.store.begin().await?;
        tx.set_console_schedule(&schedule).await?;
        let draft = AuditDraft::by(permit.actor(), "console.schedule", OBJECT);
        draft.detail(&words(&schedule.given, &vault)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.publish(LiveMessage::ConsoleBackups);
        Ok(schedule)
    }

    /// Copies the console's database into a vault (the schedule's if none is named, else the oldest) and waits for the end, which its row
    /// says. It goes on if nobody waits any more.
    ///
    /// # Errors
    /// `NotFound` for the vault, or the storage failed. A copy that failed is an answer, too.
    pub async fn back_up_console(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        vault: Option<&VaultId>,
    ) -> Result<ConsoleBackup, CoreError> {
        let scheduled = self.store.console_schedule().await?.map(|schedule| schedule.given.vault);
        let vault = match vault.or(scheduled.as_ref()) {
            Some(id) => self.vault_row(id).await?,
            None => self.default_vault().await?,
        };
        let draft = AuditDraft::by(permit.actor(), "console.backup", OBJECT);
        self.copy_into(vault, permit.actor().label(), draft, None).await
    }

    /// The same for the command line, which knows vaults by name.
    ///
    /// # Errors
    /// `NotFound` for the vault, or the storage failed. A copy that failed is an answer, too.
    pub async fn back_up_console_by_cli(&self, vault: &str) -> Result<ConsoleBackup, CoreError> {
        let all = self.store.vaults().await?;
        let names: Vec<&str> = all.iter().map(|row| row.vault.name.as_str()).collect();
        let there = if names.is_empty() {
            "no backup storage is configured".to_owned()
        } else {
            format!("available: {}", names.join(", "))
        };
        let found = all.iter().find(|row| row.vault.name.eq_ignore_ascii_case(vault)).cloned();
        let vault = found.ok_or_else(|| {
            CoreError::from(Problem::field("vault", format!("Backup storage {vault} not found")).with_detail(there))
        })?;
        let actor = Actor::cli();
        let draft = AuditDraft::by(&actor, "console.backup", OBJECT);
        self.copy_into(self.at_current_location(vault).await?, actor.label(), draft, None).await
    }

    /// Makes a copy of the database beside it, for whoever writes it elsewhere.
    ///
    /// # Errors
    /// There is no room for it, or the database does not hang together.
    pub async fn copy_database(&self) -> Result<DatabaseCopy, CoreError> {
        let stamp = CopyStamp { at: self.clock.now(), release: self.config.version.clone() };
        self.store.copy(&stamp).await.map_err(|error| match error {
            StoreError::Corrupt { what } => Problem::new(
                ProblemKind::Unavailable,
                format!("Backup discarded: the console's database failed its integrity check ({what})"),
            )
            .with_detail("Check the disk, and restore the latest good console backup into a new data directory.")
            .into(),
            other => other.into(),
        })
    }

    /// Remembers that the command line wrote a copy to `target`.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn note_copy_by_cli(&self, copy: &DatabaseCopy, target: &str) -> Result<(), CoreError> {
        let (actor, now) = (Actor::cli(), self.clock.now());
        let backup = ConsoleBackup {
            id: ConsoleBackupId::from_random(self.random()),
            vault: None,
            name: target.to_owned(),
            state: SnapshotState::Good,
            at: now,
            actor: actor.label(),
            bytes: Wide(copy.bytes),
            sha256: copy.sha256.clone(),
            encrypted: false,
            problem: String::new(),
        };
        let mut tx = self.store.begin().await?;
        tx.insert_console_backup(&backup).await?;
        tx.end_console_backup(&backup).await?;
        AuditDraft::by(&actor, "console.backup", OBJECT).detail(target).write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Keeps a row, makes the copy in a task of its own, and waits for its end.
    async fn copy_into(
        &self,
        vault: VaultRow,
        actor: String,
        draft: AuditDraft,
        run: Option<Run>,
    ) -> Result<ConsoleBackup, CoreError> {
        let (id, now) = (ConsoleBackupId::from_random(self.random()), self.clock.now());
        let encrypted = vault.vault.recipient.is_some();
        let backup = ConsoleBackup {
            name: names::console(now, id.as_str(), encrypted),
            id,
            vault: Some(vault.vault.id.clone()),
            state: SnapshotState::Taking,
            at: now,
            actor,
            bytes: Wide(0),
            sha256: String::new(),
            encrypted,
            problem: String::new(),
        };
        let mut tx = self.store.begin().await?;
        tx.insert_console_backup(&backup).await?;
        if let Some(run) = run {
            tx.begin_console_schedule(run.due, now, run.next).await?;
        }
        draft.detail(&format!("{} in {}", backup.name, vault.vault.name)).write(&mut tx, now).await?;
        tx.commit().await?;
        self.publish(LiveMessage::ConsoleBackups);
        let service = self.clone();
        let ended = tokio::spawn(async move { service.see_copy_through(backup, &vault).await });
        ended.await.map_err(|error| CoreError::caused("the console backup task failed", error))?
    }

    async fn see_copy_through(&self, mut backup: ConsoleBackup, vault: &VaultRow) -> Result<ConsoleBackup, CoreError> {
        match self.carry(&mut backup, vault).await {
            Ok(()) => backup.state = SnapshotState::Good,
            Err(error) => {
                // What the console's own disk says of itself is for whoever runs it.
                backup.problem = Problem::from(error).title;
                backup.state = SnapshotState::Failed;
                backup.sha256.clear();
                self.drop_leftover(&backup, vault).await;
            }
        }
        let mut tx = self.store.begin().await?;
        tx.end_console_backup(&backup).await?;
        if backup.state == SnapshotState::Good {
            tx.set_vault_problem(&vault.vault.id, "").await?;
        }
        tx.commit().await?;
        if backup.state == SnapshotState::Good {
            self.drop_old_copies(vault).await;
        }
        self.publish(LiveMessage::ConsoleBackups);
        Ok(backup)
    }

    /// Makes the copy and brings it into the vault.
    async fn carry(&self, backup: &mut ConsoleBackup, vault: &VaultRow) -> Result<(), CoreError> {
        let place = self.place(vault).await?;
        // Below a mount point it would lie on the very machine whose loss it is for, and older ones would be forgotten for it.
        self.demand_vault(&vault.vault, &place).await?;
        let copy = self.copy_database().await?;
        let file = File::open(copy.path()).await.map_err(|e| CoreError::caused("cannot read the console backup", e))?;
        let bytes = ReaderStream::with_capacity(file, 256 * 1024).map_err(|error| error.to_string());
        let written = place.put(&backup.name, Shape::Other, Some(copy.bytes), bytes).await.map_err(vault_problem)?;
        if written.sha256 != copy.sha256 {
            let what = "checksum mismatch during the upload to backup storage; check this machine's disk and memory"
                .to_owned();
            return Err(vault_problem(VaultError::Corrupt { name: backup.name.clone(), what }));
        }
        if !place.encrypts() || place.can_decrypt() {
            place.verify(&backup.name, &copy.sha256).await.map_err(vault_problem)?;
        }
        (backup.bytes, backup.sha256) = (Wide(copy.bytes), copy.sha256.clone());
        let good = ConsoleBackup { state: SnapshotState::Good, ..backup.clone() };
        let manifest =
            ConsoleBackupManifest { backup: good, release: self.config.version.clone(), schema: copy.schema };
        place.put_json(&names::manifest(&backup.name), &manifest).await.map_err(vault_problem)
    }

    async fn drop_leftover(&self, backup: &ConsoleBackup, vault: &VaultRow) {
        let dropped = async { delete(&self.place(vault).await?, &backup.name).await };
        if let Err(error) = dropped.await {
            tracing::warn!(
                copy = backup.name,
                error = chain(&error),
                "cannot delete the files of a failed console backup"
            );
        }
    }

    /// Deletes the oldest copies in the schedule's vault, as many as it does not keep.
    async fn drop_old_copies(&self, vault: &VaultRow) {
        let dropped = async {
            let schedule = self.store.console_schedule().await?;
            let Some(given) = schedule.map(|s| s.given).filter(|given| given.vault == vault.vault.id) else {
                return Ok(());
            };
            let place = self.place(vault).await?;
            for old in self.store.console_backups_in(&given.vault).await?.into_iter().skip(given.keep as usize) {
                delete(&place, &old.name).await?;
                let mut tx = self.store.begin().await?;
                tx.delete_console_backup(&old.id).await?;
                let draft = AuditDraft::by_console("console.backup_delete", OBJECT).detail(&old.name);
                draft.write(&mut tx, self.clock.now()).await?;
                tx.commit().await?;
            }
            Ok::<_, CoreError>(())
        };
        if let Err(error) = dropped.await {
            tracing::warn!(vault = vault.vault.name, error = chain(&error), "cannot delete old console backups");
        }
    }

    /// What an ended console was copying did not come to its end: what is left of it goes.
    pub(crate) async fn tidy_console_backups(&self) -> Result<(), CoreError> {
        let (cli, now) = (Actor::cli().label(), self.clock.now());
        // The command line may be at one just now.
        let ended = |left: &ConsoleBackup| left.actor != cli || now.since(left.at) > CLI_MILLIS;
        for mut left in self.store.console_backups_taking().await?.into_iter().filter(ended) {
            left.problem = ENDED.to_owned();
            left.state = SnapshotState::Failed;
            let mut tx = self.store.begin().await?;
            tx.end_console_backup(&left).await?;
            tx.commit().await?;
            let Some(vault) = left.vault.clone() else { continue };
            let (service, stop) = (self.clone(), self.stop.clone());
            // A store may be far away, and a console that starts does not wait for it.
            let tidied = async move {
                if let Ok(vault) = service.vault_row(&vault).await {
                    service.drop_leftover(&left, &vault).await;
                }
            };
            tokio::spawn(stop.run_until_cancelled_owned(tidied));
        }
        Ok(())
    }

    async fn copy_if_due(&self) -> Result<(), CoreError> {
        let now = self.clock.now();
        let Some(schedule) = self.store.console_schedule().await? else { return Ok(()) };
        let Some(due) = schedule.next_at.filter(|due| *due <= now) else { return Ok(()) };
        // All runs that were missed are this one: the next is in the future.
        let run = Run { due, next: next_run(&schedule.given, now) };
        let vault = self.vault_row(&schedule.given.vault).await?;
        let draft = AuditDraft::by_console("console.backup", OBJECT);
        match self.copy_into(vault, CONSOLE.to_owned(), draft, Some(run)).await {
            // Somebody changed the schedule in this very moment.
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

pub(crate) fn next_run(given: &NewConsoleSchedule, now: Timestamp) -> Option<Timestamp> {
    calendar::next(&given.cron, &given.time_zone, now).filter(|_| given.enabled)
}

fn words(given: &NewConsoleSchedule, vault: &VaultRow) -> String {
    let state = if given.enabled { "on" } else { "off" };
    let NewConsoleSchedule { cron, time_zone, keep, .. } = given;
    format!("{cron} in {time_zone}, {state}, to {}, keep the latest {keep}", vault.vault.name)
}

/// Deletes a copy with what lies beside it; well if nothing is there.
async fn delete(place: &Place, name: &str) -> Result<(), CoreError> {
    place.delete(name).await.map_err(vault_problem)?;
    place.delete(&names::manifest(name)).await.map_err(vault_problem)
}
