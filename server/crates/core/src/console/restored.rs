//! Prepares a database that was restored from a console backup, in one transaction and before anything acts on its
//! outdated rows.

use crate::audit::AuditDraft;
use crate::backups::console_backups;
use crate::backups::restore_marker::{RESTORED_SETTING, RestoreMarker};
use crate::backups::snapshots::{next_drill, next_run};
use crate::console::Console;
use crate::error::{CoreError, chain};
use crate::operations::approvals::void_open_requests;
use quorate_domain::auth::users::UserState;
use quorate_domain::backups::console_backup::{ConsoleRestore, ConsoleSchedule};
use quorate_domain::backups::snapshots::{Schedule, SnapshotOrigin};
use quorate_domain::operations::{LogKind, Progress};
use quorate_domain::plural::pluralize;
use quorate_domain::{HostTaskId, OperationId, Timestamp};
use quorate_store::{OperationRow, Tx};
use std::collections::BTreeMap;

/// The error for a snapshot that was in progress when the console backup was taken. It may have completed since, so its
/// files are kept.
const SNAPSHOT_RESULT_UNKNOWN_MESSAGE: &str = "The console was restored from a console backup taken while this snapshot was in progress, so the result is \
 unknown. Check the backup storage before you delete the snapshot";

/// The reason for voiding approval requests that were open in the backup. They may have been decided since.
const VOID_REASON: &str = "the console was restored from a console backup";

/// Describes a restored console backup and the work that a user must review.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreReport {
    pub backup_time: Timestamp,
    /// The console release that took the backup. Empty if unknown.
    pub release: String,
    /// The operations that were unfinished in the backup, with their titles. All are now paused.
    pub operations: Vec<(OperationId, String)>,
    pub host_tasks: usize,
}

#[quorate_macros::boxed_futures]
impl Console {
    /// Makes a restored database safe to run: pauses unfinished operations, holds host tasks for review, recalculates
    /// schedules, ends all sessions and suspends all tokens. Returns `None` if the database was not restored from a backup.
    pub async fn prepare_restored_database(&self) -> Result<Option<RestoreReport>, CoreError> {
        let store = &self.store;
        let Some(stamp) = store.backup_stamp().await? else { return Ok(None) };
        let now = self.clock.now();
        let tasks: Vec<HostTaskId> = store.host_tasks().await?.into_iter().map(|task| task.id).collect();
        let (schedules, console_schedule) = (store.schedules().await?, store.console_schedule().await?);
        let unfinished_snapshots = store.snapshots_in_progress().await?;
        let mut behind = BTreeMap::new();
        for cluster in store.clusters().await? {
            let newest = store.newest_backups(Some(&cluster.id), &[]).await?.pop();
            // An operation takes its snapshots just before a restore changes the ID.
            let newest = newest.filter(|snapshot| !matches!(snapshot.origin, SnapshotOrigin::Operation { .. }));
            behind.insert(cluster.id, newest.map(|snapshot| snapshot.etcd_cluster));
        }
        let mut tx = store.begin().await?;
        let mut operations = Vec::new();
        for row in store.unfinished_operations().await? {
            match self.pause_restored_operation(&mut tx, &row, stamp.at).await {
                Ok(()) => operations.push((row.id, row.title)),
                // Skipping the operation is safe: the engine does not resume an operation whose log it cannot read.
                Err(error) => {
                    tracing::error!(operation = %row.id, error = chain(&error), "cannot read the operation log")
                }
            }
        }
        void_open_requests(&mut tx, None, VOID_REASON, now).await?;
        for row in unfinished_snapshots {
            tx.mark_snapshot_failed(&row.id, SNAPSHOT_RESULT_UNKNOWN_MESSAGE).await?;
        }
        for schedule in schedules {
            let (next_at, next_drill_at) = (next_run(&schedule.settings, now), next_drill(&schedule.settings, now));
            tx.update_schedule(&Schedule { next_at, next_drill_at, ..schedule }).await?;
        }
        if let Some(console_schedule) = console_schedule {
            let next_at = console_backups::next_run(&console_schedule.settings, now);
            tx.set_console_schedule(&ConsoleSchedule { next_at, ..console_schedule }).await?;
        }
        tx.decrypt_expected_states().await?;
        tx.mark_key_writes_incomplete(now).await?;
        tx.delete_all_sessions().await?;
        tx.delete_all_codes().await?;
        // The backup lacks later revocations.
        tx.suspend_all_tokens().await?;
        // Some recovery codes may have been used since the backup was taken.
        tx.delete_all_recovery_codes().await?;
        let report =
            RestoreReport { backup_time: stamp.at, release: stamp.release, operations, host_tasks: tasks.len() };
        let restored = ConsoleRestore { at: now, backup_of: stamp.at, awaits_confirmation: true };
        tx.set_setting(RESTORED_SETTING, &RestoreMarker { restored, host_tasks: tasks, behind }).await?;
        let detail = format!(
            "console backup from {}; to review: {} and {}",
            stamp.at.to_utc_text(),
            pluralize(report.operations.len() as u64, "operation"),
            pluralize(report.host_tasks as u64, "host task")
        );
        AuditDraft::by_console("console.restore", "console").detail(&detail).write(&mut tx, now).await?;
        tx.delete_backup_stamp().await?;
        tx.commit().await?;
        Ok(Some(report))
    }

    /// Disables the restored users that were deleted or changed after the backup, and returns their names. `later` has
    /// the `auth_epoch` of each user ID in the replaced database. Every change to a user's access increments it.
    pub async fn disable_outdated_users(&self, later: &BTreeMap<String, i64>) -> Result<Vec<String>, CoreError> {
        let mut tx = self.store.begin().await?;
        let mut users = tx.users().await?;
        // The replaced database can be that of a new installation.
        let is_same_console = users.iter().any(|user| later.contains_key(user.id.as_str()));
        users.retain(|user| {
            is_same_console
                && user.state != UserState::Disabled
                && later.get(user.id.as_str()).is_none_or(|epoch| *epoch > user.auth_epoch)
        });

        for user in &users {
            tx.set_user_state(&user.id, UserState::Disabled).await?;
            let draft = AuditDraft::by_console("user.disable", &user.name).detail("changed after the restored backup");
            draft.write(&mut tx, self.clock.now()).await?;
        }
        tx.commit().await?;
        Ok(users.into_iter().map(|user| user.name).collect())
    }

    async fn pause_restored_operation(
        &self,
        tx: &mut Tx,
        row: &OperationRow,
        backup_time: Timestamp,
    ) -> Result<(), CoreError> {
        let reason = format!(
            "The console was restored from a console backup taken at {}. This operation may have progressed or \
             finished since then. Check the current state, then continue, roll back or finish manually",
            backup_time.to_utc_text()
        );
        let id = &row.id;
        let log = tx.log(id).await?;
        let progress = Progress::replay(row.step_count as usize, &log).map_err(CoreError::internal)?;
        let step = u32::try_from(progress.current_step()).unwrap_or(u32::MAX);
        let now = self.clock.now();
        tx.append_log(id, step, LogKind::Restored, &reason, now).await?;
        AuditDraft::by_console("operation.stuck", &row.title).detail(&format!("{id}: {reason}")).write(tx, now).await?;
        Ok(())
    }
}
