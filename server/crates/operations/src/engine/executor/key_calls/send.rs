//! Sends bulk key requests through one member at a time, with retries. A request is resent only if it certainly changed
//! nothing; after a lost response, the batch is planned again.

use super::batch::{BatchAction, BatchPlan};
use super::{BulkRun, REQUEST_TIMEOUT};
use crate::error::CallError;
use quorate_etcd::{EtcdError, GuardedTxn, MemberClient, Pair, RangeReply, TxnOutcome};
use quorate_keys::files::KeyRecord;
use quorate_keys::kubernetes::guard::{Hazards, RestoreGuard};
use quorate_keys::{RangeReader, bulk};
use std::collections::BTreeMap;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of attempts per page or batch; enough to outlast a leader election.
const MAX_ATTEMPTS: u32 = 12;
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl BulkRun<'_> {
    pub(super) async fn plan_batch(
        &mut self,
        batch: &[KeyRecord],
        action: &BatchAction<'_>,
    ) -> Result<BatchPlan, CallError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match action.plan(&self.connect().await?, batch).await {
                Ok(batch_plan) => {
                    self.guard_batch(&batch_plan).await?;
                    return Ok(batch_plan);
                }
                Err(error) => self.back_off(&error, attempt).await?,
            }
        }
    }

    /// Plans and commits a batch, in parts if the cluster's limits require that. Starts again after a conflict or a
    /// lost response.
    pub(super) async fn apply_batch(&mut self, batch: &[KeyRecord], action: &BatchAction<'_>) -> Result<(), CallError> {
        let (mut attempt, mut written) = (0, 0);
        'plan: loop {
            attempt += 1;
            let mut batch_plan = self.plan_batch(batch, action).await?;
            batch_plan.unchanged = batch_plan.unchanged.saturating_sub(written);

            let (mut guards, mut writes) = (batch_plan.txn.guards.as_slice(), batch_plan.txn.writes.as_slice());
            while !writes.is_empty() {
                let count = writes.len().min(self.max_writes);
                let part = GuardedTxn { guards: guards[..count].to_vec(), writes: writes[..count].to_vec() };
                let result = self.send_txn(&part).await?;
                if count > 1 && result.as_ref().is_err_and(exceeds_limit) {
                    self.max_writes = count / 2;
                    continue;
                }
                if !self.check_outcome(result, attempt).await?.is_some_and(|outcome| outcome.succeeded) {
                    continue 'plan;
                }
                written += count as u64;
                (guards, writes) = (&guards[count..], &writes[count..]);
            }

            self.count_batch(&batch_plan, written);
            return Ok(());
        }
    }

    /// Commits all writes or none. Returns `false` if they must be planned again.
    pub(super) async fn commit_atomically(&mut self, whole: &BatchPlan, attempt: u32) -> Result<bool, CallError> {
        if !whole.txn.writes.is_empty() {
            let outcome = self.try_commit_txn(&whole.txn, attempt).await?;
            let Some(outcome) = outcome.filter(|outcome| outcome.succeeded) else { return Ok(false) };
            self.executor.print(self.location, format!("wrote revision {} in one transaction", outcome.revision));
        }
        self.count_batch(whole, whole.txn.writes.len() as u64);
        Ok(true)
    }

    fn count_batch(&mut self, batch_plan: &BatchPlan, written: u64) {
        self.tally.applied += written;
        self.tally.unchanged += batch_plan.unchanged;
        self.tally.skipped += batch_plan.skipped;
        self.tally.without_lease += batch_plan.without_lease;
    }

    /// Sends a transaction. Returns `None` if the outcome is unknown and the keys must be checked again.
    pub(super) async fn try_commit_txn(
        &mut self,
        txn: &GuardedTxn,
        attempt: u32,
    ) -> Result<Option<TxnOutcome>, CallError> {
        let result = self.send_txn(txn).await?;
        self.check_outcome(result, attempt).await
    }

    /// Returns etcd's response, and records the transaction for the history of its keys.
    async fn send_txn(&mut self, txn: &GuardedTxn) -> Result<Result<TxnOutcome, EtcdError>, CallError> {
        let client = self.connect().await?;
        let (store, task) = (&self.executor.planner.key_files, &self.executor.task);
        let cluster = task.cluster.as_ref().ok_or("the operation has no cluster ID")?;
        let write = store.begin_key_write(cluster, &task.operation, txn).await?;

        let response = client.guarded_txn(txn, REQUEST_TIMEOUT).await;
        if !response.as_ref().is_err_and(EtcdError::may_have_been_applied) {
            let applied = response.as_ref().ok().filter(|outcome| outcome.succeeded);
            store.finish_key_write(write, applied.map(|outcome| outcome.revision)).await?;
        }
        Ok(response)
    }

    async fn check_outcome(
        &mut self,
        result: Result<TxnOutcome, EtcdError>,
        attempt: u32,
    ) -> Result<Option<TxnOutcome>, CallError> {
        match result {
            Ok(outcome) if !outcome.succeeded && attempt >= MAX_ATTEMPTS => {
                Err("too many conflicts with concurrent writes. Retry when the keys change less often".into())
            }
            Ok(outcome) => {
                if outcome.succeeded {
                    let first = self.tally.revisions.map_or(outcome.revision, |(first, _)| first);
                    self.tally.revisions = Some((first, outcome.revision));
                }
                Ok(Some(outcome))
            }
            Err(error) => self.back_off(&error, attempt).await.map(|()| None),
        }
    }

    /// Reads the next page, switching to another member if there is no response. With `only_unchanged`, falls back to
    /// the current revision if the requested revision was compacted.
    pub(super) async fn next_page(
        &mut self,
        reader: &mut RangeReader,
        only_unchanged: bool,
    ) -> Result<RangeReply, CallError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match reader.fetch_page(&self.connect().await?, REQUEST_TIMEOUT).await {
                Ok(page) => return Ok(page),
                Err(error) if only_unchanged && attempt < MAX_ATTEMPTS && error.is_compacted() => {
                    reader.switch_to_latest()
                }
                Err(error) => self.back_off(&error, attempt).await?,
            }
        }
    }

    pub(super) async fn read_existing(&mut self, batch: &[KeyRecord]) -> Result<BTreeMap<Vec<u8>, Pair>, CallError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match bulk::read_existing(&self.connect().await?, batch, REQUEST_TIMEOUT).await {
                Ok(existing) => return Ok(existing),
                Err(error) => self.back_off(&error, attempt).await?,
            }
        }
    }

    pub(super) async fn read_hazards(&mut self, guard: &RestoreGuard) -> Result<Hazards, CallError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match guard.hazards(&self.connect().await?, true, REQUEST_TIMEOUT).await {
                Ok(hazards) => return Ok(hazards),
                Err(error) => self.back_off(&error, attempt).await?,
            }
        }
    }

    pub(super) async fn back_off(&mut self, error: &EtcdError, attempt: u32) -> Result<(), CallError> {
        if attempt >= MAX_ATTEMPTS
            || !(error.is_transient() || error.may_have_been_applied() || error.is_lease_not_found())
        {
            return Err(explain_etcd_error(error).into());
        }
        // The member may be the only one that is partitioned, so reconnect to any responding member.
        if error.is_unresponsive() || matches!(error, EtcdError::NoLeader | EtcdError::NoMajority { .. }) {
            self.client = None;
        }
        self.executor.print(self.location, format!("{error}; retrying"));
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }

    /// Returns the cached client, or connects to a responding member.
    pub(super) async fn connect(&mut self) -> Result<MemberClient, CallError> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let client = self.executor.planner.any_voter_client(self.cluster, PROBE_TIMEOUT).await?;
        self.client = Some(client.clone());
        Ok(client)
    }
}

fn exceeds_limit(error: &EtcdError) -> bool {
    error.is_too_many_operations() || error.is_request_too_large()
}

fn explain_etcd_error(error: &EtcdError) -> String {
    if error.is_compacted() {
        return "the reviewed revision has been compacted. Roll back and create a new plan".into();
    }
    if error.is_out_of_space() {
        return "database space exceeded. Free some space and disarm the NOSPACE alarm, then retry".into();
    }
    if error.is_denied() {
        return "permission denied: the console's etcd user lacks access to some of these keys".into();
    }
    if error.is_request_too_large() {
        return "request is too large for etcd. Raise --max-request-bytes, then retry".into();
    }
    if error.is_too_many_operations() {
        return "too many operations in txn request. Raise --max-txn-ops and retry, or create a new plan".into();
    }
    error.to_string()
}
