//! Space maintenance and consistency: the parameters of the operations, and the comparison of member hashes.

use super::ClusterView;
use crate::ids::{ClusterId, MemberId};
use crate::json_u64::JsonU64;
use serde::{Deserialize, Serialize};

/// The number of revisions that `compact` keeps by default, so that slightly lagging watchers are not cancelled.
pub const DEFAULT_KEEP_REVISIONS: u64 = 1000;

/// Parameters of `compact`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CompactParams {
    /// ID of the cluster to compact.
    pub cluster: ClusterId,
    /// Number of recent revisions to keep; 1000 if omitted. Ignored if `revision` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_revisions: Option<JsonU64>,
    /// The oldest revision that stays readable; calculated from `keep_revisions` if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<JsonU64>,
}

/// Parameters of `defragment`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DefragmentParams {
    /// ID of the cluster to defragment.
    pub cluster: ClusterId,
    /// The members to defragment; empty for all voting members.
    #[serde(default)]
    pub members: Vec<MemberId>,
}

/// Parameters of `reclaim_space`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReclaimSpaceParams {
    /// ID of the cluster in which to reclaim space.
    pub cluster: ClusterId,
}

/// Parameters of `repair_corruption`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RepairCorruptionParams {
    /// ID of the cluster to repair.
    pub cluster: ClusterId,
    /// The members to rebuild. If empty, the members whose hash differs from the majority's are rebuilt; if no hash
    /// differs, the members that the CORRUPT alarm names.
    #[serde(default)]
    pub members: Vec<MemberId>,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

impl ClusterView {
    /// The size of the largest database among the responding members, and the part of it that is in use.
    pub fn database_sizes(&self) -> (u64, u64) {
        let statuses =
            self.members.iter().filter(|member| !member.poll_failed()).filter_map(|member| member.status.as_ref());
        statuses.map(|status| (status.db_size.0, status.db_size_in_use.0)).max().unwrap_or_default()
    }

    /// The growth in bytes per second that would fill the quota within ten minutes.
    pub fn dangerous_growth(&self) -> f64 {
        // The lower bound keeps ordinary writes to a nearly full database from counting.
        let free = |quota: JsonU64| quota.0.saturating_sub(self.database_sizes().1).max(quota.0 / 2);
        self.quota.map_or(f64::MAX, |quota| free(quota) as f64 / 600.0)
    }
}

/// The percentage of a database file that is free pages, which a defragmentation returns to the file system.
pub fn fragmentation(size: u64, in_use: u64) -> u8 {
    let percent = size.saturating_sub(in_use).saturating_mul(100).checked_div(size).unwrap_or(0);
    u8::try_from(percent).unwrap_or(100)
}

/// The database size below which a NOSPACE alarm is disarmed. With a larger database, client writes would raise the
/// alarm again immediately.
pub fn nospace_disarm_threshold(quota: u64) -> u64 {
    quota / 10 * 9
}

/// The result of a consistency check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ConsistencyVerdict {
    /// All voting members have the same hash.
    Consistent,
    /// A majority has the same hash, and at least one member differs.
    Diverged,
    /// The hashes differ, and no hash has a majority.
    NoMajority,
    /// No difference was found, but some members returned no hash.
    Incomplete,
}

/// One voting member in a consistency check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberHash {
    /// Member ID.
    pub id: MemberId,
    /// Member name.
    pub name: String,
    /// Hash of the key-value store, as `etcdctl endpoint hashkv` prints it. Null if the member returned none.
    pub hash: Option<u32>,
    /// The revision at which the hashed history begins; 0 if it was never compacted.
    pub compact_revision: JsonU64,
    /// Why there is no hash; otherwise empty.
    pub error: String,
    /// The member has applied the raft log, but does not have the revision that the other members have.
    pub lacks_revision: bool,
    /// The member's data differs from the majority's.
    pub differs: bool,
}

impl MemberHash {
    /// The hash and compact revision, which are equal for members with the same data; `None` if the data is unknown.
    fn data_fingerprint(&self) -> Option<(Option<u32>, JsonU64)> {
        (self.hash.is_some() || self.lacks_revision).then_some((self.hash, self.compact_revision))
    }
}

/// The hashes of all voting members at one revision. Learners do not serve HashKV requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsistencyReport {
    /// The compared revision.
    pub revision: JsonU64,
    /// The result of the comparison.
    pub verdict: ConsistencyVerdict,
    /// The voting members, sorted by name.
    pub members: Vec<MemberHash>,
}

