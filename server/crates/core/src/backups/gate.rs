//! Reads the conditions of the gate for unattended work. `rules::unattended` decides which work waits for each.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_rules::unattended::{Delay, Work};

#[quorate_macros::boxed_futures]
impl Backups {
    /// Returns why `work` must wait, on a cluster or on the console itself.
    pub async fn unattended_delay(&self, work: Work, cluster: Option<&ClusterId>) -> Result<Option<Delay>, CoreError> {
        for delay in work.delays() {
            if self.delay_applies(*delay, cluster).await? {
                return Ok(Some(*delay));
            }
        }
        Ok(None)
    }

    async fn delay_applies(&self, delay: Delay, cluster: Option<&ClusterId>) -> Result<bool, CoreError> {
        Ok(match (delay, cluster) {
            (Delay::Clock, _) => self.clusters.check_clock().await?.doubt.is_some(),
            (Delay::OutdatedRecords, None) => !self.clusters_behind().await?.is_empty(),
            (_, None) => false,
            (Delay::OutdatedRecords, Some(cluster)) => self.is_behind(cluster).await?,
            (_, Some(cluster)) => self.clusters.at_work(cluster, |at_work| delay.follows_from(at_work)).await?,
        })
    }
}
