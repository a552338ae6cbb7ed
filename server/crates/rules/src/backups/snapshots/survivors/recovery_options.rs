//! Lists the options for a quorum recovery and describes the data loss of each.
//!
//! A WAL that etcd would reject is never an available option. Options are compared by the revision that they reach, and
//! only within one etcd cluster ID, because a restore starts a new history. Loss that cannot be calculated is reported
//! as unknown.

use crate::backups::good_data::LOG_OMISSIONS;
use quorate_domain::backups::good_data::{GoodData, GoodSource};
use quorate_domain::backups::snapshots::{
    RecoveryOption, RecoverySource, Snapshot, SnapshotOrigin, SurvivingData, Survivor, WalState,
};
use quorate_domain::ids::ClusterId;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::plural::pluralize;
use quorate_domain::time::Timestamp;
use std::cmp::Reverse;

const MAX_LISTED_BACKUPS: usize = 20;
const UNDETECTABLE_LOSS_MESSAGE: &str = "Writes that were committed only on the lost members cannot be detected.";
/// The data loss message for a source whose revisions cannot be compared with those of the other members.
const DIFFERENT_HISTORY_MESSAGE: &str =
    "This data belongs to a different history of the cluster: a restore separates it from most of the surviving data.";

/// An option and the revision that it reaches, if that is comparable with the others.
type OptionWithRevision = (Option<JsonU64>, RecoveryOption);

/// Returns all recovery options for `cluster`, least data loss first: the good backups that are ahead of every survivor,
/// then each survivor's WAL, each survivor's database, and the other `snapshots`. `revision_samples` are the revision
/// samples that the console recorded, oldest first.
pub fn recovery_options(
    cluster: &ClusterId,
    members: &[Survivor],
    good: &GoodData,
    snapshots: &[Snapshot],
    revision_samples: &[(Timestamp, JsonU64)],
    now: Timestamp,
) -> Vec<RecoveryOption> {
    let etcd_cluster_id = most_common_cluster_id(members);
    let context = RecoveryContext { cluster, members, good, snapshots, revision_samples, now, etcd_cluster_id };
    let survivors = context.survivor_options();
    let ahead = context.backups_ahead(&survivors);

    // Only the newest part of the log that can be read is an option, and only if it adds to the snapshots.
    let logs = good.sources.iter().take_while(|source| source.timeline.is_some());
    let log = logs.min_by_key(|source| source.problem.is_some());
    let listed = ahead.iter().filter(|source| source.timeline.is_none() || Some(*source) == log);
    let first = Vec::from_iter(listed.take(MAX_LISTED_BACKUPS).map(|source| context.backup_option(source).1));

    let others = log.map(|log| context.backup_option(log)).into_iter();
    let others = others.chain(snapshots.iter().map(|snapshot| context.snapshot_option(snapshot)));
    let others = others.filter(|(_, option)| first.iter().all(|listed| listed.source != option.source));
    let limit = best_of(&survivors).and_then(|(revision, _)| *revision);
    let others: Vec<_> = others.map(|(revision, option)| (revision.min(limit), option)).collect();

    let first = first.into_iter().map(|option| (None, option));
    sort_options(first.chain(survivors).chain(others).collect()).into_iter().map(|(_, option)| option).collect()
}

/// The good backups that a recovery prefers to the data of `members`, newest first.
pub fn backups_ahead<'a>(cluster: &'a ClusterId, members: &'a [Survivor], good: &'a GoodData) -> &'a [GoodSource] {
    let (etcd_cluster_id, now) = (most_common_cluster_id(members), Timestamp(0));
    let context =
        RecoveryContext { cluster, members, good, snapshots: &[], revision_samples: &[], now, etcd_cluster_id };
    context.backups_ahead(&context.survivor_options())
}

/// The first available one of the sorted `options`.
fn best_of(options: &[OptionWithRevision]) -> Option<&OptionWithRevision> {
    options.iter().find(|(_, option)| option.refused.is_empty())
}

/// Sorts the available options by descending revision, followed by the refused ones. Ties keep their order, and an
/// option with an unknown revision never moves ahead of an earlier one.
fn sort_options(options: Vec<OptionWithRevision>) -> Vec<OptionWithRevision> {
    let (available, refused): (Vec<_>, Vec<_>) = options.into_iter().partition(|(_, option)| option.refused.is_empty());
    let mut lowest = JsonU64(u64::MAX);
    let mut available: Vec<(JsonU64, OptionWithRevision)> = available
        .into_iter()
        .map(|option| {
            let revision = option.0.unwrap_or(lowest);
            lowest = lowest.min(revision);
            (revision, option)
        })
        .collect();
    available.sort_by_key(|(revision, _)| Reverse(*revision));
    available.into_iter().map(|(_, option)| option).chain(refused).collect()
}

