//! Asking and changing through one member at a time. Invariant: a request that changed nothing for sure may be tried again; one
//! whose answer was lost is planned anew from what is there then.

use super::{BulkRun, REQUEST_TIMEOUT, batch::BatchAction};
use quorate_etcd::{EtcdError, GuardedTxn, MemberClient, Pair, RangeReply, TxnOutcome};
use quorate_keys::{RangeReader, bulk, files::KeyRecord};
use std::{collections::BTreeMap, time::Duration};

/// How long a member has to prove that it is there.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a page or a batch is tried; an election takes a few of them.
const MAX_ATTEMPTS: u32 = 12;
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl BulkRun<'_> {
    /// Plans a batch and sends it, again from the beginning while others are faster or answers are lost.
    pub(super) async fn apply_batch(&mut self, batch: &[KeyRecord], action: &BatchAction<'_>) -> Result<(), String> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let client = self.connect().await?;
            let planned = match action.plan(&client, batch).await {
                Ok(planned) => planned,
                Err(error) => {
                    self.back_off(&error, attempt).await?;
                    continue;
                }
            };
            let write_count = planned.change.writes.len() as u64;
            let committed = write_count == 0
                || self.try_change(&planned.change, attempt).await?.is_some_and(|changed| changed.succeeded);
            if committed {
                self.tally.applied += write_count;
                self.tally.unchanged += planned.unchanged;
                self.tally.skipped += planned.skipped;
                return Ok(());
            }
        }
    }

    /// Sends a change; none when it has to be looked at again what became of it.
    pub(super) async fn try_change(&mut self, change: &GuardedTxn, attempt: u32) -> Result<Option<TxnOutcome>, String> {
        let client = self.connect().await?;
        match client.guarded_txn(change, REQUEST_TIMEOUT).await {
            Ok(changed) if !changed.succeeded && attempt >= MAX_ATTEMPTS => {
                Err("too many conflicts with concurrent writes. Retry when the keys change less often".into())
            }
            Ok(changed) => Ok(Some(changed)),
            Err(error) => self.back_off(&error, attempt).await.map(|()| None),
        }
    }

    /// The next page of a reading, of another member when one is silent. Where only what is `unchanged` counts, the newest revision does as
    /// well as one that is compacted away.
    pub(super) async fn next_page(
        &mut self,
        reader: &mut RangeReader,
        only_unchanged: bool,
    ) -> Result<RangeReply, String> {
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

    /// What there is under the keys of a batch.
    pub(super) async fn read_existing(&mut self, batch: &[KeyRecord]) -> Result<BTreeMap<Vec<u8>, Pair>, String> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            match bulk::read_existing(&self.connect().await?, batch, REQUEST_TIMEOUT).await {
                Ok(existing) => return Ok(existing),
                Err(error) => self.back_off(&error, attempt).await?,
            }
        }
    }

    /// Waits before the next try, unless trying again is of no use.
    async fn back_off(&mut self, error: &EtcdError, attempt: u32) -> Result<(), String> {
        if attempt >= MAX_ATTEMPTS || !(error.is_transient() || error.may_have_happened() || error.is_lease_not_found())
        {
            return Err(explain(error));
        }
        // Without a leader or a majority it may be this member alone that is cut off.
        if error.is_unresponsive() || matches!(error, EtcdError::NoLeader | EtcdError::NoMajority { .. }) {
            self.client = None;
        }
        self.executor.print(self.location, format!("{error}; retrying"));
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }

    /// A member that answers.
    async fn connect(&mut self) -> Result<MemberClient, String> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let client = self.executor.planner.any_member(self.cluster, PROBE_TIMEOUT).await?;
        self.client = Some(client.clone());
        Ok(client)
    }
}

/// What a person can do about a refusal.
fn explain(error: &EtcdError) -> String {
    if error.is_compacted() {
        return "the reviewed revision has been compacted. Roll back and create a new plan".into();
    }
    if error.is_out_of_space() {
        return "database space exceeded. Free some space and disarm the NOSPACE alarm, then retry".into();
    }
    if error.is_denied() {
        return "permission denied: the console's etcd user lacks access to some of these keys".into();
    }
    if error.is_too_large() {
        return "request is too large for etcd. Raise --max-request-bytes, then retry".into();
    }
    error.to_string()
}
