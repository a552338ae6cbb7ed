//! Changes the settings of one member right before its restart, so that a value that etcd rejects reaches no other member.

use super::{PlanningContext, Seat};
use crate::{
    effect::{Action, Condition, Run},
    plan::{Lane, Step},
    steps::{Part, begun, service},
};

/// The actions that must precede a restart of `seat`, and the restart with its health gate.
pub(crate) fn guarded_restart(scene: &PlanningContext, seat: &Seat) -> (Vec<Action>, Vec<Action>) {
    let target = scene.target();
    let guard = super::before_restart(&target, seat, super::restart_is_an_outage(scene, 0));
    let reset = Run::new(["systemctl", "reset-failed", &seat.layout().unit]).also_ok(1);
    (guard, [vec![reset.into()], super::restarted(&target, &scene.down(), seat)].concat())
}

/// Skips `guard` for a member that is down. The guard needs quorum, and a cluster of two has none until that member is back.
pub(crate) fn while_running(guard: &[Action], seat: &Seat) -> Vec<Action> {
    let down =
        Condition::succeeds(["/bin/sh", "-c", "! systemctl is-active --quiet \"$1\"", "sh", &seat.layout().unit]);
    guard.iter().map(|action| action.clone().unless(down.clone())).collect()
}

/// A step that writes `files` and restarts the member. Its rollback, which also follows a failure, restarts it with the old files.
///
/// # Errors
/// The member's host is not reachable.
pub(crate) fn write_and_restart(
    scene: &PlanningContext,
    seat: &Seat,
    files: Part,
    (key, title): (&str, String),
    token: &str,
) -> Result<Step, String> {
    let (guard, restart) = guarded_restart(scene, seat);
    let (marker, never) = begun(token, key);
    let lane = Lane {
        place: seat.place().ok_or("host not reachable")?,
        unless: None,
        actions: [guard.clone(), marker.actions, files.actions, restart.clone()].concat(),
        undo: [files.undo, while_running(&guard, seat), restart, marker.undo].concat(),
        rolls_back: true,
        undo_unless: Some(never),
        diagnose: vec![service::journal(&seat.layout().unit)],
    };
    Ok(Step::of(format!("{key}_{}", seat.name()), title, vec![lane]))
}
