//! Selects and loads stored analyses. Nothing here is redacted; `keys::space` applies a reader's rights.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::backups::space_results::{SpaceResult, current, default_baseline};
use quorate_space::Analysis;
use std::sync::Arc;

/// The newest result of a cluster, and the older one that it is compared with, each with the time of its data.
pub(crate) type RecentAnalyses = (Timestamp, Arc<Analysis>, Option<(Timestamp, Arc<Analysis>)>);

#[quorate_macros::boxed_futures]
impl Backups {
    /// The results that the cluster's page compares by default.
    pub(crate) async fn recent_analyses(&self, id: &ClusterId) -> Result<Option<RecentAnalyses>, CoreError> {
        let results = self.store.space_results(Some(id), None).await?;
        let Some(newest) = self.current_space_result(id, &results) else { return Ok(None) };
        let Some((at, analysis)) = self.dated_analysis(Some(newest)).await? else { return Ok(None) };
        Ok(Some((at, analysis, self.dated_analysis(default_baseline(&results, newest)).await?)))
    }

    pub(crate) fn current_space_result<'a>(
        &self,
        id: &ClusterId,
        results: &'a [SpaceResult],
    ) -> Option<&'a SpaceResult> {
        let view = self.clusters.latest_view(id).ok();
        current(results, view.as_ref().and_then(|view| view.cluster_id_hex.as_deref()))
    }

    async fn dated_analysis(
        &self,
        result: Option<&SpaceResult>,
    ) -> Result<Option<(Timestamp, Arc<Analysis>)>, CoreError> {
        let Some(result) = result else { return Ok(None) };
        Ok(self.store.analysis(&result.subject).await?.map(|analysis| (result.at, Arc::new(analysis))))
    }
}
