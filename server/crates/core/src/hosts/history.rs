//! What happened to a host. Invariant: events are written in the transaction of the change that they tell of, from what the row says
//! before and after it; whoever does not see a cluster reads nothing of it here. What is worth telling is `domain::host_history`'s to say.

use super::describe_route;
use crate::{
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem, Timestamp,
    host::HostSummary,
    host_history::{HistoryCursor, HostEvent, change_events},
};
use quorate_store::{NewHostEvent, Tx};

/// The most events one request gets.
const MAX_EVENTS: u32 = 200;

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
        let before =
            before.map_or(Ok(HistoryCursor::END), str::parse).map_err(|reason| Problem::field("before", reason))?;
        let visibility = permit.actor().rights.visible_clusters();
        Ok(self.store.host_history(id, before, limit.clamp(1, MAX_EVENTS), &visibility).await?)
    }
}

/// The row of a host as a change finds it.
pub(super) async fn load_host(tx: &mut Tx, id: &HostId) -> Result<HostSummary, CoreError> {
    tx.host(id).await?.ok_or_else(|| CoreError::not_found("host", id))
}

/// Tells what a change made of the row that was `before`: called right before the commit. `actor` is empty for what the console noticed.
pub(crate) async fn record_changes(
    tx: &mut Tx,
    before: &HostSummary,
    actor: &str,
    at: Timestamp,
) -> Result<(), CoreError> {
    let after = load_host(tx, &before.id).await?;
    let route = |host: &HostSummary| (host.target(), host.jump.clone());
    let hosts = if route(before) == route(&after) { Vec::new() } else { tx.hosts().await? };
    let routes = [describe_route(&hosts, before), describe_route(&hosts, &after)];
    for (kind, text) in change_events(before, &after, [&routes[0], &routes[1]]) {
        tx.insert_host_event(&before.id, NewHostEvent { at, kind, actor, text: &text }).await?;
    }
    Ok(())
}
