//! Runs the steps of `undo_changes`. Two files, sorted by key, hold the selected keys before and after the range. A key
//! that is in only one file did not exist in the other state. A rollback swaps the files.

use super::BulkRun;
use super::batch::{BatchAction, Transition};
use crate::error::{CallError, OperationError};
use crate::plan::effect::KeyFileRef;
use quorate_domain::backups::continuous::{ChangeRange, EarlierState};
use quorate_domain::keys::Key;
use quorate_domain::operations::format_thousands;
use quorate_keys::files::KeyRecord;
use quorate_keys::revert::RevertAction;
use std::collections::BTreeMap;

impl BulkRun<'_> {
    pub(super) async fn save_changes(
        &mut self,
        range: &ChangeRange,
        include_leased: bool,
        only_deleted: bool,
        earlier: Option<&EarlierState>,
        kubernetes: &[Key],
    ) -> Result<(), OperationError> {
        // Both files must come from the same selection. The backup is finished last, so both are written again if it is
        // incomplete.
        let Some(mut after) = self.create_file(&KeyFileRef::Backup, "before undo_changes").await? else {
            return Ok(());
        };
        let mut before = self.create_or_replace_file(&KeyFileRef::Copied, "taken by undo_changes").await?;
        let executor = self.executor;
        let cluster =
            executor.task.cluster.as_ref().ok_or_else(|| CallError::from("the operation has no cluster ID"))?;
        let mut changes =
            executor.planner.keys_to_undo(cluster, self.cluster, range, only_deleted, earlier, kubernetes).await?;
        executor.print(self.location, format!("source: {}", changes.source));
        self.tally.total = changes.count;
        let mut counts = BTreeMap::<RevertAction, u64>::new();
        while let Some(batch) = changes.next_batch().await.map_err(CallError::from)? {
            self.check_cancelled().await?;
            let keys: Vec<KeyRecord> = batch.iter().map(|change| change.key_record()).collect();
            let existing = self.read_existing(&keys).await?;
            for change in &batch {
                let action = change.decide(existing.get(change.key.as_bytes()), include_leased, only_deleted);
                *counts.entry(action).or_default() += 1;
                change.add_to(&mut self.guard, action);
                if !action.is_write() {
                    continue;
                }
                if let Some(record) = &change.before {
                    before.append(record.clone()).await?;
                }
                if let Some(record) = &change.after {
                    after.append(record.clone()).await?;
                }
            }
            self.tally.applied += batch.len() as u64;
            self.report_progress("checked");
        }
        for (action, count) in counts {
            executor.print(self.location, format!("keys: {} {}", format_thousands(count), action.label()));
        }
        self.check_guard().await?;
        self.finish_file(before).await?;
        Ok(self.finish_file(after).await?)
    }

    pub(super) async fn revert(&mut self) -> Result<(), OperationError> {
        self.apply_transition(&KeyFileRef::Backup, &KeyFileRef::Copied, true).await
    }

    pub(super) async fn undo_revert(&mut self) -> Result<(), OperationError> {
        // Keys are written only after the backup is complete, so without a backup there is nothing to roll back.
        if self.open_if_stored(&KeyFileRef::Backup).await?.is_none() {
            return Ok(());
        }
        // The reverted keys have new revisions, so only their content identifies them.
        self.apply_transition(&KeyFileRef::Copied, &KeyFileRef::Backup, false).await
    }

    /// Changes the keys from their state in the file `from` to their state in the file `to`.
    async fn apply_transition(
        &mut self,
        from: &KeyFileRef,
        to: &KeyFileRef,
        match_revision: bool,
    ) -> Result<(), OperationError> {
        let (mut sources, mut targets) = (self.open_file(from).await?, self.open_file(to).await?);
        while let Some(batch) = sources.next_batch().await? {
            self.check_cancelled().await?;
            let mut deleted = Vec::new();
            for record in batch {
                if targets.seek(&record.key).await?.is_none() {
                    deleted.push(record);
                }
            }
            if !deleted.is_empty() {
                self.tally.total += deleted.len() as u64;
                let action = BatchAction::Transition { kind: Transition::Delete, match_revision };
                self.apply_batch(&deleted, &action).await?;
                self.report_progress("reverted");
            }
        }
        let total = self.tally.total;
        let (mut sources, mut targets) = (self.open_file(from).await?, self.open_file(to).await?);
        self.tally.total = total;
        while let Some(batch) = targets.next_batch().await? {
            self.check_cancelled().await?;
            let mut expected = Vec::with_capacity(batch.len());
            for record in &batch {
                expected.push(sources.seek(&record.key).await?);
            }
            let action = BatchAction::Transition { kind: Transition::Put(&expected), match_revision };
            self.apply_batch(&batch, &action).await?;
            self.report_progress("reverted");
        }
        if let Some((first, last)) = self.tally.revisions {
            self.executor.print(self.location, format!("this attempt wrote revisions {first} to {last}"));
        }
        self.print_summary("reverted", "already reverted", "skipped (changed in the meantime, or lease expired)");
        Ok(())
    }
}
