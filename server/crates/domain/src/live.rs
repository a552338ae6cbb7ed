//! Messages on a browser tab's event stream. Each message is self-contained, so a client that missed some is up to date
//! after the next message of each type. Only operation output is replayed, by `seq`.

use crate::backups::snapshots::Snapshot;
use crate::clusters::journal::MemberJournal;
use crate::clusters::{ClusterEvent, ClusterView};
use crate::ids::{ClusterId, HostId, OperationId, SnapshotId};
use crate::keys::KeyWatchEvents;
use crate::operations::approval::ApprovalRequest;
use crate::operations::bulk_hosts::BulkCheckProgress;
use crate::operations::{LogEntry, OperationSummary, OutputLine, StepState};
use serde::{Deserialize, Serialize};

/// An event stream message. The SSE event name is its `type`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum LiveMessage {
    /// First message on every connection.
    Hello {
        /// The console's version. A page from a different version offers to reload.
        version: String,
    },
    /// The complete state of a cluster.
    Cluster {
        /// The cluster's current state.
        view: Box<ClusterView>,
    },
    /// A cluster was removed from the console.
    ClusterGone {
        /// ID of the removed cluster.
        cluster: ClusterId,
    },
    /// A cluster event occurred.
    ClusterEvent {
        /// The new event.
        event: ClusterEvent,
    },
    /// An operation's progress changed.
    Operation {
        /// Operation summary.
        summary: OperationSummary,
        /// State of each step.
        steps: Vec<StepState>,
        /// The log entry that caused the change, if any.
        entry: Option<LogEntry>,
    },
    /// Output of an operation that the client subscribes to.
    Output {
        /// ID of the operation that produced the output.
        operation: OperationId,
        /// The new output lines.
        lines: Vec<OutputLine>,
    },
    /// New journal lines from a member of the subscribed cluster, sent at most once per second. The first message
    /// contains the most recent lines.
    Journal {
        /// ID of the member's cluster.
        cluster: ClusterId,
        /// The member and its new journal lines.
        journal: MemberJournal,
    },
    /// Key changes under the watched prefix, sent at most five times per second.
    Keys {
        /// ID of the watched cluster.
        cluster: ClusterId,
        /// The watch events.
        news: KeyWatchEvents,
    },
    /// An approval request was created or decided.
    Approval {
        /// The current state of the request.
        request: ApprovalRequest,
    },
    /// A host changed and should be reloaded.
    HostChanged {
        /// ID of the changed host.
        host: HostId,
    },
    /// A bulk host check made progress or finished.
    HostSweep {
        /// Progress of the check.
        sweep: BulkCheckProgress,
    },
    /// A snapshot started, made progress (sent at most once per second), finished or changed.
    Snapshot {
        /// The current state of the snapshot.
        snapshot: Box<Snapshot>,
    },
    /// A snapshot was deleted.
    SnapshotGone {
        /// ID of the deleted snapshot.
        snapshot: SnapshotId,
    },
    /// A console backup finished or the schedule changed. Console backups should be reloaded.
    ConsoleBackups,
    /// Findings changed and should be reloaded. Sent about once per second at most.
    Findings,
    /// The number of alerts changed. It is 0 after `hello`. Only browser tabs receive this message.
    AlertCount {
        /// The firing alerts that the user can see and that no silence covers.
        count: u32,
    },
    /// The session ended (logout, disabled account, role change or expiry). The stream closes after this message.
    Goodbye {
        /// Why the session ended.
        reason: String,
    },
}
