//! The changes that the console makes itself, which are no losses.

use super::data::SampledKey;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::operations::{OperationKind as Kind, OperationParams as Params, OperationState, Replaces};
use quorate_domain::{SnapshotId, Timestamp};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// An operation of the console on the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct OwnOperation {
    pub seq: i64,
    pub kind: Kind,
    pub state: OperationState,
    pub restores: Option<RestoredSnapshot>,
    pub deletes: Option<OwnDeletion>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RestoredSnapshot {
    pub at: Timestamp,
    pub after_loss: bool,
}

impl RestoredSnapshot {
    /// The snapshot that replaces the data of an existing cluster.
    pub fn id_in(params: &Params) -> Option<&SnapshotId> {
        let kind = params.kind();
        params.references().snapshot.filter(|_| kind.replaces() == Replaces::Data && kind != Kind::RestoreNew)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnDeletion {
    Key(Key),
    /// The keys under the prefix that were created at these revisions.
    Prefix(Key, RangeInclusive<u64>),
}

impl OwnDeletion {
    /// The keys that an operation in `state` can have deleted.
    pub fn of(params: &Params, state: OperationState) -> Option<Self> {
        let is_rollback = matches!(state, OperationState::Undoing | OperationState::RolledBack);
        let after = |revision: Option<JsonU64>| revision.map_or(0, |revision| revision.0.saturating_add(1))..=u64::MAX;

        let (prefix, created) = match params {
            Params::DeleteKeys(delete) => (delete.prefix.clone(), 0..=delete.revision.map_or(u64::MAX, |to| to.0)),
            Params::ImportKeys(import) if is_rollback => {
                (import.prefix.clone().unwrap_or_default(), after(import.revision))
            }
            Params::CopyKeys(copy) if is_rollback => {
                (copy.destination_prefix().clone(), after(copy.destination_revision))
            }
            Params::UndoChanges(undo) if is_rollback => (undo.prefix.clone(), after(undo.to_revision)),
            Params::UndoChanges(undo) if !undo.only_deleted => {
                (undo.prefix.clone(), undo.from_revision?.0..=undo.to_revision?.0)
            }
            _ => return None,
        };
        Some(Self::Prefix(prefix, created))
    }

    pub(super) fn covers(&self, sampled_key: &SampledKey) -> bool {
        match self {
            Self::Key(key) => *key == sampled_key.key,
            Self::Prefix(prefix, created) => {
                prefix.is_prefix_of(sampled_key.key.as_bytes()) && created.contains(&sampled_key.create_revision)
            }
        }
    }
}

impl OwnOperation {
    pub(super) fn has_taken_effect(&self) -> bool {
        matches!(self.state, OperationState::Done | OperationState::FinishedManually)
    }

    /// A repair of corruption chooses one member's data for all.
    pub(super) fn replaces_data(&self) -> bool {
        self.kind.replaces() == Replaces::Data || self.kind == Kind::RepairCorruption
    }

    pub(super) fn changes_keys(&self) -> bool {
        self.kind.replaces() == Replaces::Keys
    }
}
