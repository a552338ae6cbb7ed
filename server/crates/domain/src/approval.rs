//! The two-person rule: in a cluster that has it, what can destroy is asked for by one person and approved by another. Invariant:
//! a request is decided once, and never by whoever made it; a token counts as the person behind it, and a program approves nothing.
//! What the rule covers are starts ([`covers`]); what is done with an operation that runs or rests (retry, skip, undo, cancel,
//! proceed, hand over) is part of what was approved. Who may decide is asked in `core::approvals`.
//!
//! It keeps one person from a mistake and says in the trail who did what. It does not keep a global admin from making a second
//! account: who manages users can, and the trail says so. An account that is younger than a request does not count for it.

use crate::{
    ids::{ApprovalId, ClusterId, OperationId, UserId},
    plan::{OperationClass, PlanView},
    time::Timestamp,
};
use serde::{Deserialize, Serialize};

/// How long a request waits for somebody, in milliseconds: a day.
pub const WAITS_MILLIS: i64 = 86_400_000;
/// The most characters of a reason.
const REASON_MAX: usize = 300;
/// The most requests that wait in one cluster.
pub const OPEN_MAX: usize = 50;
/// The kind of a request to switch the rule off; it is no operation.
pub const RULE_OFF: &str = "two_person_rule_off";

/// Whether the rule covers the start of an operation: of the dangerous class, with a name to be typed, or one that deletes or replaces
/// keys.
pub fn covers(class: OperationClass, typed: bool, deletes: bool) -> bool {
    class == OperationClass::Dangerous || typed || deletes
}

/// A reason as it is kept: one line, trimmed.
///
/// # Errors
/// What is wrong with it, for its field.
pub fn tidy_reason(given: &str) -> Result<String, String> {
    let reason = given.trim();
    if reason.is_empty() {
        return Err("Enter a reason. It is shown to the other person and recorded in the audit log".into());
    }
    if reason.chars().count() > REASON_MAX || reason.chars().any(char::is_control) {
        return Err(format!("The reason must be one line of at most {REASON_MAX} characters"));
    }
    Ok(reason.to_owned())
}

/// Where a request stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ApprovalState {
    /// It waits for a second person.
    Open,
    /// Somebody approved it; what it asked for was started, or done, in the same moment.
    Approved,
    /// Somebody said no.
    Rejected,
    /// Whoever made it took it back.
    Withdrawn,
    /// Nobody decided in time.
    Expired,
    /// It lost its ground: whoever made it may not do it any more, or the rule was switched off.
    Void,
}

impl ApprovalState {
    /// In a word, for a person.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Approved => "approved",
            Self::Rejected => "rejected",
            Self::Withdrawn => "withdrawn",
            Self::Expired => "expired",
            Self::Void => "void",
        }
    }
}

/// A request for a second person's approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApprovalRequest {
    /// Id.
    pub id: ApprovalId,
    /// The cluster it is about.
    pub cluster: ClusterId,
    /// Its name when it was asked for.
    pub cluster_name: String,
    /// The kind of the operation, or `two_person_rule_off`.
    pub kind: String,
    /// How it can harm, and so who may decide.
    pub class: OperationClass,
    /// Title of the plan.
    pub title: String,
    /// The digest of the reviewed plan; empty for `two_person_rule_off`.
    pub digest: String,
    /// Where it stands.
    pub state: ApprovalState,
    /// Who asked, as audit rows say it.
    pub requested_by: String,
    /// The user who asked, or whose token did.
    pub user: UserId,
    /// Why.
    pub reason: String,
    /// When.
    pub requested_at: Timestamp,
    /// Until when it waits.
    pub expires_at: Timestamp,
    /// Who decided; empty while it is open.
    #[serde(default)]
    pub decided_by: String,
    /// When.
    #[serde(default)]
    pub decided_at: Option<Timestamp>,
    /// The reason of who decided, or why it is void; may be empty.
    #[serde(default)]
    pub decision: String,
    /// What was started.
    #[serde(default)]
    pub operation: Option<OperationId>,
}

impl ApprovalRequest {
    /// As it is at `now`: one whose time is over waits for nobody, whether that was noted or not.
    #[must_use]
    pub fn at(mut self, now: Timestamp) -> Self {
        if self.state == ApprovalState::Open && now >= self.expires_at {
            self.state = ApprovalState::Expired;
        }
        self
    }
}

/// What somebody may do with a request now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Decision {
    /// Approve it.
    Approve,
    /// Reject it.
    Reject,
    /// Take it back.
    Withdraw,
}

/// A request in full.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApprovalDetail {
    /// The row of the list.
    pub request: ApprovalRequest,
    /// The plan as it was reviewed; none where it is no operation.
    pub plan: Option<PlanView>,
    /// What its reader may do with it now.
    pub decisions: Vec<Decision>,
}

/// What a request's plan would be now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ApprovalCheck {
    /// Whether it is the plan that was reviewed, so that it can be approved.
    pub same: bool,
    /// The plan as it is now.
    pub plan: PlanView,
}

/// A reason for a decision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DecisionReason {
    /// Why: one line.
    pub reason: String,
}

/// What came of an approval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "outcome")]
pub enum ApprovalOutcome {
    /// The operation runs.
    Started {
        /// It.
        operation: OperationId,
    },
    /// The rule is off.
    SwitchedOff,
    /// The facts moved since the request was made: nothing was started, and this request cannot be approved any more.
    PlanChanged {
        /// The plan as it is now.
        plan: Box<PlanView>,
    },
}

/// The rule of one cluster as it is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TwoPersonRule {
    /// Whether it is on.
    pub on: bool,
    /// Why: one line.
    pub reason: String,
}

/// What came of that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TwoPersonRuleNow {
    /// Whether it is on now.
    pub on: bool,
    /// The request to switch it off, which somebody else has to approve.
    pub request: Option<ApprovalId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_covers_what_can_destroy_and_nothing_else() {
        use OperationClass::{Dangerous, Guarded};
        assert!(covers(Dangerous, false, false) && covers(Guarded, true, false) && covers(Guarded, false, true));
        assert!(!covers(Guarded, false, false), "moving a leader needs nobody else");
    }

    #[test]
    fn a_reason_is_one_bounded_line() {
        assert_eq!(tidy_reason("  disk is dying "), Ok("disk is dying".into()));
        assert!(tidy_reason(" ").is_err_and(|why| why.contains("Enter a reason")));
        assert!(tidy_reason("a\nb").is_err() && tidy_reason(&"x".repeat(301)).is_err());
        assert!(tidy_reason(&"ö".repeat(300)).is_ok(), "characters, not bytes");
    }
}
