//! Runs bulk key effects.
//!
//! Each batch, or the whole file of an atomic call, is one transaction, conditional on the revisions read just before.
//! After a lost response the keys are read again instead of resending. Completed writes are skipped, so an interrupted
//! step can be repeated. Values move only between etcd and encrypted files and never appear in output.

mod batch;
mod file;
mod guard;
mod kubernetes;
mod revert;
mod send;
mod tally;

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::plan::effect::{ClusterTarget, KeyFileRef, KeysCall, LaneLocation};
use batch::{BatchAction, BatchPlan};
use file::{KeyFileReader, KeyFileWriter};
use quorate_domain::KeyFileId;
use quorate_domain::keys::{ImportMode, Key};
use quorate_domain::operations::format_thousands;
use quorate_etcd::{GuardedTxn, MemberClient, Write};
use quorate_keys::bulk::ImportRules;
use quorate_keys::files::KeyRecord;
use quorate_keys::kubernetes::guard::RestoreGuard;
use quorate_keys::{RangeReader, bulk};
use std::collections::BTreeMap;
use std::time::Duration;
use tally::BulkKeyCounts;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

struct BulkRun<'a> {
    executor: &'a StepExecutor,
    location: &'a LaneLocation,
    cluster: &'a ClusterTarget,
    client: Option<MemberClient>,
    /// The most writes per transaction. It shrinks if the cluster's limits are below the size of a batch.
    max_writes: usize,
    tally: BulkKeyCounts,
    guard: RestoreGuard,
}

impl StepExecutor {
    /// Runs a bulk key call, skipping completed writes. Can be cancelled between batches.
    pub(super) async fn run_keys_call(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        call: &KeysCall,
    ) -> Result<(), OperationError> {
        let (max_writes, tally, guard) = (bulk::BATCH_KEYS, BulkKeyCounts::default(), RestoreGuard::default());
        let mut run = BulkRun { executor: self, location, cluster, client: None, max_writes, tally, guard };
        let call = match call {
            KeysCall::Guarded { kubernetes, call } => {
                run.start_guard(kubernetes, call).await?;
                &**call
            }
            call => call,
        };

        match call {
            KeysCall::Guarded { .. } => Err(CallError::from("the plan has a guard inside a guard").into()),
            KeysCall::Export { prefix, renamed, revision, into, purpose } => {
                run.export(prefix, renamed.as_ref(), revision.0, into, purpose).await
            }
            KeysCall::BackUp { file, purpose } => run.back_up(file, purpose).await,
            KeysCall::Put { file, mode, revision, allow_permanent, atomic } => {
                let revision = revision.map(|revision| revision.0);
                run.put(file, ImportRules { mode: *mode, revision, allow_permanent: *allow_permanent }, *atomic).await
            }
            KeysCall::Restore => {
                let rules = ImportRules { mode: ImportMode::Skip, revision: None, allow_permanent: false };
                run.put(&KeyFileRef::Backup, rules, false).await
            }
            KeysCall::UndoPut { file, atomic } => run.undo_put(file, *atomic).await,
            KeysCall::Delete { .. } => run.delete().await,
            KeysCall::SaveChanges { range, include_leased, only_deleted, earlier, kubernetes } => {
                run.save_changes(range, *include_leased, *only_deleted, earlier.as_ref(), kubernetes).await
            }
            KeysCall::Revert => run.revert().await,
            KeysCall::UndoRevert => run.undo_revert().await,
            KeysCall::SaveObjects(selection) => Box::pin(run.save_objects(selection)).await,
            KeysCall::RestoreObjects(selection) => Box::pin(run.restore_objects(selection)).await,
            KeysCall::UndoRestoreObjects(scope) => Box::pin(run.undo_restore_objects(scope)).await,
        }
    }
}

