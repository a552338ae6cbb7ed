//! Stores the responses of excluded members and their hosts during a quorum recovery. They can fail again before its
//! guard runs, and the console can restart.

use crate::error::CoreError;
use crate::jobs::Jobs;
use crate::operations::Operations;
use futures::future::join_all;
use quorate_domain::ClusterId;
use quorate_domain::clusters::MemberView;
use quorate_domain::operations::{OperationKind, OperationSummary};
use quorate_operations::Plan;
use quorate_store::{ExcludedRevision, StoreError};
use std::time::Duration;

/// Much shorter than the time from a boot to the first write.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

#[quorate_macros::boxed_futures]
impl Operations {
    pub(crate) fn start_excluded_host_job(&self, jobs: &Jobs) {
        jobs.every("excluded_hosts", PROBE_INTERVAL, self, |service| async move { service.watch_recoveries().await });
    }

    async fn watch_recoveries(&self) -> Result<(), CoreError> {
        let operations = self.store.unfinished_operation_summaries().await?;
        let recoveries = operations.iter().filter(|operation| operation.kind == OperationKind::RescueCluster.name());
        let watches: Vec<_> = recoveries.map(|recovery| self.watch_recovery(recovery)).collect();
        join_all(watches).await.into_iter().collect()
    }

    async fn watch_recovery(&self, recovery: &OperationSummary) -> Result<(), CoreError> {
        let row = self.operation_row(&recovery.id).await?;
        let (Some(cluster), Ok(plan)) = (&row.cluster, serde_json::from_str::<Plan>(&row.plan_json)) else {
            return Ok(());
        };
        let names: Vec<String> = plan.watched_members().cloned().collect();
        Ok(self.engine()?.planner().watch_excluded_hosts(&row.id, cluster, &names).await?)
    }

    /// Stores what the last poll adds, and returns all observations of the cluster's recoveries.
    pub(crate) async fn record_excluded_revisions(
        &self,
        cluster: &ClusterId,
    ) -> Result<Vec<ExcludedRevision>, StoreError> {
        let mut known = self.store.excluded_revisions(cluster).await?;
        let Ok(view) = self.clusters.latest_view(cluster) else { return Ok(known) };
        let Some(id) = &view.operation else { return Ok(known) };
        let Some(row) = self.store.operation(id).await? else { return Ok(known) };
        let Ok(plan) = serde_json::from_str::<Plan>(&row.plan_json) else { return Ok(known) };

        let is_watched = |member: &&MemberView| plan.watched_members().any(|name| *name == member.name);
        for member in view.members.iter().filter(is_watched) {
            let Some((at, revision)) = member.last_revision().filter(|(at, _)| *at > row.started_at) else { continue };
            if known.iter().any(|seen| seen.operation == *id && seen.member == member.name && seen.revision >= revision)
            {
                continue;
            }

            let seen = ExcludedRevision { operation: id.clone(), member: member.name.clone(), revision, at };
            let mut tx = self.store.begin().await?;
            tx.record_excluded_revision(&seen).await?;
            tx.commit().await?;
            known.push(seen);
        }
        Ok(known)
    }
}
