//! Reads the clients' connections after a change of members, and while a client has stale endpoints.

use super::Monitoring;
use super::diagnosis::is_at_rest;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_rules::monitoring::endpoints::{EndpointUse, voters_of};
use std::collections::HashMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::timeout;

const READ_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) type EndpointUses = HashMap<ClusterId, EndpointUse>;

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn endpoint_uses(&self) -> MutexGuard<'_, EndpointUses> {
        self.endpoint_uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn stale_endpoint_findings(&self, id: &ClusterId) -> Vec<Finding> {
        self.endpoint_uses().get(id).map(|known| known.findings().to_vec()).unwrap_or_default()
    }

    /// The findings stay as they are unless the connections of every member can be read.
    pub(super) async fn follow_endpoints(&self, id: &ClusterId) -> Result<(), CoreError> {
        let Ok(view) = self.clusters.latest_view(id) else { return Ok(()) };
        let resume = || {
            let firing = self.firing_alerts();
            let own = firing.iter().filter(|alert| alert.cluster.as_ref() == Some(id)).map(|alert| &alert.finding);
            EndpointUse::resume(own.filter(|finding| finding.code == FindingCode::StaleEndpoints).cloned().collect())
        };
        let (voters, now) = (voters_of(&view), self.now());
        let is_due =
            self.endpoint_uses().entry(id.clone()).or_insert_with(resume).follow(voters, is_at_rest(&view), now);
        if !is_due {
            return Ok(());
        }

        let planner = self.operations.engine()?.planner();
        let Ok(Some(connections)) = timeout(READ_TIMEOUT, planner.client_connections(id)).await else { return Ok(()) };
        let applications = self.clusters.known_applications(id);
        if let Some(known) = self.endpoint_uses().get_mut(id) {
            known.judge(&connections, &applications, now);
        }
        Ok(())
    }
}
