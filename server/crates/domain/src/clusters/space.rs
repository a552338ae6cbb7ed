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
    /// The member whose data is kept; all members with other data are rebuilt. Required if no majority agrees, or if the
    /// majority may lack revisions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<MemberId>,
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

/// Whether shrinking a database from `size` to `remaining` frees a quarter of the quota. Without an alarm, it must also
/// free a quarter of the file. A prediction that is 15% too low then still ends below [`nospace_disarm_threshold`].
pub fn frees_enough(size: u64, remaining: u64, quota: u64, has_alarm: bool) -> bool {
    let limit = if has_alarm { quota } else { quota.min(size) };
    remaining < limit / 4 * 3
}

/// Whether a new member's database is near its quota only because the member has replayed writes that the others have
/// defragmented away. `smallest` is the smallest database of the other members.
pub fn has_replayed_free_pages(size: u64, smallest: u64, quota: u64) -> bool {
    size >= quota / 2 && size >= smallest / 4 * 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarter_of_the_quota_must_be_free_afterwards() {
        for (size, in_use, has_alarm, is_enough) in [
            (1000, 749, true, true),
            (1000, 750, true, false),
            (100, 100, true, true),
            (400, 299, false, true),
            (400, 300, false, false),
            (2000, 750, false, false),
        ] {
            assert_eq!(frees_enough(size, in_use, 1000, has_alarm), is_enough, "{size} {in_use}");
        }
    }

    #[test]
    fn new_member_is_defragmented_only_if_it_is_large_and_another_member_is_smaller() {
        let sizes = [(500, 400), (499, 4), (900, 880)];
        assert_eq!(sizes.map(|(size, smallest)| has_replayed_free_pages(size, smallest, 1000)), [true, false, false]);
    }

    #[test]
    fn fragmentation_is_the_unused_percentage_of_the_database_size() {
        let percentages = [(0, 0), (100, 100), (100, 120), (200, 50)].map(|(size, in_use)| fragmentation(size, in_use));
        assert_eq!(percentages, [0, 0, 0, 75]);
    }
}
