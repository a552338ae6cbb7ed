//! Reads the conditions of the gate for unattended work. `rules::unattended` decides which work waits for each.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_rules::unattended::{Hold, Work};

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns why `work` must wait, on a cluster or on the console itself.
    pub async fn unattended_hold(&self, work: Work, cluster: Option<&ClusterId>) -> Result<Option<Hold>, CoreError> {
        for hold in work.holds() {
            if self.hold_applies(*hold, cluster).await? {
                return Ok(Some(*hold));
            }
        }
        Ok(None)
    }

    async fn hold_applies(&self, hold: Hold, cluster: Option<&ClusterId>) -> Result<bool, CoreError> {
        Ok(match (hold, cluster) {
            (Hold::Clock, _) => self.clusters.check_clock().await?.doubt.is_some(),
            (Hold::OutdatedRecords, None) => !self.clusters_behind().await?.is_empty(),
            (_, None) => false,
            (Hold::OutdatedRecords, Some(cluster)) => self.is_behind(cluster).await?,
            (_, Some(cluster)) => self.clusters.at_work(cluster, |at_work| hold.follows_from(at_work)).await?,
        })
    }
}
