//! Controls etcd's systemd unit.
//!
//! Members are started with `--no-block`, because a `Type=notify` start blocks until there is quorum. `reset-failed`
//! precedes every start.

use super::{ReversibleActions, retire::no_unit};
use crate::effect::{Action, Condition, Effect, Run};
use quorate_domain::clusters::DEFAULT_UNIT;

/// The default unit name.
pub const UNIT: &str = DEFAULT_UNIT;

/// Reloads systemd after the unit files are written, and again after their rollback.
pub fn with_daemon_reload(files: ReversibleActions) -> ReversibleActions {
    let reload = || Action::from(Run::new(["systemctl", "daemon-reload"]));
    let mut work = files;
    work.actions.push(reload());
    work.undo.push(reload());
    work
}

/// Enables and starts the unit without waiting. The rollback stops it, and disables it unless it was already enabled.
pub fn enable_and_start(unit: &str, was_enabled: bool) -> ReversibleActions {
    let stop: &[&str] =
        if was_enabled { &["systemctl", "stop", unit] } else { &["systemctl", "disable", "--now", unit] };
    ReversibleActions {
        actions: vec![
            Run::new(["systemctl", "reset-failed", unit]).allow_status(1).into(),
            // Without a reload: the unit was loaded after its files were written, and the link matters at boot only.
            Run::new(["systemctl", "enable", "--no-reload", unit]).into(),
            Run::new(["systemctl", "start", "--no-block", unit]).into(),
        ],
        undo: stop_actions(unit, stop),
    }
}

/// Starts the unit without waiting, unless it is already running. The step that enabled the unit provides the rollback.
pub fn start() -> ReversibleActions {
    ReversibleActions {
        actions: vec![
            Run::new(["systemctl", "reset-failed", UNIT]).allow_status(1).into(),
            Run::new(["systemctl", "start", "--no-block", UNIT]).into(),
        ],
        undo: Vec::new(),
    }
}

/// Waits until the unit is active, which etcd signals when it serves requests.
pub fn wait_active(deadline_seconds: u32) -> ReversibleActions {
    let condition = Condition::succeeds(["systemctl", "is-active", "--quiet", UNIT]);
    ReversibleActions { actions: vec![Effect::Wait { condition, deadline_seconds }.into()], undo: Vec::new() }
}

/// The diagnostic command for a unit that fails to start.
pub fn journal(unit: &str) -> Run {
    Run::new(["journalctl", "--unit", unit, "--lines", "25", "--no-pager", "--output", "cat"])
}

/// Runs `stop` if the unit exists. A failed stop must end the rollback, so that `member/` is not moved under a running
/// etcd.
fn stop_actions(unit: &str, stop: &[&str]) -> Vec<Action> {
    vec![
        Action::from(Run::new(stop.iter().copied()).with_timeout(120)).unless(no_unit(unit)),
        Run::new(["systemctl", "reset-failed", unit]).allow_status(1).into(),
    ]
}

/// Moves `member/` of a stopped etcd aside within the data directory (which may be a mount point); never deletes it.
fn move_member_aside(data_dir: &str, token: &str) -> Vec<Action> {
    let member = format!("{data_dir}/member");
    let aside = format!("{data_dir}/aside-{token}");
    vec![
        Action::from(Run::new(["mkdir", "--parents", &aside])).unless(Condition::absent(&member)),
        Action::from(Run::new(["mv", "--no-target-directory", &member, &format!("{aside}/member")]))
            .unless(Condition::absent(&member)),
    ]
}

/// Moves `member/` aside on rollback.
pub fn set_aside_on_rollback(data_dir: &str, token: &str) -> ReversibleActions {
    ReversibleActions { actions: Vec::new(), undo: move_member_aside(data_dir, token) }
}
