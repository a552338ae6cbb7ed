//! Scheduled defragmentation: its settings, and the rule that selects members.

use crate::clusters::space::fragmentation;
use crate::clusters::{ClusterView, MemberRole, MemberView};
use crate::etcd::version::Version;
use crate::ids::{MemberId, OperationId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Settings of a defragmentation schedule. A member is defragmented only if it reaches both thresholds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields, default)]
pub struct DefragSettings {
    /// Cron expression (minute, hour, day of month, month, day of week).
    pub cron: String,
    /// Time zone of the cron expression, such as `Europe/Berlin` or `UTC`.
    pub time_zone: String,
    /// Minimum share of the database file that is not in use, from 1 to 99 percent.
    pub min_percent: u32,
    /// Minimum number of bytes that are not in use.
    pub min_bytes: JsonU64,
}

impl Default for DefragSettings {
    fn default() -> Self {
        Self { cron: "0 3 * * *".into(), time_zone: "UTC".into(), min_percent: 45, min_bytes: JsonU64(100 << 20) }
    }
}

impl DefragSettings {
    /// The voting members that reach both thresholds. Learners do not serve Defragment requests.
    pub fn fragmented_members(&self, view: &ClusterView) -> Vec<MemberId> {
        let exceeds_thresholds = |member: &&MemberView| {
            member.role != MemberRole::Learner
                && member.status.as_ref().is_some_and(|status| {
                    let (size, in_use) = (status.db_size.0, status.db_size_in_use.0);
                    u32::from(fragmentation(size, in_use)) >= self.min_percent
                        && size.saturating_sub(in_use) >= self.min_bytes.0
                })
        };
        view.members.iter().filter(exceeds_thresholds).map(|member| member.id).collect()
    }
}

/// Why no schedule may defragment this cluster: a voting member runs a release that defragmentation can corrupt.
pub fn corruption_risk(view: &ClusterView) -> Option<String> {
    let versions = view.voters().filter_map(|member| member.status.as_ref()?.version.parse::<Version>().ok());
    let (version, issue) =
        versions.filter_map(|version| Some((version, *version.defragmentation_issues().first()?))).min()?;
    Some(format!("etcd {version}: {issue}"))
}

/// A cluster's defragmentation schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DefragSchedule {
    /// Schedule settings.
    pub settings: DefragSettings,
    /// Time of the next run.
    pub next_at: Option<Timestamp>,
    /// The last run; null if the schedule has not run yet.
    pub last_run: Option<DefragRun>,
}

/// The result of one scheduled run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DefragRun {
    /// Time of the run.
    pub at: Timestamp,
    /// The `defragment` operation that the run started; null if the run was skipped.
    pub operation: Option<OperationId>,
    /// Why the run was skipped; otherwise empty.
    pub skipped: String,
    /// Whether members needed the run, but it could not start, for example because a check failed.
    #[serde(default)]
    pub blocked: bool,
}