/// Returns the etcd cluster IDs in the surviving data.
fn etcd_cluster_ids(members: &[Survivor]) -> impl DoubleEndedIterator<Item = &str> {
    let data = members.iter().filter_map(|member| member.data.as_ref());
    data.map(|data| data.etcd_cluster.as_str()).filter(|etcd_id| !etcd_id.is_empty())
}

/// Returns the most common etcd cluster ID. A tie goes to the ID of the higher-ranked member.
fn most_common_cluster_id(members: &[Survivor]) -> Option<&str> {
    etcd_cluster_ids(members)
        .rev()
        .max_by_key(|etcd_id| etcd_cluster_ids(members).filter(|other| other == etcd_id).count())
}

/// The information about a cluster that has lost quorum.
struct RecoveryContext<'a> {
    cluster: &'a ClusterId,
    members: &'a [Survivor],
    good: &'a GoodData,
    snapshots: &'a [Snapshot],
    revision_samples: &'a [(Timestamp, JsonU64)],
    now: Timestamp,
    /// etcd's cluster ID before the quorum loss; `None` if no surviving data records it.
    etcd_cluster_id: Option<&'a str>,
}

impl<'a> RecoveryContext<'a> {
    fn survivor_options(&self) -> Vec<OptionWithRevision> {
        sort_options([self.wal_options(), self.database_options()].concat())
    }

