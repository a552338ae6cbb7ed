//! What a cluster should be. etcd knows only what the cluster is now, so it cannot say what is missing.
//!
//! The record follows lasting growth and the console's own operations by itself. It follows a loss only when a person
//! accepts that.

mod data;
#[cfg(test)]
mod tests;
mod tolerance;

pub use data::{Census, DataLoss, DataLossKind, DataReading, ExpectedData, KeyCount, RaftLog, Witness};
pub use tolerance::{ExpectedTolerance, ExpectedVoter};

use super::baseline::VolumeChange;
use super::{CORRUPT, ClusterView};
use crate::Timestamp;
use crate::backups::protection::is_comparable;
use crate::monitoring::findings::{FindingCode, Severity};
use crate::operations::{OperationKind as Kind, OperationState, Replaces};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The stored record of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expected {
    /// The operations up to this sequence number have ended, and the record reflects them.
    pub operations_seen: i64,
    pub tolerance: Option<ExpectedTolerance>,
    pub data: Option<ExpectedData>,
    pub data_loss: Option<DataLoss>,
    /// Another loss while `data_loss` was open. It is reported once the first is repaired.
    pub later_loss: Option<DataLoss>,
    /// The key prefix of each Patroni cluster that had a leader, and since when it has none.
    pub patroni: BTreeMap<String, Option<Timestamp>>,
}

/// An operation of the console on the cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct OwnOperation {
    pub seq: i64,
    pub kind: Kind,
    pub state: OperationState,
    /// Its source is a snapshot that does not have a loss itself.
    pub restores_intact_snapshot: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatroniState {
    HasLeader,
    NoLeader,
    Paused,
    Removed,
}

/// What the cluster is now.
#[derive(Clone, Copy)]
pub struct Observed<'a> {
    pub view: &'a ClusterView,
    /// The operations after [`Expected::operations_seen`], oldest first.
    pub operations: &'a [OwnOperation],
    /// `None` if the keys were not read.
    pub data: Option<&'a DataReading>,
    /// The keys that users have deleted one by one through the console since the last comparison.
    pub own_deletions: u64,
    /// A time just before the keys were read.
    pub now: Timestamp,
}

/// What a cluster lacks, and the backups that could bring its data back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Losses {
    pub data: Option<DataLoss>,
    pub tolerance: Option<ExpectedTolerance>,
    /// By member name. An inspection notices these; see [`super::baseline::Baseline::followed_by`].
    pub volumes: Vec<(String, VolumeChange)>,
    /// The key prefix of each Patroni cluster without a leader, and since when.
    pub patroni: Vec<(String, Timestamp)>,
    pub backups: crate::backups::before_loss::BackupsBeforeLoss,
}

/// The worst loss of a cluster that is neither repaired nor accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LossSummary {
    /// The severity of the loss's finding.
    pub severity: Severity,
    /// The title of the loss's finding.
    pub title: String,
}

/// A request to accept a loss as intended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AcceptLoss {
    /// The finding: `data_lost`, `keys_deleted`, `tolerance_lost`, `volume_lost` or `patroni_leader_lost`.
    pub code: FindingCode,
    /// The finding's subject; null for all findings with the code.
    #[serde(default)]
    pub subject: Option<String>,
}

impl OwnOperation {
    fn has_taken_effect(&self) -> bool {
        matches!(self.state, OperationState::Done | OperationState::FinishedManually)
    }

    /// A repair of corruption chooses one member's data for all.
    fn replaces_data(&self) -> bool {
        self.kind.replaces() == Replaces::Data || self.kind == Kind::RepairCorruption
    }

    fn changes_keys(&self) -> bool {
        self.kind.replaces() == Replaces::Keys
    }
}

/// Whether the members' keys can be taken for the cluster's data.
pub fn has_comparable_data(view: &ClusterView, operations: &[OwnOperation]) -> bool {
    is_comparable(view)
        && !view.members.iter().any(|member| member.verdict.data_differs || member.has_alarm(CORRUPT))
        && !operations.iter().any(|operation| operation.replaces_data() && operation.state.is_unfinished())
}

