//! The last hour of a cluster in numbers. Invariant: pure; a point is what was known in its step, and nothing where nothing was:
//! a gap is never drawn over. Gathering them is `core::live`'s.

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

/// The least, the newest and the greatest of some points.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The least.
    pub least: u32,
    /// The newest.
    pub now: u32,
    /// The greatest.
    pub most: u32,
}

/// The span of a measure; none before there are two points, from which on there is something to see.
pub fn span(points: &[Option<u32>]) -> Option<Span> {
    let known = || points.iter().copied().flatten();
    if known().count() < 2 {
        return None;
    }
    Some(Span { least: known().min()?, now: known().next_back()?, most: known().max()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_point_is_no_trend() {
        assert_eq!(span(&[None, Some(3), None]), None);
        assert_eq!(span(&[]), None);
    }

    #[test]
    fn a_gap_is_passed_over() {
        let span = span(&[Some(5), None, Some(9), Some(2), None]).expect("a span");
        assert_eq!((span.least, span.now, span.most), (2, 2, 9));
    }
}
