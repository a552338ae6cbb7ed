//! Approval requests and the two-person rule.

use super::wire::calls;
use quorate_domain::operations::approval::{ApprovalDetail, ApprovalRequest};
use quorate_domain::{ApprovalId, ClusterId, OperationId};
use serde::{Deserialize, Serialize};

/// The result of an approval: `ApprovalOutcome` as a flat struct. Deserializing the tagged enum would need serde's
/// buffering code, which enlarges the wasm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApprovalResult {
    /// The operation that was started, if any.
    pub operation: Option<OperationId>,
    /// The plan has changed since the request, so nothing was started.
    pub plan_changed: bool,
}

calls! {
    /// Lists the approval requests of one cluster or of all clusters, open requests first.
    viewer fn approvals(cluster: Option<ClusterId>) -> Vec<ApprovalRequest>;

    viewer fn approval(id: ApprovalId) -> ApprovalDetail;

    /// Whether the plan of an approval request is unchanged since its review.
    operator fn check_approval(id: ApprovalId) -> bool as Plan;

    /// Approves another user's request.
    operator fn approve(id: ApprovalId, reason: String) -> ApprovalResult as Plan;

    /// Rejects another user's request.
    operator fn reject(id: ApprovalId, reason: String) -> ();

    /// Withdraws the caller's own request.
    operator fn withdraw(id: ApprovalId) -> ();

    /// Enables the two-person rule for a cluster, or requests approval to disable it. Returns the ID of that request.
    admin fn set_two_person_rule(cluster: ClusterId, on: bool, reason: String) -> Option<ApprovalId>;
}