    fn backups_ahead(&self, survivors: &[OptionWithRevision]) -> &'a [GoodSource] {
        let Some((revision, _)) = best_of(survivors) else { return &self.good.sources };
        self.good.ahead_of(self.etcd_cluster_id.unwrap_or_default(), revision.map(|revision| revision.0))
    }

    /// Returns the options that use a member's WAL, in Raft's order: by the term and then the index of the last entry.
    fn wal_options(&self) -> Vec<OptionWithRevision> {
        let source = |survivor: &Survivor, data: &SurvivingData| {
            let refused = match data.log_end {
                WalState::Damaged => data.log_problem.clone(),
                _ if data.last.is_none() => "its WAL is empty".into(),
                _ => data.db_problem.clone(),
            };
            let source = RecoverySource::Survivor { host: survivor.host.clone()? };
            let option = RecoveryOption {
                source,
                from: survivor.member.clone(),
                data_loss: self.describe_data_loss_with_wal(data),
                refused,
            };
            Some((
                data.revision_upper_bound(self.last_valid_index(data)).filter(|_| self.is_current_history(data)),
                option,
            ))
        };
        let mut options = self.member_options(|data| (self.is_current_history(data), data.last), source);

        // The revisions are estimates, and must not change that order.
        let mut limit = JsonU64(u64::MAX);
        let available = options.iter_mut().filter(|(_, option)| option.refused.is_empty());
        for revision in available.filter_map(|(revision, _)| revision.as_mut()) {
            limit = limit.min(*revision);
            *revision = limit;
        }
        options
    }

    /// The end of the entries that the other members can have too. A later leader may have replaced those that were not
    /// committed.
    fn last_valid_index(&self, data: &SurvivingData) -> Option<JsonU64> {
        let term = |data: &SurvivingData| data.last.map(|last| last.term);
        let mut others = self.members.iter().filter_map(|member| member.data.as_ref());
        match others.any(|other| self.is_current_history(other) && term(other) > term(data)) {
            true => data.known_commit_index(),
            false => data.known_commit_index().max(data.last.map(|last| last.index)),
        }
    }

    /// Returns the options that use only a member's database.
    fn database_options(&self) -> Vec<OptionWithRevision> {
        let source = |survivor: &Survivor, data: &SurvivingData| {
            let (source, refused) =
                (RecoverySource::Database { host: survivor.host.clone()? }, data.db_problem.clone());
            let option = RecoveryOption {
                source,
                from: survivor.member.clone(),
                data_loss: self.describe_data_loss_without_wal(data),
                refused,
            };
            Some((data.database_revision().filter(|_| self.is_current_history(data)), option))
        };
        self.member_options(|data| data.consistent_index, source)
    }

    /// Builds an option for each member that has data, in descending order of `sort_key`.
    fn member_options<K: Ord>(
        &self,
        sort_key: impl Fn(&SurvivingData) -> K,
        build: impl Fn(&Survivor, &SurvivingData) -> Option<OptionWithRevision>,
    ) -> Vec<OptionWithRevision> {
        let with_data = self.members.iter().filter_map(|survivor| Some((survivor, survivor.data.as_ref()?)));
        let mut members: Vec<(&Survivor, &SurvivingData)> = with_data.collect();
        members.sort_by_key(|(_, data)| Reverse(sort_key(data)));
        members.into_iter().filter_map(|(survivor, data)| build(survivor, data)).collect()
    }

    fn snapshot_option(&self, snapshot: &Snapshot) -> OptionWithRevision {
        let option = RecoveryOption {
            source: RecoverySource::Snapshot { snapshot: snapshot.id.clone() },
            from: format!("{}{}", snapshot.name, if snapshot.discarded { " (discarded data)" } else { "" }),
            data_loss: self.describe_data_loss_from_snapshot(snapshot),
            refused: snapshot.unusable_reason().unwrap_or_default(),
        };
        (snapshot.revision.filter(|_| self.is_snapshot_of_current_history(snapshot) && !snapshot.discarded), option)
    }

    fn backup_option(&self, source: &GoodSource) -> OptionWithRevision {
        let mut snapshot = source.snapshot.clone();
        if source.timeline.is_some() {
            snapshot.revision = Some(JsonU64(source.revision));
            snapshot.origin = SnapshotOrigin::PointInTime { guessed_lease_ttls: None };
        }

        let (revision, mut option) = self.snapshot_option(&snapshot);
        option.refused = source.problem.clone().unwrap_or_default();
        if source.timeline.is_some() {
            option.source = RecoverySource::Log;
            option.from = format!("revision {}", source.revision);
        }
        (revision, option)
    }

    /// Whether the data belongs to the current history. An unknown cluster ID counts as current.
    fn is_current_history(&self, data: &SurvivingData) -> bool {
        data.etcd_cluster.is_empty() || self.etcd_cluster_id.is_none_or(|etcd_id| etcd_id == data.etcd_cluster)
    }

    /// Whether the snapshot is known to belong to the current history.
    fn is_snapshot_of_current_history(&self, snapshot: &Snapshot) -> bool {
        snapshot.cluster.as_ref() == Some(self.cluster) && self.etcd_cluster_id == Some(snapshot.etcd_cluster.as_str())
    }

    /// Returns the newest revision in a backup or a revision sample, and the start of a sentence that names that source.
    fn newest_observed_revision(&self) -> Option<(JsonU64, String)> {
        let from_snapshots =
            self.snapshots.iter().filter(|row| self.is_snapshot_of_current_history(row) && !row.discarded);
        let from_snapshots =
            from_snapshots.filter_map(|snapshot| Some((snapshot.revision?, format!("Snapshot {} has", snapshot.name))));
        let latest_sample = self
            .revision_samples
            .last()
            .map(|(at, revision)| (*revision, format!("At {} the console observed", at.to_utc_text())));
        let log = self
            .good
            .sources
            .first()
            .filter(|log| log.timeline.is_some() && self.is_snapshot_of_current_history(&log.snapshot));
        let log = log.map(|log| (JsonU64(log.revision), "The continuous backup has".to_owned()));
        from_snapshots.chain(latest_sample).chain(log).max_by_key(|(revision, _)| *revision)
    }

    /// Describes the observed revisions that the member's data lacks, if there are any.
    fn describe_missing_revisions(&self, data: &SurvivingData, reached: Option<JsonU64>) -> Option<String> {
        if !self.is_current_history(data) {
            return Some(DIFFERENT_HISTORY_MESSAGE.to_owned());
        }
        let (reached, (newest, evidence)) = (reached?, self.newest_observed_revision()?);
        (newest > reached).then(|| {
            let missing = pluralize(newest.0 - reached.0, "revision");
            format!(
                "{evidence} revision {newest}; this source reaches about revision {reached} and loses at least {missing}."
            )
        })
    }

    /// Returns the number of entries after `index` that other members know to be committed. Logs of different histories
    /// are not compared.
    fn count_missing_entries(&self, data: &SurvivingData, index: JsonU64) -> u64 {
        if !self.is_current_history(data) {
            return 0;
        }
        let others = self.members.iter().filter_map(|member| member.data.as_ref());
        let commits =
            others.filter(|other| self.is_current_history(other)).filter_map(SurvivingData::known_commit_index);
        commits.max().unwrap_or_default().0.saturating_sub(index.0)
    }

    /// Describes the possible loss on reachable members whose data could not be read, if there are any.
    fn describe_unknown_data_loss(&self) -> Option<String> {
        let reasons: Vec<String> = self.members.iter().filter_map(Survivor::unknown_data_reason).collect();
        (!reasons.is_empty()).then(|| {
            format!("{}: any writes stored only there are lost, and their number is unknown.", reasons.join(". "))
        })
    }

    /// Describes the data loss of a recovery from a survivor's database and WAL.
    fn describe_data_loss_with_wal(&self, data: &SurvivingData) -> String {
        let last_valid = self.last_valid_index(data);
        let known_loss = match self.count_missing_entries(data, last_valid.unwrap_or_default()) {
            0 => None,
            1 => Some("1 entry committed on other members is lost.".to_owned()),
            n => Some(format!("{} committed on other members are lost.", format_entries(n))),
        };
        let mut sentences: Vec<String> = known_loss
            .into_iter()
            .chain(self.describe_missing_revisions(data, data.revision_upper_bound(last_valid)))
            .chain(self.describe_unknown_data_loss())
            .collect();
        if sentences.is_empty() {
            sentences.push("Every write in this log is kept.".into());
        }
        if data.last.map(|last| last.index) > last_valid {
            sentences.push("This WAL ends with entries that a later leader may have replaced.".into());
        }
        sentences.push(UNDETECTABLE_LOSS_MESSAGE.into());
        sentences.join(" ")
    }

    /// Describes the data loss of a recovery from a survivor's database without its WAL.
    fn describe_data_loss_without_wal(&self, data: &SurvivingData) -> String {
        let known_loss = match data.consistent_index.map(|index| self.count_missing_entries(data, index)) {
            None => Some("The lag between the database and the WAL is unknown.".to_owned()),
            Some(0) => None,
            Some(1) => Some("1 committed entry is not in the database and is lost.".into()),
            Some(n) => Some(format!("{} are committed but not in the database, and are lost.", format_entries(n))),
        };
        let tail = data.last.zip(data.known_commit_index()).map(|(last, commit)| last.index.0.saturating_sub(commit.0));
        let dropped_tail = tail.filter(|count| *count > 0).map(|count| {
            format!("This drops {} at the end of the WAL, which clients may have seen succeed.", format_entries(count))
        });
        let mut sentences: Vec<String> = known_loss
            .into_iter()
            .chain(self.describe_missing_revisions(data, data.revision))
            .chain(self.describe_unknown_data_loss())
            .chain(dropped_tail)
            .collect();
        if sentences.is_empty() {
            sentences.push("The database contains all entries known to be committed.".into());
        }
        sentences.push(UNDETECTABLE_LOSS_MESSAGE.into());
        sentences.join(" ")
    }

    /// Describes the data loss of a recovery from a snapshot.
    fn describe_data_loss_from_snapshot(&self, snapshot: &Snapshot) -> String {
        if snapshot.cluster.as_ref() != Some(self.cluster) {
            let name = &snapshot.cluster_name;
            let origin = if name.is_empty() { "an unknown cluster" } else { name };
            return format!("This snapshot is from {origin}: it replaces all data of this cluster.");
        }
        let different_history = !snapshot.etcd_cluster.is_empty()
            && self.etcd_cluster_id.is_some_and(|etcd_id| etcd_id != snapshot.etcd_cluster);
        let lost_revisions_text = match (snapshot.revision, self.newest_revision()) {
            (Some(snapshot_revision), Some(newest)) if newest > snapshot_revision && !different_history => {
                format!(": at least {}", pluralize(newest.0 - snapshot_revision.0, "revision"))
            }
            _ => String::new(),
        };
        let loss = match (snapshot.taken_at(), snapshot.revision) {
            (Some(at), _) => {
                let age = format_age(self.now.since(at));
                format!("Everything written in the {age} since {} is lost{lost_revisions_text}.", at.to_utc_text())
            }
            (None, Some(revision)) if matches!(snapshot.origin, SnapshotOrigin::PointInTime { .. }) => {
                format!("Everything written after revision {revision} is lost{lost_revisions_text}. {LOG_OMISSIONS}")
            }
            (None, Some(revision)) => {
                format!(
                    "This snapshot was uploaded. Everything written after revision {revision} is lost{lost_revisions_text}."
                )
            }
            (None, None) => {
                "This snapshot was uploaded, and its age is unknown. Everything written since it was taken is \
                 lost."
                    .into()
            }
        };
        if different_history { format!("{loss} {DIFFERENT_HISTORY_MESSAGE}") } else { loss }
    }

    /// Returns the newest revision in any surviving data, snapshot or revision sample.
    fn newest_revision(&self) -> Option<JsonU64> {
        let data = self.members.iter().filter_map(|member| member.data.as_ref());
        let revisions = data.filter(|data| self.is_current_history(data)).filter_map(|data| data.revision);
        revisions.chain(self.newest_observed_revision().map(|(revision, _)| revision)).max()
    }
}

fn format_entries(n: u64) -> String {
    if n == 1 { "1 entry".to_owned() } else { format!("{n} entries") }
}

fn format_age(millis: u64) -> String {
    let minutes = millis / 60_000;
    match minutes {
        0..=1 => "minute".to_owned(),
        2..=119 => format!("{minutes} minutes"),
        120..=2879 => format!("{} hours", minutes / 60),
        _ => format!("{} days", minutes / 1440),
    }
}

#[cfg(test)]
mod tests;
