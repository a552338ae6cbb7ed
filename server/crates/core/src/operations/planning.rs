//! Tracks the plans that are being created, so that a wizard can show which hosts its plan is waiting for,
//! and those that were shown, so that a start can say what has changed.

use super::Operations;
use crate::actor::{Actor, AuthMethod};
use crate::permit::{Permit, act};
use quorate_domain::UserId;
use quorate_domain::operations::plan::PlanView;
use quorate_domain::operations::planning::PendingPlanningHosts;
use quorate_remote::HostWaits;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Identifies who requested a plan. A user's API tokens count as separate requesters, so that a script's plans do not
/// appear in the user's browser.
type Requester = (UserId, AuthMethod);

/// The plans in progress, oldest first.
#[derive(Default)]
pub(super) struct PlansInProgress(Mutex<Vec<(Requester, HostWaits)>>);

impl PlansInProgress {
    /// Registers a plan until the result is dropped.
    pub(super) fn begin(&self, actor: &Actor) -> HostWaits {
        let waits = HostWaits::default();
        self.plans().push((requester(actor), waits.clone()));
        waits
    }

    fn latest(&self, actor: &Actor) -> PendingPlanningHosts {
        let (wanted, plans) = (requester(actor), self.plans());
        plans.iter().rfind(|(owner, _)| *owner == wanted).map(|(_, waits)| waits.pending()).unwrap_or_default()
    }

    /// Returns the plans, after dropping those that have ended or were cancelled.
    fn plans(&self) -> MutexGuard<'_, Vec<(Requester, HostWaits)>> {
        let mut plans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        plans.retain(|(_, waits)| waits.is_in_use());
        plans
    }
}

const MAX_SHOWN_PLANS: usize = 32;

/// The latest plans that were sent for review, newest first.
#[derive(Default)]
pub(super) struct ShownPlans(Mutex<VecDeque<(Requester, PlanView)>>);

impl ShownPlans {
    pub(super) fn add(&self, actor: &Actor, plan: &PlanView) {
        let mut plans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        plans.push_front((requester(actor), PlanView { runbook: String::new(), ..plan.clone() }));
        plans.truncate(MAX_SHOWN_PLANS);
    }

    pub(super) fn find(&self, actor: &Actor, digest: &str) -> Option<PlanView> {
        let plans = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        plans
            .iter()
            .find(|(owner, plan)| plan.digest == digest && *owner == requester(actor))
            .map(|(_, plan)| plan.clone())
    }
}

fn requester(actor: &Actor) -> Requester {
    (actor.user.clone(), actor.auth_method.clone())
}

impl Operations {
    /// The hosts that the caller's latest plan in progress is waiting for. Never shows another user's plan.
    pub fn planning_waits(&self, permit: &Permit<act::ViewHosts>) -> PendingPlanningHosts {
        self.plans_in_progress.latest(permit.actor())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_the_guard_unregisters_a_plan_in_progress() {
        let (plans, actor) = (PlansInProgress::default(), Actor::cli());
        let (first, _second) = (plans.begin(&actor), plans.begin(&actor));
        assert_eq!(plans.plans().len(), 2);
        drop(first);
        assert_eq!(plans.plans().len(), 1);
    }
}
