//! Records each cluster's revision once a minute, for calculating a revision bump. Clusters without quorum are skipped,
//! because an isolated member reports an old revision.

use crate::backups::Backups;
use crate::error::CoreError;
use crate::jobs::Jobs;
use quorate_domain::clusters::{ClusterView, Reachability};
use quorate_domain::json_u64::JsonU64;
use std::time::Duration;

const REVISION_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the highest revision that a reachable member reports, or `None` without a quorum.
fn current_revision(view: &ClusterView) -> Option<JsonU64> {
    if !view.tolerance.has_quorum() {
        return None;
    }
    let reachable = view.members.iter().filter(|member| member.reachability == Reachability::Answering);
    reachable.filter_map(|member| Some(member.status.as_ref()?.revision)).max().filter(|revision| revision.0 > 0)
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn start_revision_sample_job(&self, jobs: &Jobs) {
        jobs.every_with_initial_delay(
            "revision_mark",
            REVISION_SAMPLE_INTERVAL,
            REVISION_SAMPLE_INTERVAL,
            self,
            |service| async move { service.record_revision_samples().await },
        );
    }

    /// Records the current revision of every cluster that has a quorum. A job calls this every minute.
    pub async fn record_revision_samples(&self) -> Result<(), CoreError> {
        let now = self.clock.now();
        let revisions: Vec<_> = self.live()?.views();
        let revisions: Vec<_> =
            revisions.iter().filter_map(|view| Some((view.id.clone(), current_revision(view)?))).collect();
        if revisions.is_empty() {
            return Ok(());
        }
        let mut tx = self.store.begin().await?;
        for (cluster, revision) in revisions {
            super::ignore_not_found(tx.insert_revision_sample(&cluster, now, revision).await)?;
        }
        tx.commit().await?;
        Ok(())
    }
}
