//! Keeps an index up to date from a watch. Changes are applied in order, on a blocking thread. An idle watch gets a
//! progress request, and is abandoned if the member does not respond.

use super::list::task_failure;
use super::task::IndexFailure;
use super::{IndexSource, SharedIndex};
use crate::index::IndexChange;
use quorate_domain::Timestamp;
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::{KeyWatch, WatchBatch};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long a watch may be idle before a progress notification is requested.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which events are collected into one batch, so that each block is rewritten once for many changes.
const BATCH_WINDOW: Duration = Duration::from_millis(10);
const MAX_BATCH_CHANGES: usize = 4096;

pub(super) async fn follow(
    mut watch: KeyWatch,
    source: &dyn IndexSource,
    shared: &Arc<SharedIndex>,
) -> Result<Infallible, IndexFailure> {
    shared.mark_resumed()?;
    let mut idle_deadline = Instant::now() + IDLE_TIMEOUT;
    let mut progress_requested = false;
    loop {
        let response = tokio::select! {
            response = watch.next() => response?,
            () = sleep_until(idle_deadline) => {
                if progress_requested {
                    return Err(IndexFailure::Disconnected("no response from the member for one minute".to_owned()));
                }
                watch.request_progress().await?;
                progress_requested = true;
                idle_deadline = Instant::now() + IDLE_TIMEOUT;
                continue;
            }
        };
        let (batch, failure) = collect_batch(&mut watch, response).await;
        apply_batch(shared.clone(), batch, source.now()).await?;
        if let Some(failure) = failure {
            return Err(failure);
        }
        progress_requested = false;
        idle_deadline = Instant::now() + IDLE_TIMEOUT;
    }
}

struct ChangeBatch {
    revision: i64,
    changes: Vec<IndexChange>,
}

impl ChangeBatch {
    fn add(&mut self, response: &WatchBatch) {
        self.revision = self.revision.max(response.revision);
        self.changes.extend(response.events.iter().map(IndexChange::from));
    }
}

/// Batches `first` with the responses that follow immediately. Also returns the error if the watch failed.
async fn collect_batch(watch: &mut KeyWatch, first: WatchBatch) -> (ChangeBatch, Option<IndexFailure>) {
    let mut batch = ChangeBatch { revision: 0, changes: Vec::new() };
    batch.add(&first);
    let deadline = Instant::now() + BATCH_WINDOW;
    while !batch.changes.is_empty() && batch.changes.len() < MAX_BATCH_CHANGES {
        match timeout_at(deadline, watch.next()).await {
            Ok(Ok(response)) => batch.add(&response),
            Ok(Err(error)) => return (batch, Some(error.into())),
            Err(_) => break,
        }
    }
    (batch, None)
}

async fn apply_batch(shared: Arc<SharedIndex>, batch: ChangeBatch, at: Timestamp) -> Result<(), IndexFailure> {
    let revision = u64::try_from(batch.revision).unwrap_or_default();
    let applied = spawn_blocking(move || {
        let mut guard = shared.write();
        let Some(index) = guard.index.as_mut() else { return Ok(()) };
        index.apply_changes(batch.changes, at);
        let revision = revision.max(guard.state.revision.0);
        guard.mark_live(revision)?;
        drop(guard);
        shared.publish_revision(revision);
        Ok(())
    });
    applied.await.map_err(task_failure)?
}

impl SharedIndex {
    fn mark_resumed(&self) -> Result<(), IndexFailure> {
        let mut guard = self.write();
        let JsonU64(revision) = guard.state.revision;
        guard.mark_live(revision)
    }
}
