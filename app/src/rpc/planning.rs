//! The progress of a plan that is being created.

use super::wire::calls;
use quorate_domain::operations::planning::PendingPlanningHosts;

calls! {
    /// Returns the hosts that the caller's latest plan request is waiting for.
    viewer fn planning_progress() -> PendingPlanningHosts;
}
