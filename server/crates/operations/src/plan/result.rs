//! What a plan does to the members.

use super::Plan;
use crate::plan::effect::{ClusterTarget, Condition, Effect};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::operations::{Disruption, OperationKind};

/// The cluster in the plan's last `MembersAgree` wait, and the members that may be down.
pub(crate) fn final_health_check_target(plan: &Plan) -> Option<(&ClusterTarget, &[String])> {
    let waits = plan.effects().filter_map(|effect| match effect {
        Effect::Wait { condition: Condition::MembersAgree { cluster, down }, .. } => Some((cluster, down.as_slice())),
        _ => None,
    });
    waits.last()
}

/// The members after the plan has run; `None` if it does not change them.
pub(crate) fn final_members(plan: &Plan) -> Option<Vec<ClusterMemberRecord>> {
    let lists = plan.effects().filter_map(|effect| match effect {
        Effect::RegisterCluster(new) => Some(new.members.clone()),
        Effect::UpdateCluster(update) => update.members.clone(),
        Effect::ForgetCluster { .. } => Some(Vec::new()),
        _ => None,
    });
    lists.last()
}

/// Whether `plan` restarts any of `members`. Some kinds do so only in certain cases, so the plan's effects count too.
pub(crate) fn restarts_members(kind: OperationKind, plan: &Plan, members: &[ClusterMemberRecord]) -> bool {
    let mut restarts = members.iter().map(|member| crate::plan::service::of(&member.layout).restart().effect);
    kind.disruption() == Disruption::Restarts || restarts.any(|restart| plan.effects().any(|effect| *effect == restart))
}
