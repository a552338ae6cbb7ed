//! Errors and exit statuses.

use super::print;
use quorate_domain::{Problem, ProblemKind};
use std::error::Error;
use std::process::ExitCode;

/// The exit status of a command that did not succeed. Scripts depend on these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Error = 1,
    /// clap exits with the same status for invalid arguments.
    Usage = 2,
    Refused = 3,
    Paused = 4,
    Unhealthy = 5,
    AwaitingApproval = 6,
    NotBack = 7,
}

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) status: Status,
    pub(super) message: String,
}

impl Failure {
    pub(super) fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(super) fn error(message: impl Into<String>) -> Self {
        Self::new(Status::Error, message)
    }

    /// An error with the text of `cause` and of all its sources.
    pub(super) fn with_cause(context: &str, cause: &dyn Error) -> Self {
        let mut message = format!("{context}: {cause}");
        let mut source = cause.source();
        while let Some(inner) = source {
            message = format!("{message}: {inner}");
            source = inner.source();
        }
        Self::error(message)
    }

    /// Names the flag `--accept` where the server's advice names the API's parameter.
    pub(super) fn with_accept_flag(self) -> Self {
        Self::new(self.status, self.message.replace("(accept=", "(--accept "))
    }

    /// Appends a line to the message.
    pub(super) fn with_hint(self, hint: &str) -> Self {
        Self::new(self.status, format!("{}\n{hint}", self.message))
    }

    /// Prints the message, and returns the exit status.
    pub(super) fn report(self) -> ExitCode {
        print::stderr(&format!("quorate: {}", self.message));
        ExitCode::from(self.status as u8)
    }
}

impl From<Problem> for Failure {
    fn from(Problem { kind, title, detail, fields, .. }: Problem) -> Self {
        // The title of a validation error repeats its first field's message.
        let repeats_field = fields.iter().any(|error| error.message == title);
        let mut lines = if repeats_field { Vec::new() } else { vec![title] };
        lines.extend(fields.iter().map(|error| match error.field.as_str() {
            "" => error.message.clone(),
            field => format!("{field}: {}", error.message),
        }));
        lines.extend((!detail.is_empty()).then_some(detail));
        let is_refused = matches!(kind, ProblemKind::Invalid | ProblemKind::Conflict);
        Self::new(if is_refused { Status::Refused } else { Status::Error }, lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::operations::acceptance::PLAIN_HTTP_CLIENTS;

    #[test]
    fn a_validation_error_is_printed_once() {
        let failure = Failure::from(Problem::field("quota", "Enter a number").with_detail("The unit is bytes."));
        assert_eq!(failure.message, "quota: Enter a number\nThe unit is bytes.");
        assert_eq!(failure.status, Status::Refused);
        assert_eq!(Failure::from(Problem::new(ProblemKind::NotFound, "Host not found")).message, "Host not found");
    }

    #[test]
    fn advice_to_accept_a_check_names_the_flag() {
        let failure = Failure::error(PLAIN_HTTP_CLIENTS.failure("", "plain HTTP", "Switch").advice).with_accept_flag();
        assert!(failure.message.ends_with("(--accept plain_http_clients)"), "{failure:?}");
    }
}
