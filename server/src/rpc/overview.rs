//! The key figures and the timeline of a cluster's overview.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::overview::{Calls, TimelineEntry, newest_entries};
use quorate_core::act;
use quorate_domain::monitoring::figures::OverviewFigures;
use quorate_domain::{ClusterId, Problem, Scope};

#[async_trait]
impl Calls for RequestContext {
    async fn cluster_figures(&self, id: ClusterId) -> Result<OverviewFigures, Problem> {
        let permit = self.authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
        let expiry = self.console.monitoring.next_certificate_expiry(&permit)?;
        let range = quorate_domain::monitoring::history::MetricRange::Hour;
        // An unreadable history file must not hide the expiry. The Metrics tab reports the error.
        let series =
            self.console.history.metrics(&permit, range).await.map(|history| history.series).unwrap_or_default();
        Ok(OverviewFigures::new(self.console.now(), &series, expiry))
    }

    async fn cluster_activity(&self, id: ClusterId, limit: u32) -> Result<Vec<TimelineEntry>, Problem> {
        let permit = self.authorize_in::<act::ViewOperations>(Scope::Cluster(id.clone())).await?;
        let operations = self.console.operations.operations(&permit, Some(id.clone()), false, None, limit).await?;
        let permit = self.authorize_in::<act::ViewSnapshots>(Scope::Cluster(id.clone())).await?;
        let filter = quorate_core::SnapshotFilter { cluster: Some(id), ..Default::default() };
        let snapshots = self.console.backups.snapshots(&permit, &filter, limit).await?;
        let entries = operations
            .iter()
            .map(TimelineEntry::operation)
            .chain(snapshots.iter().map(TimelineEntry::snapshot))
            .collect();
        Ok(newest_entries(entries, limit))
    }
}
