//! What a cluster should be. etcd knows only what the cluster is now, so it cannot say what is missing.
//!
//! The record follows lasting growth and the console's own operations by itself. It follows a loss only when a person
//! accepts that.

mod data;
mod failover;
mod folder;
mod key_count;
mod kubernetes;
mod loss;
mod own;
#[cfg(test)]
mod tests;
mod tolerance;

pub use data::{DataReading, ExpectedData, KeyTotal, RaftLog, SampledKey};
pub use failover::ExpectedFailover;
pub use key_count::KeyCount;
pub use kubernetes::EssentialResource;
pub use loss::{BackupsBeforeLoss, DataLoss, DataLossKind, VolumeChange};
pub use own::{OwnDeletion, OwnOperation, RestoredSnapshot};
pub use tolerance::{ExpectedTolerance, ExpectedVoter};

use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::outline::KeyOutline;
use quorate_domain::clusters::patroni::KnownPatroni;
use quorate_domain::clusters::{CORRUPT, ClusterView};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::{Problem, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Each open loss is a finding, and keeps a snapshot.
const MAX_OPEN_LOSSES: usize = 20;
const MAX_QUEUES: usize = 100;

/// The stored record of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expected {
    /// The operations up to this sequence number have ended, and the record reflects them.
    pub operations_seen: i64,
    /// The later operations that have ended behind an unfinished one. The record of the data reflects them.
    operations_followed: Vec<i64>,
    pub tolerance: Option<ExpectedTolerance>,
    pub data: Option<ExpectedData>,
    /// Oldest first.
    pub data_losses: Vec<DataLoss>,
    last_loss_number: u64,
    /// The prefixes whose keys are never counted.
    pub queues: BTreeSet<Key>,
    pub failure: Option<ComparisonFailure>,
    /// From the last complete key count. Unlike `data`, it has the queues and the keys with a lease.
    pub outline: Option<KeyOutline>,
    /// The key prefix of each Patroni cluster that had a leader, and since when it has none.
    pub patroni: BTreeMap<String, Option<Timestamp>>,
    /// By the key prefix of the Patroni cluster.
    pub failover: BTreeMap<String, ExpectedFailover>,
    /// `None` until the keys have been read.
    pub known_patroni: Option<KnownPatroni>,
}

/// Each attempt to read the keys has failed, from `since` to `until`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparisonFailure {
    pub since: Timestamp,
    pub until: Timestamp,
    pub error: String,
}

/// What the cluster is now.
#[derive(Clone, Copy)]
pub struct Observed<'a> {
    pub view: &'a ClusterView,
    /// The operations after [`Expected::operations_seen`], oldest first.
    pub operations: &'a [OwnOperation],
    /// `None` if the keys were not read.
    pub data: Option<&'a DataReading>,
    /// Why the keys could not be read.
    pub error: Option<&'a str>,
    /// The keys that users have lately deleted one by one through the console.
    pub own_deletions: &'a [OwnDeletion],
    /// A time just before the keys were read.
    pub now: Timestamp,
}

/// What a cluster lacks, and the backups that could bring its data back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Losses {
    pub data_losses: Vec<(DataLoss, BackupsBeforeLoss)>,
    pub failure: Option<ComparisonFailure>,
    pub tolerance: Option<ExpectedTolerance>,
    /// By member name. An inspection notices these; see [`crate::monitoring::baseline::Baseline::followed_by`].
    pub volumes: Vec<(String, VolumeChange)>,
    /// The key prefix of each Patroni cluster without a leader, and since when.
    pub patroni: Vec<(String, Timestamp)>,
    pub patroni_without_replica: Vec<(String, Timestamp)>,
    pub paused_patroni: Vec<(String, Timestamp)>,
    /// The names of all Patroni clusters. A support bundle omits them.
    #[serde(skip)]
    pub patroni_names: Vec<String>,
}

