//! Checks data consistency by comparing the members' KV hashes, and keeps each cluster's last result.

use crate::error::CoreError;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::consistency::{ConsistencyReport, ConsistencyVerdict};
use quorate_operations::plan::effect::ClusterTarget;
use quorate_rules::clusters::hash_cost::{HashCost, hashed_bytes};
use quorate_rules::monitoring::findings::Comparison;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Default)]
pub(super) struct Comparisons {
    results: Mutex<HashMap<ClusterId, Arc<Comparison>>>,
    costs: Mutex<HashMap<ClusterId, HashCost>>,
}

#[quorate_macros::boxed_futures]
impl Operations {
    /// Compares the hashes of the cluster's voting members. It changes nothing, but every member reads its whole
    /// database.
    pub async fn consistency_check(&self, permit: &Permit<act::RunGuarded>) -> Result<ConsistencyReport, CoreError> {
        // The result must reach the findings even if a proxy ends the request first.
        let (service, id) = (self.clone(), permit.cluster()?.clone());
        let task = tokio::spawn(async move { service.compare_members(&id).await });
        task.await.map_err(|error| CoreError::internal_with_source("comparing the members' data", error))?
    }

    pub(crate) async fn compare_members(&self, id: &ClusterId) -> Result<ConsistencyReport, CoreError> {
        let record = self.store.cluster(id).await?.ok_or_else(|| CoreError::not_found("cluster", id))?;
        let report = self.engine()?.planner().compare_hashes(&ClusterTarget::from(&record)).await;
        let result = match &report {
            Ok(report) if report.verdict == ConsistencyVerdict::Incomplete => Err(report.summary()),
            other => other.clone().map_err(String::from),
        };

        if let (Ok(report), Ok(view)) = (&report, self.clusters.latest_view(id)) {
            let mut costs = self.comparisons.costs.lock().unwrap_or_else(PoisonError::into_inner);
            costs.entry(id.clone()).or_default().record(report, hashed_bytes(&view));
        }
        self.record_comparison(id, result);
        report.map_err(|reason| CoreError::conflict(format!("Cannot compare the members of {}. {reason}", record.name)))
    }

    /// How long a comparison would stall the clients of the slowest member.
    pub(crate) fn hash_stall_millis(&self, view: &ClusterView) -> u64 {
        let costs = self.comparisons.costs.lock().unwrap_or_else(PoisonError::into_inner);
        costs.get(&view.id).copied().unwrap_or_default().stall_millis(hashed_bytes(view))
    }

    pub(crate) fn record_comparison(&self, id: &ClusterId, result: Comparison) {
        // An undecided comparison does not refute a known difference.
        let last = self.clusters.latest_view(id).ok().and_then(|view| self.last_comparison(&view));
        if result.is_ok() || !matches!(last.as_deref(), Some(Ok(last)) if last.has_difference()) {
            self.comparisons
                .results
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(id.clone(), Arc::new(result));
        }
    }

    /// The last comparison, unless a compared member has left since.
    pub(crate) fn last_comparison(&self, view: &ClusterView) -> Option<Arc<Comparison>> {
        let last = self.comparisons.results.lock().unwrap_or_else(PoisonError::into_inner).get(&view.id)?.clone();
        let is_current = last
            .iter()
            .flat_map(|report| &report.members)
            .all(|row| view.members.iter().any(|member| member.id == row.id));
        is_current.then_some(last)
    }
}
