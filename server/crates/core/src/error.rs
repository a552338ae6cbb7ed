//! What can go wrong in a service method, and what a person is told of it. Invariant: a `Problem` never carries a
//! driver's text or a secret; the whole cause chain is logged once, here, when the problem is made.

use quorate_domain::{Problem, ProblemKind};
use quorate_store::StoreError;
use std::{error::Error, fmt::Write as _};

/// Why a service method failed.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// A refusal or a fault that is already in the operator's words.
    #[error("{0}")]
    Problem(Problem),
    /// The console's own storage.
    #[error("console database error")]
    Store(#[source] StoreError),
    /// A fault of the console itself.
    #[error("{context}")]
    Internal {
        /// What was being done.
        context: String,
        /// Why it failed.
        #[source]
        source: Option<Box<dyn Error + Send + Sync>>,
    },
}

impl CoreError {
    /// A fault without a deeper cause.
    pub fn internal(context: impl Into<String>) -> Self {
        Self::Internal { context: context.into(), source: None }
    }

    /// A fault with its cause.
    pub fn caused(context: impl Into<String>, source: impl Error + Send + Sync + 'static) -> Self {
        Self::Internal { context: context.into(), source: Some(Box::new(source)) }
    }

    /// A `NotFound` problem: "Host h-… not found".
    pub fn not_found(kind: &str, id: impl std::fmt::Display) -> Self {
        Problem::new(ProblemKind::NotFound, format!("{} {id} not found", capitalize(kind))).into()
    }

    /// A `Conflict` problem.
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

/// The one place where a fault becomes words for a person; what lies behind it goes to the log, once.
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
        StoreError::Conflict { field: "", .. } | StoreError::Claimed { .. } | StoreError::IllegalOrder { .. } => {
            Problem::new(ProblemKind::Conflict, capitalize(&message))
        }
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

/// `text` with a capital letter at its start.
pub(crate) fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// All layers of an error in one line, outermost first.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let _ = write!(text, ": {cause}");
        next = cause.source();
    }
    text
}

/// The innermost cause of an error, which is the system's or TLS's own word; the error itself where there is no other.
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
    fn problem_does_not_expose_the_driver_message() {
        let cause = std::io::Error::other("secret-looking words of a driver");
        let problem = Problem::from(CoreError::caused("reading users", cause));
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
    fn chain_includes_each_source_once() {
        let error = CoreError::caused("outer", CoreError::caused("middle", std::io::Error::other("inner")));
        assert_eq!(chain(&error), "outer: middle: inner");
    }
}