/// Whether the members' keys can be taken for the cluster's data.
pub fn has_comparable_data(view: &ClusterView, operations: &[OwnOperation]) -> bool {
    is_comparable(view)
        && !view.members.iter().any(|member| member.verdict.data_differs || member.has_alarm(CORRUPT))
        && !operations.iter().any(|operation| operation.replaces_data() && operation.state.is_unfinished())
}

impl Expected {
    /// Reads a stored record of any release.
    pub fn from_json(json: &str) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct TwoLosses {
            data_loss: Option<DataLoss>,
            later_loss: Option<DataLoss>,
        }

        let (mut record, old): (Self, TwoLosses) = (serde_json::from_str(json)?, serde_json::from_str(json)?);
        record.data_losses.extend(old.data_loss);
        old.later_loss.into_iter().for_each(|loss| record.open(loss));
        Ok(record)
    }

    /// Compares the cluster with this record, and returns the next record, which holds the losses.
    #[must_use]
    pub fn compare(&self, observed: &Observed<'_>) -> Self {
        let mut next = self.clone();
        next.failure = observed.error.map(|error| {
            let since = self.failure.as_ref().map_or(observed.now, |failure| failure.since);
            ComparisonFailure { since, until: observed.now, error: error.to_owned() }
        });
        if !is_comparable(observed.view) {
            return next;
        }

        let ended = observed.operations.iter().take_while(|operation| !operation.state.is_unfinished());
        next.operations_seen = ended.last().map_or(self.operations_seen, |operation| operation.seq);
        next.tolerance = tolerance::compare(self.tolerance.as_ref(), observed);

        next.follow_own_changes(observed);
        if let Some(reading) = observed.data.filter(|_| has_comparable_data(observed.view, observed.operations)) {
            next.compare_data(reading, observed);
            next.compare_patroni(reading, observed);
        }
        next
    }

    fn follow_own_changes(&mut self, observed: &Observed<'_>) {
        let followed = std::mem::take(&mut self.operations_followed);
        let operations = observed.operations.iter().filter(|own| !followed.contains(&own.seq));
        for operation in operations.clone().filter(|own| own.replaces_data() && own.has_taken_effect()) {
            self.data = None;
            if let Some(snapshot) = operation.restores {
                self.follow_restore(snapshot);
            }
        }
        if let Some(data) = &mut self.data {
            let deletions = operations.filter_map(|own| own.deletes.as_ref());
            deletions.chain(observed.own_deletions).for_each(|deletion| data.excuse(deletion));
        }

        let ended = observed.operations.iter().filter(|own| !own.state.is_unfinished());
        self.operations_followed = ended.map(|own| own.seq).filter(|seq| *seq > self.operations_seen).collect();
    }

    /// Ends the losses whose findings offer such a snapshot. The others end if their keys are back.
    fn follow_restore(&mut self, snapshot: RestoredSnapshot) {
        let times: Vec<Timestamp> = self.data_losses.iter().map(|loss| loss.before.at).collect();
        self.data_losses.retain(|loss| match times.iter().filter(|at| **at < loss.before.at).max() {
            Some(earlier) => snapshot.at <= *earlier || snapshot.at > loss.before.at,
            None => snapshot.after_loss,
        });
    }

    fn compare_data(&mut self, reading: &DataReading, observed: &Observed<'_>) {
        let has_written_keys = observed.operations.iter().any(OwnOperation::changes_keys);
        let repaired: Vec<DataLoss> =
            self.data_losses.extract_if(.., |loss| loss.is_repaired(reading, has_written_keys)).collect();
        let is_repair = !repaired.is_empty();

        let (data, losses) = data::compare(self.data.as_ref(), reading, &mut self.data_losses, observed.now);
        self.data = data;
        if let Some(KeyCount { outline, .. }) = reading.complete_key_count() {
            self.outline = Some(KeyOutline { is_partial: outline.is_partial || reading.is_partial, ..outline.clone() });
        }
        for (name, folder) in self.data.iter_mut().flat_map(|data| &mut data.folders) {
            if repaired
                .iter()
                .any(|loss| loss.kind == DataLossKind::Deleted && loss.folder.is_prefix_of(name.as_bytes()))
            {
                folder.repaired_revision = reading.revision;
            }
        }

        // A restore by hand changes the history again, which is the repair and not another loss.
        let losses = losses.into_iter().filter(|loss| !is_repair || loss.kind == DataLossKind::Deleted);
        losses.for_each(|loss| self.open(loss));
    }

    fn open(&mut self, mut loss: DataLoss) {
        if self.data_losses.len() >= MAX_OPEN_LOSSES
            && let Some(last) = self.data_losses.pop()
        {
            loss = loss.including(last);
        }
        self.last_loss_number += 1;
        self.data_losses.push(DataLoss { number: self.last_loss_number, ..loss });
    }

    /// Whether this record has a loss that `earlier` did not have.
    pub fn has_loss_since(&self, earlier: &Self) -> bool {
        self.last_loss_number > earlier.last_loss_number
    }

    fn compare_patroni(&mut self, reading: &DataReading, observed: &Observed<'_>) {
        let (leaderless, failover) = (std::mem::take(&mut self.patroni), std::mem::take(&mut self.failover));
        for cluster in &reading.patroni {
            let prefix = cluster.scope.prefix();
            let since = match leaderless.get(&prefix) {
                _ if cluster.scope.leader.is_some() => Some(None),
                known => known.map(|since| (!cluster.scope.paused).then_some(since.unwrap_or(observed.now))),
            };
            self.patroni.extend(since.map(|since| (prefix.clone(), since)));

            let next = failover.get(&prefix).copied().unwrap_or_default().compare(cluster, observed);
            self.failover.insert(prefix, next);
        }
        self.known_patroni = Some(KnownPatroni { clusters: reading.patroni.clone(), read_at: observed.now });
    }

    /// The key prefixes of the known Patroni clusters. The record of an earlier release has only those with a leader.
    pub fn patroni_prefixes(&self) -> BTreeSet<String> {
        self.patroni.keys().chain(self.failover.keys()).cloned().collect()
    }

    /// Forgets all that was read from the keys, except for the open losses.
    pub fn forget_keys(&mut self) {
        self.outline = None;
        (self.data, self.patroni, self.failover, self.known_patroni) = Default::default();
    }

    pub fn applications(&self) -> ApplicationList {
        let patroni = self.known_patroni.iter().flat_map(|known| known.clusters.clone()).collect();
        match &self.outline {
            Some(outline) => outline.applications(patroni),
            None => ApplicationList { patroni, is_partial: true, ..ApplicationList::default() },
        }
    }

    /// The keys that the next reading must look up.
    pub fn sampled_keys(&self) -> BTreeSet<&Key> {
        let lost = self.data_losses.iter().flat_map(|loss| &loss.sampled_keys);
        self.data.iter().flat_map(ExpectedData::sampled_keys).chain(lost).map(|sampled_key| &sampled_key.key).collect()
    }

    /// The empty key count of the folders that may be lost in `reading`, if any. Without a reading, it has all folders.
    pub fn key_count(&self, reading: Option<&DataReading>, now: Timestamp) -> Option<KeyCount> {
        data::key_count(self.data.as_ref(), reading, &self.queues, now)
    }

    /// When the record changes even if the cluster does not.
    pub fn due_at(&self) -> Option<Timestamp> {
        let tolerance = self.tolerance.as_ref().and_then(ExpectedTolerance::due_at);
        let failover = self.failover.values().filter_map(ExpectedFailover::due_at);
        failover.chain(tolerance).chain(self.data.as_ref().and_then(ExpectedData::due_at)).min()
    }

    /// The last time before each open loss, and the time of the last reading.
    pub fn intact_times(&self) -> Vec<Timestamp> {
        self.data_losses.iter().map(|loss| loss.before.at).chain(self.data.as_ref().map(|data| data.count.at)).collect()
    }

    /// The last time before the first open loss.
    pub fn lost_after(&self) -> Option<Timestamp> {
        self.data_losses.iter().map(|loss| loss.before.at).min()
    }

    /// A backup that was started up to this time is known to have no loss.
    pub fn intact_until(&self) -> Option<Timestamp> {
        self.lost_after().or(self.data.as_ref().map(|data| data.count.at))
    }

    /// The losses without sampled keys, and without the parts that other records hold.
    pub fn losses(&self) -> Losses {
        let without_sampled_keys =
            |loss: &DataLoss| DataLoss { folder: loss.folder.clone(), sampled_keys: Vec::new(), ..*loss };
        let failover = |since: fn(&ExpectedFailover) -> Option<Timestamp>| -> Vec<(String, Timestamp)> {
            self.failover.iter().filter_map(|(prefix, record)| since(record).map(|at| (prefix.clone(), at))).collect()
        };
        let patroni_clusters = self.known_patroni.iter().flat_map(|known| &known.clusters);
        Losses {
            patroni_without_replica: failover(ExpectedFailover::without_replica_since),
            paused_patroni: failover(ExpectedFailover::paused_since),
            patroni_names: patroni_clusters.map(|cluster| cluster.scope.name()).collect(),
            data_losses: self.data_losses.iter().map(|loss| (without_sampled_keys(loss), Default::default())).collect(),
            failure: self.failure.clone(),
            tolerance: self.tolerance.as_ref().filter(|tolerance| tolerance.is_lost()).cloned(),
            patroni: self.patroni.iter().filter_map(|(prefix, since)| Some((prefix.clone(), (*since)?))).collect(),
            volumes: Vec::new(),
        }
    }

    /// Marks `prefix` as a queue, which also accepts the loss of exactly that folder, or removes the mark.
    pub fn set_queue(&mut self, prefix: &Key, is_queue: bool) -> Result<(), Problem> {
        if prefix.is_empty() {
            return Err(Problem::field("prefix", "Enter a key prefix. The whole keyspace cannot be a queue."));
        }
        if is_queue && self.queues.len() >= MAX_QUEUES && !self.queues.contains(prefix) {
            return Err(Problem::field("prefix", format!("A cluster can have at most {MAX_QUEUES} queues.")));
        }

        if is_queue {
            self.queues.insert(prefix.clone());
            self.data_losses.retain(|loss| loss.folder != *prefix);
        } else if !self.queues.remove(prefix) {
            return Err(Problem::new(quorate_domain::ProblemKind::NotFound, "This prefix is not marked as a queue."));
        }
        self.data.iter_mut().for_each(|data| data.change_queue(prefix));
        Ok(())
    }

    /// Makes the cluster's present state the expected one, for the finding `code` with `subject`.
    pub fn accept(&mut self, code: FindingCode, subject: &str) {
        match (code, &mut self.tolerance) {
            (FindingCode::DataLost | FindingCode::KeysDeleted, _) => {
                self.data_losses.retain(|loss| loss.subject() != subject)
            }
            (FindingCode::ToleranceLost, Some(tolerance)) => tolerance.accept(),
            (FindingCode::PatroniLeaderLost, _) => _ = self.patroni.remove(subject),
            (FindingCode::PatroniReplicaLost, _) => {
                self.failover.get_mut(subject).into_iter().for_each(ExpectedFailover::accept_lost_replica);
            }
            _ => {}
        }
    }
}

/// Whether the view has a member list from etcd, and a quorum that stands behind it.
pub fn is_comparable(view: &ClusterView) -> bool {
    view.tolerance.has_quorum() && view.cluster_id_hex.is_some()
}
