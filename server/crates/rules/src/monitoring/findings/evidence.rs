//! Checks stored evidence against the latest poll.
//!
//! A hash comparison or an analysis of the database can be an hour old, while a plan measures again. A rule may report what was
//! stored, but chooses its fix only from the part that still holds. A diagnosis needs no such check, because it is
//! discarded whenever a member's health changes.

use super::ClusterObservation;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::consistency::{ConsistencyReport, MemberHash};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::activity::SpaceUse;

pub(super) trait Evidence {
    /// The part of this evidence that holds for the cluster in `view`.
    fn as_of(&self, view: &ClusterView) -> Self;
}

/// A member that is down may have lost its data, and cannot be copied from.
impl Evidence for ConsistencyReport {
    fn as_of(&self, view: &ClusterView) -> Self {
        let current = |row: &MemberHash| match view.voters().any(|voter| voter.id == row.id && voter.is_healthy()) {
            true => row.clone(),
            false => MemberHash { hash: None, lacks_revision: false, missing_revisions: JsonU64(0), ..row.clone() },
        };
        let report = Self::compare(self.revision, self.members.iter().map(current).collect());
        Self { exact_revisions: self.exact_revisions, ..report }
    }
}

/// The largest database can be another than the analyzed one, and keys may have been deleted and compacted since.
impl Evidence for SpaceUse {
    fn as_of(&self, view: &ClusterView) -> Self {
        let (database_bytes, in_use) = view.database_sizes();
        // A database with an alarm has reached its quota, also if no member reports the quota.
        let quota = view.quota.map_or(database_bytes, |quota| quota.0);
        let has_refilled = self.has_refilled && quota == self.quota;
        Self { database_bytes, quota, has_refilled, reclaimed_bytes: self.reclaimed_bytes.min(in_use), ..self.clone() }
    }
}

impl ClusterObservation<'_> {
    /// Whether a new member could get wrong data. It cannot if only the members of a trusted majority are running.
    pub(super) fn may_copy_wrong_data(&self) -> bool {
        self.comparison.into_iter().flatten().any(|stored| {
            stored.has_difference() && (!stored.trusts_majority() || stored.as_of(self.view).has_difference())
        })
    }
}

#[cfg(test)]
mod tests;