impl ConsistencyReport {
    /// Compares the hashes of all voting members, and marks those that differ from the majority.
    pub fn compare(revision: JsonU64, mut members: Vec<MemberHash>) -> Self {
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let fingerprints: Vec<_> = members.iter().filter_map(MemberHash::data_fingerprint).collect();
        let votes = |data_fingerprint| fingerprints.iter().filter(|other| **other == data_fingerprint).count();
        let majority = fingerprints
            .iter()
            .copied()
            .find(|data_fingerprint| data_fingerprint.0.is_some() && votes(*data_fingerprint) > members.len() / 2);
        for member in &mut members {
            member.differs = majority
                .zip(member.data_fingerprint())
                .is_some_and(|(majority, data_fingerprint)| data_fingerprint != majority);
        }
        let verdict = match (fingerprints.windows(2).all(|pair| pair[0] == pair[1]), majority) {
            (true, Some(_)) if fingerprints.len() == members.len() => ConsistencyVerdict::Consistent,
            (true, _) => ConsistencyVerdict::Incomplete,
            (false, Some(_)) => ConsistencyVerdict::Diverged,
            (false, None) => ConsistencyVerdict::NoMajority,
        };
        Self { revision, verdict, members }
    }

    /// The members whose data differs from the majority's.
    pub fn diverged_members(&self) -> impl Iterator<Item = &MemberHash> {
        self.members.iter().filter(|member| member.differs)
    }

    /// Whether the members that are not in `names` form a majority and all have the same hash.
    pub fn majority_agrees_without(&self, names: &[String]) -> bool {
        let others: Vec<_> = self.members.iter().filter(|member| !names.contains(&member.name)).collect();
        let same =
            |member: &&MemberHash| member.hash.is_some() && member.data_fingerprint() == others[0].data_fingerprint();
        others.len() > self.members.len() / 2 && others.iter().all(same)
    }

    /// The result as one sentence, without a final period.
    pub fn summary(&self) -> String {
        let revision = self.revision;
        match self.verdict {
            ConsistencyVerdict::Consistent => format!("All voting members have the same hash at revision {revision}"),
            ConsistencyVerdict::Diverged => {
                let names: Vec<&str> = self.diverged_members().map(|member| member.name.as_str()).collect();
                format!("The data of {} differs from the majority's at revision {revision}", names.join(", "))
            }
            ConsistencyVerdict::NoMajority => {
                format!("The hashes differ at revision {revision}, and none has a majority")
            }
            ConsistencyVerdict::Incomplete => {
                let failed = self.members.iter().filter(|member| member.hash.is_none());
                let failed: Vec<String> = failed.map(|member| format!("{}: {}", member.name, member.error)).collect();
                format!("Some members returned no hash ({})", failed.join("; "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConsistencyVerdict::*;
    use super::*;

    /// Compares `hashes`. The value 0 stands for an unreachable member, and 9 for a member that lacks the revision.
    fn compare(hashes: &[u32]) -> (ConsistencyVerdict, Vec<u64>) {
        let member = |(id, &hash): (u64, &u32)| MemberHash {
            id: MemberId(id),
            name: format!("m{id}"),
            hash: Some(hash).filter(|hash| ![0, 9].contains(hash)),
            compact_revision: JsonU64(0),
            error: String::new(),
            lacks_revision: hash == 9,
            differs: false,
        };
        let report = ConsistencyReport::compare(JsonU64(7), (1..).zip(hashes).map(member).collect());
        (report.verdict, report.diverged_members().map(|member| member.id.0).collect())
    }

    #[test]
    fn diverged_member_is_identified_only_if_a_majority_of_voters_share_a_hash() {
        assert_eq!(compare(&[1]), (Consistent, vec![]));
        assert_eq!(compare(&[1, 1, 1]), (Consistent, vec![]));
        assert_eq!(compare(&[2, 1, 1]), (Diverged, vec![1]));
        assert_eq!(compare(&[1, 9, 1]), (Diverged, vec![2]));
        assert_eq!(compare(&[1, 2, 1, 0, 1]), (Diverged, vec![2]));
        assert_eq!(compare(&[1, 1, 0]), (Incomplete, vec![]));
        assert_eq!(compare(&[0, 0, 0]), (Incomplete, vec![]));
        for hashes in [&[1, 2][..], &[1, 2, 3], &[1, 2, 0], &[1, 9, 9], &[1, 1, 2, 0, 0]] {
            assert_eq!(compare(hashes), (NoMajority, vec![]), "{hashes:?}");
        }
    }

    #[test]
    fn fragmentation_is_the_unused_percentage_of_the_database_size() {
        let percentages = [(0, 0), (100, 100), (100, 120), (200, 50)].map(|(size, in_use)| fragmentation(size, in_use));
        assert_eq!(percentages, [0, 0, 0, 75]);
    }
}
