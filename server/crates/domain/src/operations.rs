//! The lifecycle of an operation: states, log entries and their valid order. The state is derived only from the log
//! (see `progress`); the database column is a cache. The `operations` crate runs operations.

pub mod acceptance;
pub mod adopt;
pub mod approval;
pub mod bulk_hosts;
pub mod capabilities;
mod check_kind;
mod claims;
pub mod cleanup;
pub mod clients;
pub mod defrag_schedule;
pub mod followup;
pub mod host_history;
pub mod host_maintenance;
pub mod host_task;
pub mod install;
pub(crate) mod kind;
pub mod membership;
pub mod moves;
pub mod plan;
pub mod planning;
pub mod preflight;
mod progress;
pub mod restore;
pub mod revert;
mod step_progress;
pub mod tls;
pub mod upgrade;

pub use claims::{ClaimHolder, Takeover};
pub use kind::{
    Access, Changes, Disruption, KindProperties, OperationKind, OperationParams, Outage, Outcome, ReferencedResources,
    Replaces,
};
pub use progress::{Progress, available_actions};
pub use step_progress::{StepProgress, format_thousands};

use crate::ids::{ApprovalId, ClusterId, OperationId};
use crate::time::Timestamp;
use plan::{OperationClass, PlanView};
use serde::{Deserialize, Serialize};

/// The state of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OperationState {
    /// Steps are running.
    Running,
    /// Stopping after the current step, or sooner during a bulk key step or a long wait.
    Cancelling,
    /// Paused until a user confirms the next step. Available actions: `proceed`, `undo`, `hand_over`.
    Waiting,
    /// Paused because a step failed or the operation was cancelled. Available actions: `retry`, `skip` (if the step
    /// allows it), `undo`, `hand_over`.
    Stuck,
    /// Rolling back.
    Undoing,
    /// Completed and verified.
    Done,
    /// Rolled back.
    #[serde(rename = "unwound")]
    RolledBack,
    /// Ended by the "Finish manually" action. The remaining steps are available as a runbook.
    #[serde(rename = "handed_over")]
    FinishedManually,
}

impl OperationState {
    /// Whether the operation has not ended. Until it ends, it keeps its cluster and hosts locked against other
    /// operations.
    pub fn is_unfinished(self) -> bool {
        !matches!(self, Self::Done | Self::RolledBack | Self::FinishedManually)
    }

    /// Whether the engine is running steps or rollback actions.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Cancelling | Self::Undoing)
    }

    /// The label shown to users.
    pub fn label(self) -> &'static str {
        match self {
            Self::Running => "Running",
            Self::Cancelling => "Cancelling",
            Self::Waiting => "Awaiting confirmation",
            Self::Stuck => "Paused",
            Self::Undoing => "Rolling back",
            Self::Done => "Done",
            Self::RolledBack => "Rolled back",
            Self::FinishedManually => "Manual completion",
        }
    }

    /// Returns the name that is stored in the database.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Cancelling => "cancelling",
            Self::Waiting => "waiting",
            Self::Stuck => "stuck",
            Self::Undoing => "undoing",
            Self::Done => "done",
            Self::RolledBack => "unwound",
            Self::FinishedManually => "handed_over",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [
            Self::Running,
            Self::Cancelling,
            Self::Waiting,
            Self::Stuck,
            Self::Undoing,
            Self::Done,
            Self::RolledBack,
            Self::FinishedManually,
        ]
        .into_iter()
        .find(|s| s.as_str() == name)
    }
}

