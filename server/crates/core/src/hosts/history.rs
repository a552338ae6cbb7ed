//! What happened to a host. Invariant: events are written in the transaction of the change that they tell of, from what the row says
//! before and after it; whoever does not see a cluster reads nothing of it here. What is worth telling is `domain::host_history`'s to say.

use super::way_in_words;
use crate::{
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem, Timestamp,
    host::HostSummary,
    host_history::{HistoryMark, HostEvent, changes},
};
use quorate_store::{NewHostEvent, Tx};

/// The most events one request gets.
const EVENTS_MAX: u32 = 200;

impl Hosts {
    /// What happened to a host, and the operations that worked on it: those before `before` (a [`HostEvent::mark`]; the newest without
    /// it), newest first.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `before`.
    pub async fn host_events(
        &self,
        permit: &Permit<act::ViewHosts>,
        id: &HostId,
        before: Option<&str>,
        limit: u32,
    ) -> Result<Vec<HostEvent>, CoreError> {
        self.host_summary(id).await?;
        let before = before.map_or(Ok(HistoryMark::END), str::parse).map_err(|why| Problem::field("before", why))?;
        let seen = permit.actor().rights.seen();
        Ok(self.store.host_history(id, before, limit.clamp(1, EVENTS_MAX), &seen).await?)
    }
}

/// The row of a host as a change finds it.
pub(super) async fn row(tx: &mut Tx, id: &HostId) -> Result<HostSummary, CoreError> {
    tx.host(id).await?.ok_or_else(|| CoreError::not_found("host", id))
}

/// Tells what a change made of the row that was `before`: called right before the commit. `actor` is empty for what the console noticed.
pub(crate) async fn tell(tx: &mut Tx, before: &HostSummary, actor: &str, at: Timestamp) -> Result<(), CoreError> {
    let after = row(tx, &before.id).await?;
    let way = |host: &HostSummary| (host.target(), host.jump.clone());
    let hosts = if way(before) == way(&after) { Vec::new() } else { tx.hosts().await? };
    let ways = [way_in_words(&hosts, before), way_in_words(&hosts, &after)];
    for (kind, text) in changes(before, &after, [&ways[0], &ways[1]]) {
        tx.insert_host_event(&before.id, NewHostEvent { at, kind, actor, text: &text }).await?;
    }
    Ok(())
}
