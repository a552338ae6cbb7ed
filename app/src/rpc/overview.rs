//! The key figures and the timeline of a cluster's overview.

pub use crate::components::clusters::timeline::{TimelineEntry, newest_entries};

use super::wire::calls;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::figures::OverviewFigures;

calls! {
    /// Returns the request rate, the fsync latency and the next certificate expiry. Sends no request to etcd.
    viewer fn cluster_figures(id: ClusterId) -> OverviewFigures;

    /// Returns the latest `limit` operations and snapshots of a cluster as timeline entries, newest first.
    viewer fn cluster_activity(id: ClusterId, limit: u32) -> Vec<TimelineEntry>;
}
