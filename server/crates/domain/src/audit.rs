//! Audit log entries, filters and integrity check results. An entry never contains a secret or a key's value.
//! `core::audit` writes the entries, and `store::audit::chain` computes the hash chain.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The outcome of an audited request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    /// Completed or accepted.
    Ok,
    /// Denied because of the role or the scope.
    Denied,
    /// Attempted and failed.
    Failed,
}

impl AuditOutcome {
    pub const ALL: [Self; 3] = [Self::Ok, Self::Denied, Self::Failed];

    /// Returns the name used in exports, queries and the UI.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Denied => "denied",
            Self::Failed => "failed",
        }
    }
}

/// An audit log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditEvent {
    /// Increasing sequence number, used as the pagination cursor.
    pub seq: i64,
    /// Time, by the console's clock.
    pub at: Timestamp,
    /// The actor: a user name, `token:<name> (<user>)`, `cli` or `console`.
    pub actor: String,
    /// The client's address, or empty.
    pub source: String,
    /// The action, as `noun.verb` (`host.trust`, `operation.start`).
    pub action: String,
    /// Name of the affected object (`lab1`, `demo`).
    pub object: String,
    /// Outcome.
    pub outcome: AuditOutcome,
    /// Details, such as the old and new role, the plan digest or the reason for a denial.
    pub detail: String,
    /// Hex SHA-256 of the previous entry's hash and this entry's fields; empty if the caller cannot view all fields.
    #[serde(default)]
    pub hash: String,
}

/// An audit log filter. Entries must match all conditions. Text matching is case-insensitive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema, utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(default)]
pub struct AuditFilter {
    /// Substring of the actor.
    #[cfg_attr(feature = "openapi", param(required = false))]
    pub actor: String,
    /// Substring of the action (`host.`, `login`).
    #[cfg_attr(feature = "openapi", param(required = false))]
    pub action: String,
    /// Substring of the object.
    #[cfg_attr(feature = "openapi", param(required = false))]
    pub object: String,
    /// Outcome.
    pub outcome: Option<AuditOutcome>,
    /// Start time, inclusive.
    pub from: Option<Timestamp>,
    /// End time, exclusive.
    pub until: Option<Timestamp>,
    /// Words that must all appear in the entry.
    #[cfg_attr(feature = "openapi", param(required = false))]
    pub text: String,
}

impl AuditFilter {
    /// Describes the filter; empty if it matches all entries.
    pub fn describe(&self) -> String {
        let text_condition = |name: &str, text: &str| (!text.is_empty()).then(|| format!("{name} {text}"));
        let time_condition = |name: &str, at: Option<Timestamp>| at.map(|at| format!("{name} {}", at.to_utc_text()));
        [
            text_condition("actor", &self.actor),
            text_condition("action", &self.action),
            text_condition("object", &self.object),
            self.outcome.and_then(|outcome| text_condition("outcome", outcome.as_str())),
            time_condition("from", self.from),
            time_condition("until", self.until),
            text_condition("text", &self.text),
        ]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
    }
}

/// One page of audit events, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditPage {
    /// The events.
    pub events: Vec<AuditEvent>,
    /// The `before` value for the next page; null on the last page.
    pub next: Option<i64>,
    /// Anchor of the newest entry, for storing outside the console: `v1:<seq>:<hash>`. Empty if the log is empty, or if
    /// the caller cannot view all fields of all entries.
    #[serde(default)]
    pub head: String,
    /// Forwarding destinations and their status.
    #[serde(default)]
    pub shipping: Vec<AuditShipping>,
    /// What the caller's permissions hide; empty if the caller sees the entire log.
    #[serde(default)]
    pub notice: String,
}

/// An external destination for audit log entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditShipping {
    /// Scheme, host and port. The path is omitted because it can contain a secret.
    pub target: String,
    /// Sequence number of the last delivered entry.
    pub shipped: i64,
    /// Number of pending entries.
    pub waiting: i64,
    /// Time of the last delivery.
    pub at: Option<Timestamp>,
    /// The current delivery error; empty if delivery works.
    pub problem: String,
    /// When delivery started failing.
    pub failing_since: Option<Timestamp>,
}

/// The result of verifying the hash chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AuditFinding {
    /// Intact: every entry matches the previous entry, and none is missing.
    #[default]
    #[serde(rename = "whole")]
    Intact,
    /// An entry or its hash was modified.
    Altered,
    /// Entries were deleted.
    Missing,
    /// The log was truncated: the entry named by the anchor no longer exists.
    CutOff,
    /// The log was rewritten: the chain is consistent, but the entry named by the anchor differs.
    Rewritten,
}

/// The result of an audit log integrity check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AuditVerdict {
    /// The first finding.
    pub finding: AuditFinding,
    /// Number of entries read.
    pub rows: i64,
    /// The first modified or missing entry.
    pub first: Option<i64>,
    /// The last missing entry.
    pub last: Option<i64>,
    /// Anchor of the newest entry, for storing outside the console: `v1:<seq>:<hash>`. Empty if the log is empty.
    pub head: String,
    /// One-sentence summary.
    pub text: String,
}

impl AuditVerdict {
    pub fn is_intact(&self) -> bool {
        self.finding == AuditFinding::Intact
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_filter_description_lists_only_the_conditions_that_are_set() {
        assert_eq!(AuditFilter::default().describe(), "");
        let filter = AuditFilter {
            actor: "anna".into(),
            outcome: Some(AuditOutcome::Denied),
            from: Some(Timestamp(0)),
            ..AuditFilter::default()
        };
        assert_eq!(filter.describe(), "actor anna, outcome denied, from 1970-01-01 00:00:00 UTC");
    }

    #[test]
    fn outcome_names_match_their_json_form() {
        for outcome in AuditOutcome::ALL {
            assert_eq!(serde_json::to_value(outcome).expect("json"), outcome.as_str());
        }
    }
}
