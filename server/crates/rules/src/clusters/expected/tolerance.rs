//! The number of failures that a cluster should tolerate. Other tools pass through larger and smaller clusters, so a new
//! number counts only after it has lasted.

use super::{Observed, OwnOperation};
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::{OperationKind as Kind, Replaces};
use quorate_domain::{HostId, Timestamp};
use serde::{Deserialize, Serialize};

const LOSS_MILLIS: i64 = 5 * 60_000;
const GROWTH_MILLIS: i64 = 24 * 3_600_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpectedVoter {
    pub name: String,
    pub host: Option<HostId>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExpectedTolerance {
    /// The number of failures that the cluster should tolerate.
    pub expected: usize,
    /// The voters when the cluster last had that tolerance.
    pub voters: Vec<ExpectedVoter>,
    /// The tolerance that counts. It is at most `expected`.
    pub lasting: usize,
    /// The number of voters at the last comparison.
    size: usize,
    /// Since when the cluster has had the tolerance of `size`.
    since: Timestamp,
}

fn tolerance_of(size: usize) -> usize {
    size.saturating_sub(1) / 2
}

fn voters_of(view: &ClusterView) -> Vec<ExpectedVoter> {
    view.voters().map(|voter| ExpectedVoter { name: voter.name.clone(), host: voter.host.clone() }).collect()
}

pub(super) fn compare(known: Option<&ExpectedTolerance>, observed: &Observed<'_>) -> Option<ExpectedTolerance> {
    let Observed { view, operations, now, .. } = *observed;
    let may_change_members = |own: &OwnOperation| !own.changes_keys() && !own.kind.takes_hosts_down();
    if operations.iter().any(|own| own.state.is_unfinished() && may_change_members(own)) {
        return known.cloned();
    }

    let size = view.voters().count();
    let current = tolerance_of(size);
    let fresh = ExpectedTolerance { expected: current, voters: voters_of(view), lasting: current, size, since: now };
    let Some(known) = known else {
        // A voter that is being added, or that will never start, must not become the standard.
        return view.voters().all(|voter| voter.is_healthy() || !voter.client_urls.is_empty()).then_some(fresh);
    };

    let did = |is_kind: fn(Kind) -> bool| operations.iter().any(|own| own.has_taken_effect() && is_kind(own.kind));
    let has_shrunk = size < known.size && did(|kind| matches!(kind, Kind::RemoveMember | Kind::ShrinkCluster));
    let has_grown = current > known.expected && did(|kind| matches!(kind, Kind::AddMember | Kind::PromoteMember));

    let since = if current == tolerance_of(known.size) { known.since } else { now };
    let mut next = ExpectedTolerance { size, since, ..known.clone() };
    let has_lasted = next.due_at().is_some_and(|due| due <= now);
    if has_shrunk || has_grown || current == known.expected || (current > known.expected && has_lasted) {
        return Some(ExpectedTolerance { since, ..fresh });
    }

    // A recovery is not a step of another tool's work, so its result counts at once.
    if current > known.lasting || has_lasted || did(|kind| kind.replaces() == Replaces::Data) {
        next.lasting = current.min(known.expected);
    }
    Some(next)
}

impl ExpectedTolerance {
    pub(super) fn is_lost(&self) -> bool {
        self.lasting < self.expected
    }

    /// When the present tolerance begins to count, if it does not yet.
    pub fn due_at(&self) -> Option<Timestamp> {
        match tolerance_of(self.size) {
            current if current > self.expected => Some(self.since.plus_millis(GROWTH_MILLIS)),
            current if current < self.lasting => Some(self.since.plus_millis(LOSS_MILLIS)),
            _ => None,
        }
    }

    pub(super) fn accept(&mut self) {
        self.expected = self.lasting;
    }

    /// The number of voters that `view` needs for the expected tolerance.
    pub fn voters_needed(&self, view: &ClusterView) -> usize {
        (2 * self.expected + 1).saturating_sub(view.voters().count())
    }

    pub fn missing_voters(&self, view: &ClusterView) -> Vec<&ExpectedVoter> {
        self.voters.iter().filter(|known| view.voters().all(|voter| voter.name != known.name)).collect()
    }
}
