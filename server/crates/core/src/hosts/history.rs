//! Host history. Events are derived by `rules::hosts::history` from the host's record before and after a change, and are
//! written in the same transaction. Events about hidden clusters are not returned.

use super::describe_route;
use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::host_history::{HistoryCursor, HostEvent};
use quorate_domain::{HostId, Problem, Timestamp};
use quorate_rules::hosts::history::change_events;
use quorate_store::{NewHostEvent, Tx};

const MAX_EVENTS: u32 = 200;

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Lists a host's events and operations, newest first. `before` is a cursor from [`HostEvent::mark`].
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

/// Loads a host within a transaction.
pub(super) async fn load_host(tx: &mut Tx, id: &HostId) -> Result<HostSummary, CoreError> {
    tx.host(id).await?.ok_or_else(|| CoreError::not_found("host", id))
}

/// Records the differences between `before` and the host's current record as events. Call it just before the commit.
/// `actor` is empty for changes that the console detected.
pub(crate) async fn record_host_changes(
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
