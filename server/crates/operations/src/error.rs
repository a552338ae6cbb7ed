//! What can go wrong before and while an operation runs, in the operator's words. The mapping to a `Problem` lives in
//! `core::error`.

use quorate_domain::{OperationId, problem::FieldError};
use quorate_remote::RemoteError;
use quorate_store::StoreError;

/// Why there is no plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The parameters are not right; messages belong at fields.
    #[error("invalid parameters")]
    Invalid(Vec<FieldError>),
    /// The parameters are not of the kind's shape.
    #[error("invalid parameters for this operation: {0}")]
    Malformed(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl PlanError {
    /// One parameter that is not right.
    pub fn field(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Invalid(vec![FieldError { field: field.into(), message: message.into() }])
    }
}

/// Why a step did not do.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// A command ended with an unexpected status.
    #[error("{stderr} (`{command}` exited with status {status})")]
    Command {
        /// The command line, as shown in the plan.
        command: String,
        /// Its status.
        status: i32,
        /// Why, in the operator's words where they are known, and the last lines it printed.
        stderr: String,
    },
    /// The host could not be worked on.
    #[error("{source}")]
    Host {
        /// Name.
        host: String,
        /// Why.
        source: RemoteError,
    },
    /// The console does not know the host any more, or may not use it.
    #[error("{host}: {reason}")]
    Inventory {
        /// Name or id.
        host: String,
        /// Why.
        reason: String,
    },
    /// A condition did not come true in time.
    #[error("timed out after {seconds} s: {last_reason}")]
    Timeout {
        /// How long.
        seconds: u32,
        /// What was seen last.
        last_reason: String,
    },
    /// The cluster answered, and not as it must.
    #[error("{0}")]
    Verify(String),
    /// The action is not possible while a member is down, and is safe to repeat.
    #[error("{0}")]
    MemberDown(String),
    /// Somebody cancelled, and the step could stop halfway.
    #[error("cancelled by a user")]
    Cancelled,
    /// A job vanished without a result (its host restarted).
    #[error(
        "{host}: the job was interrupted and left no result. Retry checks the current state and reruns the job if \
     needed"
    )]
    JobLost {
        /// Name.
        host: String,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The order of the log was wrong, or the choice is not open now.
    #[error("{0}")]
    InvalidState(String),
    /// There is no such operation.
    #[error("operation {0} not found")]
    NotFound(OperationId),
}

impl OperationError {
    /// Whether trying again soon can help without anybody doing anything.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Host { source, .. } if source.is_transient()) || matches!(self, Self::JobLost { .. })
    }
}
