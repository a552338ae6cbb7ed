//! Brings back the schedules and the dates that a fast clock has left in the future.

use super::Console;
use crate::audit::AuditDraft;
use crate::backups::console_backups;
use crate::backups::snapshots::{calendar, next_drill, next_run};
use crate::error::CoreError;
use quorate_domain::Timestamp;
use quorate_domain::plural::pluralize;
use quorate_rules::unattended::clock::{ClockDoubt, ClockRecord, TOLERANCE_MILLIS};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

const TICK: Duration = Duration::from_secs(1);

/// The time of the clock's last jump, the doubt about it, and whether it is confirmed.
type ClockState = (Timestamp, Option<ClockDoubt>, bool);

#[quorate_macros::boxed_futures]
impl Console {
    pub(super) fn start_clock_job(&self) {
        let state = (self.clone(), Arc::new(Mutex::new(None::<ClockState>)));
        self.jobs.every("clock", TICK, &state, |(console, repaired)| async move {
            let record = console.clusters.check_clock().await?;
            let current = Some((record.jumped_at, record.doubt, record.is_confirmed()));

            let mut repaired = repaired.lock().await;
            if *repaired != current {
                console.repair_times(record).await?;
                *repaired = current;
            }
            Ok(())
        });
    }

    async fn repair_times(&self, record: ClockRecord) -> Result<(), CoreError> {
        // Read while the transaction excludes other writers, so that no edit is overwritten.
        let mut tx = self.store.begin().await?;
        let now = self.backups.now();
        let limit = now.plus_millis(TOLERANCE_MILLIS.cast_signed());

        let is_confirmed = record.is_confirmed() && limit > record.checked_at;
        let count = if is_confirmed { tx.correct_future_dates(now, limit).await? } else { 0 };
        if count > 0 {
            let detail = format!("{} had a date in the future", pluralize(count, "backup record"));
            AuditDraft::by_console("console.correct_dates", "console").detail(&detail).write(&mut tx, now).await?;
        }

        // The age of the last backup is unknown, so the next one is due at once.
        for mut schedule in self.store.schedules().await? {
            let (run, drill) = (next_run(&schedule.settings, limit), next_drill(&schedule.settings, limit));
            if schedule.next_at > run || schedule.next_drill_at > drill {
                schedule.next_at = schedule.next_at.min(run.and(Some(now)));
                schedule.next_drill_at = schedule.next_drill_at.min(drill);
                tx.update_schedule(&schedule).await?;
            }
        }
        if let Some(mut schedule) = self.store.console_schedule().await?
            && console_backups::next_run(&schedule.settings, limit).is_some_and(|run| schedule.next_at > Some(run))
        {
            schedule.next_at = Some(now);
            tx.set_console_schedule(&schedule).await?;
        }

        for (cluster, schedule) in self.store.due_defrag_schedules(Timestamp(i64::MAX)).await? {
            let run = calendar::next_occurrence(&schedule.settings.cron, &schedule.settings.time_zone, limit);
            if schedule.next_at > run {
                tx.set_defrag_schedule(&cluster, &schedule.settings, run).await?;
            }
        }
        Ok(tx.commit().await?)
    }
}
