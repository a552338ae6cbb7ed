//! Findings and their settings.

use super::wire::calls;
use quorate_domain::ClusterId;
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::activity::Activity;
use quorate_domain::monitoring::findings::{
    Alert, FindingCode, FindingSettings, FindingStatus, FleetFindings, NewSilence, Queue, RevertPreview, Silence,
    Thresholds,
};
use serde::{Deserialize, Serialize};

pub const ALERTS_PER_PAGE: u32 = 100;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AlertsPage {
    pub firing: Vec<Alert>,
    pub resolved: Vec<Alert>,
    /// The current findings of the firing alerts. The fix that an alert has stored may no longer be safe.
    pub findings: Vec<FindingStatus>,
    pub silences: Vec<Silence>,
}

calls! {
    /// `before` is the ID of the last resolved alert on the previous page.
    viewer fn alerts(before: Option<i64>) -> AlertsPage;

    operator fn create_silence(silence: NewSilence) -> ();

    operator fn end_silence(id: SilenceId) -> ();

    /// Returns the latest activity sample, and keeps the sampling going.
    viewer fn activity_sample(id: ClusterId) -> Activity;

    /// The most urgent findings of all clusters.
    viewer fn fleet_findings() -> FleetFindings;

    /// Returns the findings of one cluster. A removed cluster gives an empty list instead of an error, because open pages
    /// may still request its findings.
    viewer fn cluster_findings(id: ClusterId) -> Vec<FindingStatus>;

    /// Dismisses a cluster's findings that have this code, or shows them again if `dismissed` is false.
    operator fn dismiss_finding(id: ClusterId, code: FindingCode, dismissed: bool) -> ();

    /// Accepts the loss that a finding reports, and returns the remaining findings.
    admin fn accept_loss(id: ClusterId, code: FindingCode, subject: String) -> Vec<FindingStatus>;

    /// Returns the folders that are marked as queues.
    viewer fn cluster_queues(id: ClusterId) -> Vec<Queue>;

    /// Marks a folder as a queue or removes the mark, and returns the remaining findings.
    admin fn set_queue(id: ClusterId, queue: Queue, is_queue: bool) -> Vec<FindingStatus>;

    /// Returns the thresholds at which a cluster's findings are raised, and its metrics URL.
    viewer fn cluster_thresholds(id: ClusterId) -> FindingSettings;

    /// Replaces a cluster's thresholds and metrics URL.
    operator fn set_thresholds(id: ClusterId, values: Thresholds, metrics_url: String, version: EditVersion) -> ();

    /// The changes of files that can be reverted. `inspect` reads the hosts first.
    operator fn revert_previews(id: ClusterId, inspect: bool) -> Vec<RevertPreview>;

    /// Inspects the members' hosts now, and returns the resulting findings.
    operator fn diagnose_cluster(id: ClusterId) -> Vec<FindingStatus>;
}
