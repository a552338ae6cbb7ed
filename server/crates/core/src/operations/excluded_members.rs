//! Stores the revisions that excluded members report during a quorum recovery. They can fail again before its guard
//! runs, and the console can restart.

use crate::operations::Operations;
use quorate_domain::ClusterId;
use quorate_domain::clusters::MemberView;
use quorate_operations::Plan;
use quorate_store::{ExcludedRevision, StoreError};

#[quorate_macros::boxed_futures]
impl Operations {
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