impl Expected {
    /// Compares the cluster with this record, and returns the next record, which holds the losses.
    #[must_use]
    pub fn compare(&self, observed: &Observed<'_>) -> Self {
        let mut next = self.clone();
        if !is_comparable(observed.view) {
            return next;
        }

        let ended = observed.operations.iter().take_while(|operation| !operation.state.is_unfinished());
        next.operations_seen = ended.last().map_or(self.operations_seen, |operation| operation.seq);
        next.tolerance = tolerance::compare(self.tolerance.as_ref(), observed);

        next.follow_own_changes(observed);
        if let Some(reading) = observed.data.filter(|_| has_comparable_data(observed.view, observed.operations)) {
            next.compare_data(reading, observed);
            next.compare_patroni(reading, observed.now);
        }
        next
    }

    fn follow_own_changes(&mut self, observed: &Observed<'_>) {
        for operation in observed.operations.iter().filter(|own| own.replaces_data() && own.has_taken_effect()) {
            self.data = None;
            if operation.restores_intact_snapshot {
                (self.data_loss, self.later_loss) = (None, None);
            }
        }

        if let Some(data) = &mut self.data {
            let is_ours = observed.operations.iter().any(OwnOperation::changes_keys);
            data.excuse_deletions(if is_ours { u64::MAX } else { observed.own_deletions });
        }
    }

    fn compare_data(&mut self, reading: &DataReading, observed: &Observed<'_>) {
        let has_written_keys = observed.operations.iter().any(OwnOperation::changes_keys);
        let (data, mut loss) = data::compare(self.data.as_ref(), reading, observed.now);
        let counts = self.data.as_ref().zip(data.as_ref()).map(|(before, after)| (before.count, after.count));
        self.data = data;

        self.later_loss.take_if(|later| later.is_repaired(reading, has_written_keys));
        if self.data_loss.take_if(|first| first.is_repaired(reading, has_written_keys)).is_some() {
            // A restore by hand changes the history again, which is the repair and not another loss.
            let later = self.later_loss.take();
            loss = if loss.is_some() { None } else { later };
        }

        let Some(first) = &mut self.data_loss else { return self.data_loss = loss };
        counts.inspect(|(before, after)| first.follow(*before, *after));
        if let Some(loss) = loss {
            // The backups from before the first loss come first, but the log can no longer undo it in a new history.
            first.kind = first.kind.max(loss.kind);
            self.later_loss.get_or_insert(loss);
        }
    }

    fn compare_patroni(&mut self, reading: &DataReading, now: Timestamp) {
        for (prefix, state) in &reading.patroni {
            match (state, self.patroni.get_mut(prefix)) {
                (PatroniState::HasLeader, _) => _ = self.patroni.insert(prefix.clone(), None),
                (PatroniState::NoLeader, Some(since)) => _ = since.get_or_insert(now),
                (PatroniState::Paused, Some(since)) => *since = None,
                (PatroniState::Removed, _) | (_, None) => _ = self.patroni.remove(prefix),
            }
        }
    }

    /// The keys that the next reading must look up.
    pub fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        let lost = self.data_loss.iter().chain(&self.later_loss).flat_map(|loss| &loss.witnesses);
        self.data.iter().flat_map(|data| &data.witnesses).chain(lost)
    }

    /// A backup that was started up to this time is known to have no loss.
    pub fn intact_until(&self) -> Option<Timestamp> {
        self.data_loss.as_ref().map(|loss| loss.before.at).or(self.data.as_ref().map(|data| data.count.at))
    }

    /// The losses without key names, and without the parts that other records hold.
    pub fn losses(&self) -> Losses {
        Losses {
            data: self.data_loss.as_ref().map(|loss| DataLoss { witnesses: Vec::new(), ..*loss }),
            tolerance: self.tolerance.as_ref().filter(|tolerance| tolerance.is_lost()).cloned(),
            patroni: self.patroni.iter().filter_map(|(prefix, since)| Some((prefix.clone(), (*since)?))).collect(),
            ..Losses::default()
        }
    }

    /// Makes the cluster's present state the expected one, for the finding `code` with `subject`.
    pub fn accept(&mut self, code: FindingCode, subject: &str) {
        match (code, &mut self.tolerance) {
            (FindingCode::DataLost | FindingCode::KeysDeleted, _) => (self.data_loss, self.later_loss) = (None, None),
            (FindingCode::ToleranceLost, Some(tolerance)) => tolerance.accept(),
            (FindingCode::PatroniLeaderLost, _) => _ = self.patroni.remove(subject),
            _ => {}
        }
    }
}