/// The type of an entry in an operation's append-only log. An entry is written before its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LogKind {
    /// A step started or restarted.
    Started,
    /// A step succeeded.
    Succeeded,
    /// A step failed; `detail` contains the error.
    Failed,
    /// The next step requires confirmation; `detail` contains the prompt.
    Paused,
    /// A user confirmed the step.
    Proceeded,
    /// A user skipped a failed step.
    Skipped,
    /// A user requested cancellation, after the current step or during it if possible.
    CancelRequested,
    /// The operation stopped after a cancellation request.
    Cancelled,
    /// A user retried the operation.
    Retried,
    /// A user requested a rollback.
    UndoRequested,
    /// The rollback of a step started.
    UndoStarted,
    /// A step was rolled back.
    UndoFinished,
    /// The rollback of a step failed.
    UndoFailed,
    /// The console was restored from a backup. Later progress is unknown, so the operation is paused for review.
    Restored,
    /// A user chose to finish the operation manually with the runbook.
    #[serde(rename = "handed_over")]
    FinishedManually,
}

impl LogKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Paused => "paused",
            Self::Proceeded => "proceeded",
            Self::Skipped => "skipped",
            Self::CancelRequested => "cancel_requested",
            Self::Cancelled => "cancelled",
            Self::Retried => "retried",
            Self::UndoRequested => "undo_requested",
            Self::UndoStarted => "undo_started",
            Self::UndoFinished => "undo_finished",
            Self::UndoFailed => "undo_failed",
            Self::Restored => "restored",
            Self::FinishedManually => "handed_over",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        [
            Self::Started,
            Self::Succeeded,
            Self::Failed,
            Self::Paused,
            Self::Proceeded,
            Self::Skipped,
            Self::CancelRequested,
            Self::Cancelled,
            Self::Retried,
            Self::UndoRequested,
            Self::UndoStarted,
            Self::UndoFinished,
            Self::UndoFailed,
            Self::Restored,
            Self::FinishedManually,
        ]
        .into_iter()
        .find(|k| k.as_str() == name)
    }
}

/// An entry in an operation's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogEntry {
    /// Sequence number within the operation, starting at 1.
    pub seq: u32,
    /// Time of the entry.
    pub at: Timestamp,
    /// Step index; the next step for entries about the whole operation.
    pub step: u32,
    /// Entry type.
    pub kind: LogKind,
    /// The error message, or the user who took the action.
    pub detail: String,
}

/// The state of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// Not started.
    #[default]
    Waiting,
    /// Started and not known to have finished.
    Running,
    /// Completed.
    Done,
    /// Failed.
    Failed,
    /// Started, then interrupted by a cancellation.
    Stopped,
    /// Skipped by a user.
    Skipped,
    /// Rolling back.
    Undoing,
    /// Rolled back.
    Undone,
    /// Rollback failed.
    UndoFailed,
}

/// An action on an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = Choice))]
pub enum OperationAction {
    /// Continue with the step that awaits confirmation.
    Proceed,
    /// Resume the operation, or retry the failed step.
    Retry,
    /// Skip the failed step.
    Skip,
    /// Roll back the operation.
    Undo,
    /// Stop after the current step, or sooner during a bulk key step or a long wait.
    Cancel,
    /// Finish manually: end the operation and provide the remaining steps as a runbook.
    #[serde(rename = "hand_over")]
    FinishManually,
}

impl OperationAction {
    /// Returns the name used in URL paths.
    pub fn as_str(self) -> &'static str {
        match self {
            OperationAction::Proceed => "proceed",
            OperationAction::Retry => "retry",
            OperationAction::Skip => "skip",
            OperationAction::Undo => "undo",
            OperationAction::Cancel => "cancel",
            OperationAction::FinishManually => "hand-over",
        }
    }
}

