//! Snapshot schedules. `core` evaluates the cron expressions.

use super::Retention;
use crate::ids::{ClusterId, HostId, ScheduleId, VaultId};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Settings of a snapshot schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewSchedule {
    /// Destination backup storage.
    pub vault: VaultId,
    /// Cron expression (minute, hour, day of month, month, day of week), such as `0 */6 * * *`.
    pub cron: String,
    /// Time zone of the cron expression, such as `Europe/Berlin` or `UTC`.
    pub time_zone: String,
    /// Maximum start delay in seconds, so that clusters do not all start at the same time.
    #[serde(default)]
    pub jitter_seconds: u32,
    /// Retention policy.
    pub retention: Retention,
    /// Cron expression for restore drills, which restore the latest snapshot into a temporary etcd; empty disables
    /// them. Default: `0 4 * * 0`, every Sunday.
    #[serde(default = "default_drill_cron")]
    pub drill_cron: String,
    /// The registered host for restore drills; null for the console's machine.
    #[serde(default)]
    pub drill_host: Option<HostId>,
    /// Whether the schedule is enabled.
    pub enabled: bool,
}

/// The restore drills of a new schedule.
pub fn default_drill_cron() -> String {
    "0 4 * * 0".to_owned()
}

/// A snapshot schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Schedule {
    /// ID.
    pub id: ScheduleId,
    /// The cluster.
    pub cluster: ClusterId,
    /// Schedule settings.
    #[serde(rename = "given")]
    pub settings: NewSchedule,
    /// Creation time.
    pub at: Timestamp,
    /// Time of the next run, without jitter; null if disabled.
    pub next_at: Option<Timestamp>,
    /// Start time of the last run.
    pub last_at: Option<Timestamp>,
    /// Time of the next restore drill; null if drills are disabled.
    pub next_drill_at: Option<Timestamp>,
    /// Restore drills cannot run, because the backup storage is encrypted and the console has no identity to decrypt
    /// it.
    #[serde(default)]
    #[serde(rename = "drills_off")]
    pub drills_disabled: bool,
}

/// An upcoming run of a cron expression.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NextRun {
    /// Time of the run.
    pub at: Timestamp,
    /// The same time in the schedule's time zone, such as `Mon 30 Nov 2026 06:00 CET`.
    pub local: String,
}
