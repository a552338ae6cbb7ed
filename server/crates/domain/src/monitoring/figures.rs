//! The key figures of a cluster's overview that its live status does not contain.

use super::history::{Metric, MetricSeries};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// How many of the newest intervals can supply a value. The last interval is often not sampled yet.
pub const RECENT_MINUTES: usize = 3;

/// The overview figures of one cluster. They are integers, which keeps floating-point formatting out of the WebAssembly
/// module. `None` means no data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverviewFigures {
    pub taken_at: Timestamp,
    /// The client requests of all members per ten seconds. This unit lets an integer hold the per-second rate to one
    /// decimal place.
    pub requests_per_ten_seconds: Option<u32>,
    /// The member with the highest WAL fsync p99, and that duration in microseconds.
    pub slowest_fsync: Option<(String, u32)>,
    /// The label and the expiry time of the certificate that expires first.
    pub next_expiry: Option<(String, Timestamp)>,
    /// The SVG paths of the database size, the request rate and the fsync latency, in a square of 100.
    pub sparklines: [String; 3],
}

impl OverviewFigures {
    /// `series` have one value per minute and end at `now`.
    pub fn new(now: Timestamp, series: &[MetricSeries], next_expiry: Option<(String, Timestamp)>) -> Self {
        let rate = latest_values(series, Metric::RequestsPerSecond).map(|(_, rate)| rate).reduce(|a, b| a + b);
        let fsync = latest_values(series, Metric::WalFsyncP99Seconds).max_by(|a, b| a.1.total_cmp(&b.1));
        Self {
            taken_at: now,
            requests_per_ten_seconds: rate.map(|rate| (rate * 10.0).round() as u32),
            slowest_fsync: fsync.map(|(member, seconds)| (member.to_owned(), (seconds * 1e6).round() as u32)),
            next_expiry,
            sparklines: [
                sparkline(series, Metric::DbSizeBytes, f64::max),
                sparkline(series, Metric::RequestsPerSecond, |a, b| a + b),
                sparkline(series, Metric::WalFsyncP99Seconds, f64::max),
            ],
        }
    }
}

/// Draws a metric from its first sample on. A minute without a sample is a gap.
fn sparkline(series: &[MetricSeries], metric: Metric, combine: fn(f64, f64) -> f64) -> String {
    let members = series.iter().filter(|series| series.metric == metric);
    let length = members.clone().map(|series| series.values.len()).min().unwrap_or(0);
    let values = (0..length).map(|minute| members.clone().filter_map(|series| series.values[minute]).reduce(combine));
    let values: Vec<Option<f64>> = values.skip_while(Option::is_none).collect();
    if values.iter().flatten().count() < 2 {
        return String::new();
    }
    let highest = values.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);

    let points = values.iter().enumerate().filter_map(|(minute, value)| {
        let command = if minute > 0 && values[minute - 1].is_some() { 'L' } else { 'M' };
        let x = 100 * minute / (values.len() - 1);
        Some(format!("{command}{x} {}h0", 100 - ((*value)? / highest * 100.0) as u32))
    });
    points.collect()
}

/// The name and the newest value of each member that has a recent value of `metric`.
fn latest_values(series: &[MetricSeries], metric: Metric) -> impl Iterator<Item = (&str, f64)> {
    series.iter().filter(move |series| series.metric == metric).filter_map(|series| {
        let value = series.values.iter().rev().take(RECENT_MINUTES).find_map(|value| *value)?;
        Some((series.member.as_str(), value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(metric: Metric, members: &[(&str, [Option<f64>; 4])]) -> OverviewFigures {
        let series: Vec<MetricSeries> = members
            .iter()
            .map(|(member, values)| MetricSeries { metric, member: (*member).to_owned(), values: values.to_vec() })
            .collect();
        OverviewFigures::new(Timestamp(0), &series, None)
    }

    #[test]
    fn request_rate_is_the_sum_of_each_members_newest_value() {
        let members = [
            ("a", [None, None, Some(90.0), Some(1.5)]),
            ("b", [None, None, Some(2.0), None]),
            ("removed", [Some(70.0), None, None, None]),
        ];
        let rate = |members| figures(Metric::RequestsPerSecond, members).requests_per_ten_seconds;
        assert_eq!(rate(&members[..]), Some(35));
        assert_eq!(rate(&members[2..]), None, "missing data is not zero");
    }

    #[test]
    fn slowest_fsync_is_the_member_with_the_highest_latest_p99() {
        let members = [("a", [None, None, None, Some(0.002)]), ("b", [None, Some(0.9), Some(0.012), None])];
        let found = figures(Metric::WalFsyncP99Seconds, &members);
        assert_eq!((found.slowest_fsync, found.requests_per_ten_seconds), (Some(("b".to_owned(), 12_000)), None));
    }

    #[test]
    fn sparkline_adds_the_members_and_keeps_gaps() {
        let members = [("a", [Some(1.0), Some(1.0), None, Some(0.0)]), ("b", [None, Some(1.0), None, None])];
        assert_eq!(figures(Metric::RequestsPerSecond, &members).sparklines, ["", "M0 50h0L33 0h0M100 100h0", ""]);
    }
}
