//! The host list, bulk checks, labels and host events.

use super::wire::calls;
use quorate_domain::HostId;
use quorate_domain::edits::EditVersion;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::bulk_hosts::{BulkCheckProgress, HostSelection};
use quorate_domain::operations::host_history::HostEvent;
use serde::{Deserialize, Serialize};

/// The number of host events per page.
pub const EVENT_PAGE_SIZE: u32 = 30;

/// All data for the host list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostsPage {
    pub hosts: Vec<HostSummary>,
    /// The progress of the bulk host check.
    pub sweep: BulkCheckProgress,
}

calls! {
    viewer fn all_hosts() -> HostsPage;

    /// Returns the hosts with these IDs. Unknown IDs are skipped.
    viewer fn hosts_by_id(ids: Vec<HostId>) -> Vec<HostSummary>;

    /// Returns the IDs of those hosts that can be offered as members: reachable over SSH now, and without Patroni.
    operator fn reachable_hosts(ids: Vec<HostId>) -> Vec<HostId>;

    /// Returns the progress of the bulk host check.
    viewer fn get_host_sweep() -> BulkCheckProgress;

    /// Starts a bulk host check.
    operator fn check_hosts(wanted: HostSelection) -> BulkCheckProgress;

    /// Cancels the bulk host check.
    operator fn cancel_host_sweep() -> BulkCheckProgress;

    /// Sets and removes labels on several hosts. Returns the number of hosts that changed.
    admin fn label_hosts(wanted: HostSelection, set: Vec<String>, drop: Vec<String>) -> u32;

    /// Replaces a host's labels.
    admin fn set_host_labels(id: HostId, labels: Vec<String>, version: EditVersion) -> ();

    /// Returns a page of a host's events that are older than the cursor `before`.
    viewer fn host_events(id: HostId, before: Option<String>) -> Vec<HostEvent>;
}
