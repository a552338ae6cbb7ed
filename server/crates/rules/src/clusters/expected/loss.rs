//! A loss of data, from when it is noticed until it is repaired or accepted.

use super::data::{DataReading, KeyTotal, SampledKey};
use super::folder::DELETION_WINDOW_MILLIS;
use super::kubernetes::EssentialResource;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::keys::{Key, folders_of};
use serde::{Deserialize, Serialize};

const MAX_SAMPLED_KEYS: usize = 32;

/// Worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DataLossKind {
    /// Clients have deleted most keys of a folder.
    Deleted,
    /// The cluster's history has started over, or has gone back.
    Replaced,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataLoss {
    /// Counts the cluster's losses. It is 0 for a loss whose alert has no subject.
    #[serde(default)]
    pub number: u64,
    pub kind: DataLossKind,
    /// Empty for the whole keyspace.
    #[serde(default)]
    pub folder: Key,
    /// The resource in `folder`, if Kubernetes has deleted nearly all of its objects.
    #[serde(default)]
    pub resource: Option<EssentialResource>,
    /// The last state that is known to have had the data.
    pub before: KeyTotal,
    /// The state in which the loss was noticed.
    pub after: KeyTotal,
    /// The sampled keys that were lost. Their return shows a repair.
    #[serde(rename = "witnesses")]
    pub sampled_keys: Vec<SampledKey>,
}

impl DataLoss {
    pub(super) fn new(
        kind: DataLossKind,
        folder: Key,
        before: KeyTotal,
        after: KeyTotal,
        sampled_keys: Vec<SampledKey>,
    ) -> Self {
        Self { number: 0, kind, folder, resource: None, before, after, sampled_keys: thin_out(sampled_keys) }
    }

    /// The subject of the loss's finding. The folder cannot be that, because subjects are not secret.
    pub fn subject(&self) -> String {
        if self.number == 0 { String::new() } else { self.number.to_string() }
    }

    /// Extends the loss while a script continues to delete keys, so that an undo covers all of the deletions.
    /// Returns whether the deletion of `gone` belongs to the loss.
    pub(super) fn extend(&mut self, gone: &SampledKey, reading: &DataReading, now: Timestamp) -> bool {
        let is_continuing = self.kind == DataLossKind::Deleted
            && self.folder.is_prefix_of(gone.key.as_bytes())
            && gone.create_revision <= self.before.revision
            && now.since(self.after.at) <= DELETION_WINDOW_MILLIS;
        if is_continuing {
            (self.after.revision, self.after.at) = (reading.last_revision, now);
        }
        is_continuing
    }

    /// One loss that covers this one and the earlier `other`.
    pub(super) fn including(self, other: Self) -> Self {
        let common = folders_of(self.folder.as_bytes()).filter(|folder| other.folder.0.starts_with(folder)).last();
        let folder = Key(common.unwrap_or_default().to_vec());
        let before = KeyTotal { keys: other.before.keys + self.before.keys, ..other.before };
        let after = KeyTotal { keys: other.after.keys + self.after.keys, ..self.after };
        Self::new(self.kind.max(other.kind), folder, before, after, [other.sampled_keys, self.sampled_keys].concat())
    }

    /// Whether most lost keys are back. In an emptied cluster, clients create keys with the old names and new content,
    /// so a name is not enough unless the console has written the keys.
    pub(super) fn is_repaired(&self, reading: &DataReading, has_written_keys: bool) -> bool {
        let is_name_enough = self.kind == DataLossKind::Deleted || has_written_keys;
        let is_back = |sampled_key: &&SampledKey| {
            reading.has(sampled_key) || (is_name_enough && reading.find(sampled_key).is_some())
        };

        !self.sampled_keys.is_empty()
            && self.sampled_keys.iter().filter(is_back).count() * 5 >= self.sampled_keys.len() * 4
    }
}

fn thin_out(mut sampled_keys: Vec<SampledKey>) -> Vec<SampledKey> {
    sampled_keys.sort_by(|a, b| a.key.cmp(&b.key));
    sampled_keys.dedup_by(|a, b| a.key == b.key);
    let step = sampled_keys.len().div_ceil(MAX_SAMPLED_KEYS).max(1);
    sampled_keys.into_iter().step_by(step).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BackupsBeforeLoss {
    pub snapshot: Option<Snapshot>,
    /// What could delete the snapshot, or fail because it is kept.
    pub threat: Option<String>,
    /// The last good revision of the continuous backup, if it is ahead of every snapshot.
    pub recorded_revision: Option<u64>,
    /// Whether the continuous backup has the keys before the deletions, and the deletions.
    pub can_undo: bool,
}

/// A directory is not on the file system that held the member's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeChange {
    pub directory: String,
    /// The recorded mount point.
    pub mount_point: String,
    pub expected: String,
    pub found: String,
    /// Whether nothing is mounted in the place of the recorded file system.
    pub is_missing: bool,
}
