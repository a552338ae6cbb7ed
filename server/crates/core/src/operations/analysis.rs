//! The analysis of a database that the quota findings, the automatic reclaim and the plan of `reclaim_space` share.

use super::Operations;
use crate::error::CoreError;
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::monitoring::analysis::{DatabaseState, MAX_AGE};
use quorate_space::Analysis;
use std::sync::Arc;
use std::time::Duration;

#[quorate_macros::boxed_futures]
impl Operations {
    /// The newest analysis and its time, if it still describes the database. Otherwise makes a new one.
    pub(crate) async fn current_analysis(&self, id: &ClusterId) -> Result<(Timestamp, Arc<Analysis>), CoreError> {
        let newest = self.newest_analysis(id).await;
        let view = self.clusters.latest_view(id)?;
        match (newest, DatabaseState::of(&view)) {
            (Some((at, analysis)), Some(state)) if state.is_described_by(&analysis.database, self.age_of(at)) => {
                Ok((at, analysis))
            }
            _ => Ok((self.clock.now(), self.backups.analyze_cluster(id).await?)),
        }
    }

    /// `None` if it is too old or cannot be read.
    pub(super) async fn newest_analysis(&self, id: &ClusterId) -> Option<(Timestamp, Arc<Analysis>)> {
        let (at, analysis, _) = self.backups.recent_analyses(id).await.ok()??;
        (self.age_of(at) < MAX_AGE).then_some((at, analysis))
    }

    fn age_of(&self, at: Timestamp) -> Duration {
        Duration::from_millis(self.clock.now().since(at))
    }
}
