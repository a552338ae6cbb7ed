//! Runs [`KeysCall::Guarded`]. A plan's scan can be incomplete, and Kubernetes keeps deleting, so the whole file is
//! checked before the first write, and each batch again before it is written.

use super::BulkRun;
use super::batch::{BatchAction, BatchPlan};
use crate::error::{CallError, OperationError};
use crate::plan::effect::{KeyFileRef, KeysCall};
use crate::shared::kubernetes_deletion::refusal;
use quorate_domain::keys::Key;
use quorate_keys::bulk::ImportRules;
use quorate_keys::kubernetes::guard::RestoreGuard;
use std::mem;

fn add_puts(guard: &mut RestoreGuard, batch_plan: &BatchPlan) {
    for write in &batch_plan.txn.writes {
        if let (key, Some(value)) = write.key_and_value() {
            guard.add(key, value, false);
        }
    }
}

impl BulkRun<'_> {
    /// Checks everything that `call` would write, and keeps the guard for its batches.
    pub(super) async fn start_guard(&mut self, kubernetes: &[Key], call: &KeysCall) -> Result<(), OperationError> {
        let mut guard = RestoreGuard::new(kubernetes.to_vec());
        match call {
            KeysCall::Put { file, mode, revision, allow_permanent, .. } => {
                let revision = revision.map(|revision| revision.0);
                let action = BatchAction::Put(ImportRules { mode: *mode, revision, allow_permanent: *allow_permanent });
                let mut records = self.open_file(file).await?;
                while let Some(batch) = records.next_batch().await? {
                    self.check_cancelled().await?;
                    add_puts(&mut guard, &self.plan_batch(&batch, &action).await?);
                }
            }
            KeysCall::Revert => {
                let mut records = self.open_file(&KeyFileRef::Copied).await?;
                while let Some(batch) = records.next_batch().await? {
                    self.check_cancelled().await?;
                    for record in &batch {
                        guard.add(record.key.as_bytes(), &record.value, false);
                    }
                }
            }
            // `SaveChanges` adds the values while it selects them.
            _ => {}
        }
        self.guard = guard;
        Ok(self.check_guard().await?)
    }

    pub(super) async fn guard_batch(&mut self, batch_plan: &BatchPlan) -> Result<(), CallError> {
        add_puts(&mut self.guard, batch_plan);
        self.check_guard().await
    }

    /// Fails if a value that was added since the last check would not stay.
    pub(super) async fn check_guard(&mut self) -> Result<(), CallError> {
        let mut guard = mem::take(&mut self.guard);
        let hazards = self.read_hazards(&guard).await;
        guard.clear();
        self.guard = guard;

        let hazards = hazards?;
        if hazards.is_empty() { Ok(()) } else { Err(refusal(&hazards).into()) }
    }
}