impl BulkRun<'_> {
    fn file_id(&self, file: &KeyFileRef) -> Result<KeyFileId, CallError> {
        Ok(file.id(&self.executor.task.operation)?)
    }

    async fn export(
        &mut self,
        prefix: &Key,
        renamed: Option<&Key>,
        revision: u64,
        into: &KeyFileRef,
        purpose: &str,
    ) -> Result<(), OperationError> {
        let Some(mut file) = self.create_file(into, purpose).await? else { return Ok(()) };
        let mut reader =
            RangeReader::new(vec![(prefix.0.clone(), prefix.prefix_end().map(|end| end.0))], Some(revision), false);
        // A backup before a deletion needs only the keys that are unchanged since `revision`.
        let only_unchanged = *into == KeyFileRef::Backup;
        while !reader.is_done() {
            self.check_cancelled().await?;
            let page = self.next_page(&mut reader, only_unchanged).await?;
            reader.advance(&page);
            self.tally.total = self.tally.total.max(page.count);
            for pair in page.pairs {
                if bulk::changed_after(&pair, revision) {
                    continue;
                }
                file.append(bulk::record_with_replaced_prefix(pair, prefix, renamed)).await?;
                self.tally.applied += 1;
            }
            self.report_progress("saved");
        }
        Ok(self.finish_file(file).await?)
    }

    async fn back_up(&mut self, source: &KeyFileRef, purpose: &str) -> Result<(), OperationError> {
        let Some(mut file) = self.create_file(&KeyFileRef::Backup, purpose).await? else { return Ok(()) };
        let mut records = self.open_file(source).await?;
        while let Some(batch) = records.next_batch().await? {
            self.check_cancelled().await?;
            let existing = self.read_existing(&batch).await?;
            for record in &batch {
                if let Some(pair) = existing.get(record.key.as_bytes()) {
                    file.append(KeyRecord::from(pair.clone())).await?;
                }
            }
            self.tally.applied += batch.len() as u64;
            self.report_progress("checked");
        }
        Ok(self.finish_file(file).await?)
    }

    async fn put(&mut self, source: &KeyFileRef, rules: ImportRules, atomic: bool) -> Result<(), OperationError> {
        self.apply_file(source, Some(rules), atomic).await?;
        let skipped_label = match self.tally.without_lease {
            0 => "skipped".to_owned(),
            count => format!("skipped ({} with an expired or unknown lease)", format_thousands(count)),
        };
        self.print_summary("written", "already up to date", &skipped_label);
        Ok(())
    }

    async fn undo_put(&mut self, source: &KeyFileRef, atomic: bool) -> Result<(), OperationError> {
        // Keys are written only after the backup is complete, so without a backup there is nothing to roll back.
        if self.open_if_stored(&KeyFileRef::Backup).await?.is_none() {
            return Ok(());
        }
        self.apply_file(source, None, atomic).await?;
        self.print_summary("restored", "already restored", "skipped (changed in the meantime)");
        Ok(())
    }

    /// Writes the keys of `source` by `rules`. Without rules, rolls them back to the backup.
    async fn apply_file(
        &mut self,
        source: &KeyFileRef,
        rules: Option<ImportRules>,
        atomic: bool,
    ) -> Result<(), OperationError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let mut backup = if rules.is_none() { Some(self.open_file(&KeyFileRef::Backup).await?) } else { None };
            let mut records = self.open_file(source).await?;
            let mut whole = BatchPlan::default();

            while let Some(batch) = records.next_batch().await? {
                self.check_cancelled().await?;
                let mut previous = Vec::new();
                if let Some(backup) = &mut backup {
                    for record in &batch {
                        previous.push(backup.next_if_key(&record.key).await?);
                    }
                }

                let action = rules.map_or(BatchAction::RollBack(&previous), BatchAction::Put);
                if atomic {
                    whole.append(self.plan_batch(&batch, &action).await?)?;
                } else {
                    self.apply_batch(&batch, &action).await?;
                    self.report_progress(if rules.is_some() { "written" } else { "restored" });
                }
            }

            if !atomic || self.commit_atomically(&whole, attempt).await? {
                return Ok(());
            }
        }
    }

    async fn delete(&mut self) -> Result<(), OperationError> {
        let mut records = self.open_file(&KeyFileRef::Backup).await?;
        while let Some(batch) = records.next_batch().await? {
            self.check_cancelled().await?;
            // No read is needed first: if the comparisons fail, the response contains the current keys.
            let mut pending: Vec<(Vec<u8>, i64)> = batch.iter().map(revision_guard).collect();
            let mut attempt = 0;
            while !pending.is_empty() {
                let writes = pending.iter().map(|(key, _)| Write::Delete { key: key.clone() }).collect();
                let txn = GuardedTxn { guards: pending.clone(), writes };
                attempt += 1;
                match self.try_commit_txn(&txn, attempt).await? {
                    Some(outcome) if outcome.succeeded => {
                        self.tally.applied += pending.len() as u64;
                        break;
                    }
                    Some(outcome) => {
                        let current: BTreeMap<&[u8], i64> =
                            outcome.current.iter().map(|pair| (pair.key.as_slice(), pair.mod_revision)).collect();
                        pending.retain(|(key, expected)| match current.get(key.as_slice()) {
                            None => {
                                self.tally.unchanged += 1;
                                false
                            }
                            Some(actual) if actual != expected => {
                                self.tally.skipped += 1;
                                false
                            }
                            Some(_) => true,
                        });
                    }
                    None => {}
                }
            }
            self.report_progress("deleted");
        }
        self.print_summary("deleted", "already deleted", "skipped (changed in the meantime)");
        Ok(())
    }

    async fn open_if_stored(&mut self, file: &KeyFileRef) -> Result<Option<KeyFileReader>, CallError> {
        let id = self.file_id(file)?;
        KeyFileReader::open(&self.executor.planner.key_files, &id).await
    }

    async fn open_file(&mut self, file: &KeyFileRef) -> Result<KeyFileReader, CallError> {
        let file_reader = self.open_if_stored(file).await?;
        let file_reader = file_reader.ok_or_else(|| {
            format!("cannot read {}: the file is no longer available. Create a new plan", file.label())
        })?;
        self.tally.total = file_reader.key_count();
        Ok(file_reader)
    }

    /// Creates a file. Returns `None` if an earlier attempt completed it.
    async fn create_file(&mut self, file: &KeyFileRef, purpose: &str) -> Result<Option<KeyFileWriter>, CallError> {
        let id = self.file_id(file)?;
        if self.executor.planner.key_files.key_file(&id).await?.is_some() {
            self.executor.print(self.location, format!("already saved as {id}"));
            return Ok(None);
        }
        self.create_or_replace_file(file, purpose).await.map(Some)
    }

    /// Creates a file, replacing the file of an earlier attempt.
    async fn create_or_replace_file(&mut self, file: &KeyFileRef, purpose: &str) -> Result<KeyFileWriter, CallError> {
        let (id, task) = (self.file_id(file)?, &self.executor.task);
        let store = &self.executor.planner.key_files;
        let cluster = task.cluster.as_ref().ok_or("the operation has no cluster ID")?;
        store
            .insert_unfinished_key_file(&id, cluster, &task.operation, &format!("{purpose} {}", task.operation))
            .await?;
        KeyFileWriter::new(store, id)
    }

    async fn finish_file(&mut self, file: KeyFileWriter) -> Result<(), CallError> {
        let (id, keys) = file.finish().await?;
        let count = if keys == 1 { "1 key".to_owned() } else { format!("{} keys", format_thousands(keys)) };
        self.executor.print(self.location, format!("saved {count} as {id}"));
        Ok(())
    }
}

fn revision_guard(record: &KeyRecord) -> (Vec<u8>, i64) {
    let mod_revision = record.mod_revision.and_then(|revision| i64::try_from(revision.0).ok()).unwrap_or(-1);
    (record.key.0.clone(), mod_revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn revision_guard_of_a_record_without_mod_revision_matches_no_key() {
        let record = |mod_revision| KeyRecord { key: Key::raw("a"), mod_revision, ..KeyRecord::default() };
        assert_eq!(revision_guard(&record(None)).1, -1);
        assert_eq!(revision_guard(&record(Some(JsonU64(7)))).1, 7);
    }
}
