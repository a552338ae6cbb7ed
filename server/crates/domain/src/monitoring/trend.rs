//! A cluster's metrics for the last hour. An interval without data is `None` and is never interpolated. `core` collects
//! the samples.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Time series of cluster metrics, oldest point first. All series have the same length.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Trend {
    /// End time of the latest interval.
    pub until: Timestamp,
    /// Interval length in seconds.
    pub step_seconds: u32,
    /// Size of the largest member database in KiB.
    pub db_kib: Vec<Option<u32>>,
    /// Revisions per 1000 seconds.
    pub revision_rate: Vec<Option<u32>>,
    /// 99th percentile of WAL fsync or backend commit latency in microseconds; the highest value of any member.
    pub commit_micros: Vec<Option<u32>>,
    /// 99th percentile of peer round-trip time in microseconds; the highest value of any peer.
    pub rtt_micros: Vec<Option<u32>>,
}
