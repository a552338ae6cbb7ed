//! Planning and execution errors. `core::error` maps them to a `Problem`.

use quorate_domain::OperationId;
use quorate_domain::problem::FieldError;
use quorate_remote::RemoteError;
use quorate_store::StoreError;

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// Validation failed, with a message for each invalid field.
    #[error("invalid parameters")]
    Invalid(Vec<FieldError>),
    /// The parameters do not match the schema of the operation kind.
    #[error("invalid parameters for this operation: {0}")]
    Malformed(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl PlanError {
    pub fn field(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Invalid(vec![FieldError { field: field.into(), message: message.into() }])
    }
}

#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// A command ended with an unexpected status.
    #[error("{stderr} (`{command}` exited with status {status})")]
    Command {
        /// The command line, as shown in the plan.
        command: String,
        status: i32,
        /// An explanation, if one is known, and the last lines of output.
        stderr: String,
    },
    /// An SSH connection or remote command failed.
    #[error("{source}")]
    Host { host: String, source: RemoteError },
    /// The host is no longer in the inventory, or the console may not use it.
    #[error("{host}: {reason}")]
    Inventory {
        /// The host's name or ID.
        host: String,
        reason: String,
    },
    /// A condition was not met before the deadline.
    #[error("timed out after {seconds} s: {last_reason}")]
    Timeout {
        seconds: u32,
        /// The last observed reason.
        last_reason: String,
    },
    /// A check failed, or the cluster's response was not the expected one.
    #[error("{0}")]
    Verify(String),
    /// The action is not possible while a member is down, and is safe to repeat.
    #[error("{0}")]
    MemberDown(String),
    /// A user cancelled the operation, and the step stopped midway.
    #[error("cancelled by a user")]
    Cancelled,
    /// A job vanished without a result (its host restarted).
    #[error(
        "{host}: the job was interrupted and left no result. Retry checks the current state and reruns the job if \
     needed"
    )]
    JobLost { host: String },
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The log is out of order, or the action is not allowed in the current state.
    #[error("{0}")]
    InvalidState(String),
    #[error("operation {0} not found")]
    NotFound(OperationId),
}

impl OperationError {
    /// Whether a retry can succeed without user intervention.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Host { source, .. } if source.is_transient()) || matches!(self, Self::JobLost { .. })
    }
}
