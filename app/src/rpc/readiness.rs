//! A cluster's readiness list, and the steps that need no form.

use super::wire::calls;
use quorate_domain::monitoring::readiness::{Readiness, StepCode};
use quorate_domain::{ClusterId, VaultId};

calls! {
    /// Returns `None` for a removed cluster, because an open page may still request its list.
    viewer fn readiness(id: ClusterId) -> Option<Readiness>;

    /// Marks a step as not needed, or as needed again.
    operator fn set_step_needed(id: ClusterId, step: StepCode, is_needed: bool) -> ();

    /// Makes a schedule of the cluster write to `vault`, and runs it now.
    admin fn back_up_to(id: ClusterId, vault: VaultId) -> ();

    /// Schedules restore drills and runs one, after a snapshot if there is none.
    admin fn test_restore(id: ClusterId) -> ();
}