/// An operation summary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OperationSummary {
    /// Operation ID, assigned by the console.
    pub id: OperationId,
    /// Operation kind, such as `install_cluster`.
    pub kind: String,
    /// Title of the plan.
    pub title: String,
    /// Current state of the operation.
    pub state: OperationState,
    /// The affected cluster, once it exists.
    pub cluster: Option<ClusterId>,
    /// Who started the operation.
    pub actor: String,
    /// Who approved the operation under the two-person rule; otherwise empty.
    #[serde(default)]
    pub approved_by: String,
    /// Start time.
    pub started_at: Timestamp,
    /// Time of the last state change.
    pub updated_at: Timestamp,
    /// Number of completed or skipped steps.
    pub steps_done: u32,
    /// Total number of steps.
    pub steps_total: u32,
    /// Title of the current step.
    pub current: String,
    /// Why the operation is paused or waiting, or what is still wrong after it is done or rolled back; otherwise empty.
    pub reason: String,
    /// Whether the operation is paused because its rollback failed. `retry` then continues the rollback. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rollback_failed: bool,
    /// Whether the result was still valid 30 seconds after completion; null until then.
    #[serde(default)]
    #[serde(rename = "soaked")]
    pub recheck_passed: Option<bool>,
    /// The other clusters that the operation locks, because it takes down hosts that they share.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_clusters: Vec<ClusterId>,
    /// The host that may be down during the current step of `maintain_host` or `reboot_hosts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintained_host: Option<crate::HostId>,
}

impl OperationSummary {
    /// Whether the operation has ended, and `reason` says what is still wrong.
    pub fn has_problem(&self) -> bool {
        !self.state.is_unfinished() && !self.reason.is_empty()
    }

    pub fn state_label(&self) -> &'static str {
        match self.state {
            OperationState::Done if self.has_problem() => "Done with problems",
            OperationState::RolledBack if self.has_problem() => "Rolled back with problems",
            OperationState::Stuck if self.rollback_failed => "Rollback failed",
            state => state.label(),
        }
    }

    /// The label of the button that resumes a paused operation, which names the direction.
    pub fn retry_label(&self) -> &'static str {
        if self.rollback_failed { "Retry rollback" } else { "Retry" }
    }

    /// Whether restored or recovered data waits to be opened to clients.
    pub fn waits_to_open(&self) -> bool {
        self.state == OperationState::Waiting
            && OperationKind::parse(&self.kind).is_some_and(|kind| kind.properties().blocks_snapshots)
    }

    pub fn clusters(&self) -> impl Iterator<Item = &ClusterId> {
        self.cluster.iter().chain(&self.other_clusters)
    }

    pub fn locks(&self, cluster: &ClusterId) -> bool {
        self.clusters().any(|locked| locked == cluster)
    }
}

/// Details of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OperationDetail {
    /// The operation's kind, state and progress.
    pub summary: OperationSummary,
    /// The reviewed plan.
    pub plan: PlanView,
    /// State of each step.
    pub steps: Vec<StepState>,
    /// The operation's log of step results and user actions.
    pub log: Vec<LogEntry>,
    /// Output so far, oldest first.
    pub output: Vec<OutputLine>,
    /// The actions that the caller can take.
    pub choices: Vec<OperationAction>,
    /// Operation class.
    pub class: OperationClass,
    /// Whether the result was still valid 30 seconds after completion; null until then.
    #[serde(rename = "soaked")]
    pub recheck_passed: Option<bool>,
    /// The approval request, if the operation required one.
    #[serde(default)]
    pub approval: Option<ApprovalId>,
    /// Whether a cleanup has deleted files that this restore left, so that it cannot be reverted.
    #[serde(default)]
    pub cleaned_up: bool,
    /// When the operation began to stop the members. Omitted unless restored data waits to be opened to clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed_since: Option<Timestamp>,
}

impl OperationDetail {
    /// The loss that a rollback request must accept now.
    pub fn rollback_harm(&self) -> Option<&str> {
        let progress = Progress { state: self.summary.state, steps: self.steps.clone() };
        let has_actions = |step: usize| self.plan.steps.get(step).is_some_and(|step| !step.undo.is_empty());
        self.plan.rollback_harm.as_deref().filter(|_| progress.would_begin_rollback(has_actions))
    }
}

/// A line of output from a step or from the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OutputLine {
    /// Increasing sequence number within the operation.
    pub seq: i64,
    /// Time of the output.
    pub at: Timestamp,
    /// Step index.
    pub step: u32,
    /// Host name, or empty.
    pub host: String,
    /// The text, redacted, at most 4 KiB.
    pub text: String,
    /// The progress that this line reports, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<StepProgress>,
}
