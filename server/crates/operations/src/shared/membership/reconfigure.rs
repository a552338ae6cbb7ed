//! Changes the settings of one member right before its restart, so that a value that etcd rejects reaches no other
//! member.

use super::{ClusterMember, PlanningContext};
use crate::plan::effect::Action;
use crate::plan::steps::{ReversibleActions, start_marker};
use crate::plan::{Lane, Step};

/// Returns the actions that must precede a restart of `member`, and the restart with its health check.
pub(crate) fn guarded_restart(context: &PlanningContext, member: &ClusterMember) -> (Vec<Action>, Vec<Action>) {
    guarded_restart_after(context, &[], member)
}

/// Like [`guarded_restart`], after earlier steps have waited for the `recovered` members.
pub(crate) fn guarded_restart_after(
    context: &PlanningContext,
    recovered: &[String],
    member: &ClusterMember,
) -> (Vec<Action>, Vec<Action>) {
    let (target, mut down) = (context.target(), context.down_member_names());
    down.retain(|name| !recovered.contains(name));
    let guard = super::pre_restart_actions(&target, member, super::is_outage_in(&context.roster_after(recovered), 0));
    (guard, [vec![member.service().reset_failure()], super::restart_actions(&target, &down, member)].concat())
}

/// Skips `guard` if `member` is down. The guard needs quorum, and a two-member cluster has no quorum until that member
/// is back.
pub(crate) fn skip_if_member_down(guard: &[Action], member: &ClusterMember) -> Vec<Action> {
    let down = member.service().is_not_ready();
    guard.iter().map(|action| action.clone().unless(down.clone())).collect()
}

/// A step that writes `files` and restarts the member. Its rollback, which also follows a failure, restarts it with the
/// old files.
pub(crate) fn write_and_restart_step(
    context: &PlanningContext,
    member: &ClusterMember,
    files: ReversibleActions,
    (key, title): (&str, String),
    token: &str,
) -> Result<Step, String> {
    let (guard, restart) = guarded_restart(context, member);
    let (marker, not_started) = start_marker(token, key);
    let lane = Lane {
        location: member.location().ok_or("host not reachable")?,
        unless: None,
        actions: [guard.clone(), marker.actions, files.actions, restart.clone()].concat(),
        undo: [files.undo, skip_if_member_down(&guard, member), restart, marker.undo].concat(),
        rolls_back: true,
        undo_unless: Some(not_started),
        diagnose: vec![member.service().log_tail_command()],
    };
    Ok(Step::new(format!("{key}_{}", member.name()), title, vec![lane]))
}
