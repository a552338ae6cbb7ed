//! Errors of service methods, and their conversion for users. A `Problem` never contains a driver's message or a
//! secret. The full cause chain is logged once, during the conversion.

use quorate_domain::{Problem, ProblemKind};
use quorate_operations::CallError;
use quorate_store::StoreError;
use std::error::Error;

pub use quorate_operations::error::chain;

#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// An error that is already worded for the user.
    #[error("{0}")]
    Problem(Problem),
    #[error("console database error")]
    Store(#[source] StoreError),
    /// An unexpected failure in the console. Its details are logged but not shown.
    #[error("{context}")]
    Internal {
        context: String,
        #[source]
        source: Option<Box<dyn Error + Send + Sync>>,
    },
}

impl CoreError {
    /// Creates an internal error without a source.
    pub fn internal(context: impl Into<String>) -> Self {
        Self::Internal { context: context.into(), source: None }
    }

    /// Creates an internal error with a source.
    pub fn internal_with_source(context: impl Into<String>, source: impl Error + Send + Sync + 'static) -> Self {
        Self::Internal { context: context.into(), source: Some(Box::new(source)) }
    }

    /// Creates a `NotFound` problem, such as "Host h-… not found".
    pub fn not_found(kind: &str, id: impl std::fmt::Display) -> Self {
        Problem::new(ProblemKind::NotFound, format!("{} {id} not found", capitalize(kind))).into()
    }

    pub fn conflict(title: impl Into<String>) -> Self {
        Problem::new(ProblemKind::Conflict, title).into()
    }
}

impl From<Problem> for CoreError {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl From<StoreError> for CoreError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<CoreError> for CallError {
    fn from(error: CoreError) -> Self {
        Self::console(error)
    }
}

/// Converts an error for the user, and logs the internal details once.
impl From<CoreError> for Problem {
    fn from(error: CoreError) -> Self {
        match error {
            CoreError::Problem(problem) => problem,
            CoreError::Store(error) => store_problem(error),
            error @ CoreError::Internal { .. } => {
                tracing::error!(error = chain(&error), "request failed");
                internal()
            }
        }
    }
}

fn internal() -> Problem {
    Problem::new(ProblemKind::Internal, "Internal error").with_detail("See the console's log for details.")
}

fn store_problem(error: StoreError) -> Problem {
    let message = error.to_string();
    match error {
        StoreError::Busy | StoreError::ReadOnly | StoreError::DiskFull => {
            tracing::error!(error = message, "the database rejected a write");
            Problem::new(ProblemKind::Unavailable, capitalize(&message))
        }
        StoreError::Conflict { field: "", .. }
        | StoreError::Locked { .. }
        | StoreError::InvalidLogTransition { .. } => Problem::new(ProblemKind::Conflict, capitalize(&message)),
        StoreError::Conflict { field, .. } => {
            let mut problem = Problem::field(field, capitalize(&message));
            problem.kind = ProblemKind::Conflict;
            problem
        }
        StoreError::NotFound { .. } => Problem::new(ProblemKind::NotFound, capitalize(&message)),
        error => {
            tracing::error!(error = chain(&error), "database error");
            internal()
        }
    }
}

/// Capitalizes the first letter of `text`.
pub(crate) fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// Returns the root cause of an error, usually the message from the OS or the TLS library.
pub(crate) fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_error_converted_to_a_problem_omits_the_source_error_message() {
        let cause = std::io::Error::other("secret-looking words of a driver");
        let problem = Problem::from(CoreError::internal_with_source("reading users", cause));
        assert_eq!(problem.kind, ProblemKind::Internal);
        assert!(!format!("{problem:?}").contains("driver"));
    }

    #[test]
    fn maps_disk_full_and_name_conflict_to_different_kinds() {
        let full = Problem::from(CoreError::from(StoreError::DiskFull));
        assert_eq!(full.kind, ProblemKind::Unavailable);
        assert!(full.title.starts_with("The disk"), "{}", full.title);
        let conflict = StoreError::Conflict { field: "name", message: "a user of this name is there already".into() };
        let conflict = Problem::from(CoreError::from(conflict));
        assert_eq!((conflict.kind, conflict.message_for("name").is_some()), (ProblemKind::Conflict, true));
    }

    #[test]
    fn formatted_error_chain_includes_each_source_once() {
        let error = CoreError::internal_with_source(
            "outer",
            CoreError::internal_with_source("middle", std::io::Error::other("inner")),
        );
        assert_eq!(chain(&error), "outer: middle: inner");
    }
}
