//! Checks data consistency by comparing the members' KV hashes.

use crate::error::CoreError;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use quorate_domain::clusters::space::ConsistencyReport;
use quorate_operations::effect::ClusterTarget;

#[quorate_macros::boxed_futures]
impl Operations {
    /// Compares the hashes of the cluster's voting members. It changes nothing, but every member reads its whole
    /// database.
    pub async fn consistency_check(&self, permit: &Permit<act::RunGuarded>) -> Result<ConsistencyReport, CoreError> {
        let id = permit.cluster()?;
        let record = self.store.cluster(id).await?.ok_or_else(|| CoreError::not_found("cluster", id))?;
        let report = self.engine()?.planner().compare_hashes(&ClusterTarget::from(&record)).await;
        report.map_err(|reason| CoreError::conflict(format!("Cannot compare the members of {}. {reason}", record.name)))
    }
}
