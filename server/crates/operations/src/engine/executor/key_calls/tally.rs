//! Reports the progress of a bulk key step. These lines contain only counts, never keys or values.

use super::BulkRun;
use crate::engine::executor::REPORT_INTERVAL;
use crate::error::OperationError;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::{StepProgress, format_thousands};
use std::time::Instant;

#[derive(Default)]
pub(super) struct BulkKeyCounts {
    pub(super) applied: u64,
    pub(super) unchanged: u64,
    pub(super) skipped: u64,
    /// The skipped keys whose lease is gone.
    pub(super) without_lease: u64,
    pub(super) total: u64,
    /// The revisions of the first and the last confirmed transaction.
    pub(super) revisions: Option<(i64, i64)>,
    reported_at: Option<Instant>,
}

impl BulkRun<'_> {
    pub(super) fn report_progress(&mut self, verb: &str) {
        let now = Instant::now();
        if self.tally.reported_at.is_some_and(|at| now.duration_since(at) < REPORT_INTERVAL) {
            return;
        }
        self.tally.reported_at = Some(now);
        let (processed, total) = self.processed_and_total();
        self.executor.report_progress(
            self.location,
            StepProgress { label: verb.to_owned(), done: JsonU64(processed), total: JsonU64(total) },
        );
    }

    fn processed_and_total(&self) -> (u64, u64) {
        let processed = self.tally.applied + self.tally.unchanged + self.tally.skipped;
        (processed, self.tally.total.max(processed))
    }

    /// Called before each batch. After a cancellation, completed batches stay applied until a rollback.
    pub(super) async fn check_cancelled(&self) -> Result<(), OperationError> {
        if !(self.executor.task.cancelled)().await {
            return Ok(());
        }
        let (processed, total) = self.processed_and_total();
        let message = format!("cancelled after {} of {} keys", format_thousands(processed), format_thousands(total));
        self.executor.print(self.location, message);
        Err(OperationError::Cancelled)
    }

    pub(super) fn print_summary(&self, done_label: &str, unchanged_label: &str, skipped_label: &str) {
        let BulkKeyCounts { applied: done, unchanged, skipped, .. } = &self.tally;
        let parts = [(done, done_label), (unchanged, unchanged_label), (skipped, skipped_label)];
        let labels: Vec<String> = parts
            .into_iter()
            .filter(|(count, label)| **count > 0 || *label == done_label)
            .map(|(count, label)| format!("{} {label}", format_thousands(*count)))
            .collect();
        self.executor.print(self.location, format!("keys: {}", labels.join(", ")));
    }
}
