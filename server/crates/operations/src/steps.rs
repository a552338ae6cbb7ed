//! Building blocks of steps that several kinds share: pure functions from wishes and facts to actions with their undo.
//! Invariant: no IO; every action is harmless to repeat, every undo puts back what the facts said was there.

pub mod accounts;
pub mod binaries;
pub mod files;
pub mod hold;
pub mod packages;
pub mod rescue;
pub mod restore;
pub mod retire;
pub mod service;
pub mod staging;

use crate::effect::{Action, Condition, Run};

/// Actions and what takes them back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReversibleActions {
    /// In order.
    pub actions: Vec<Action>,
    /// In the order in which undo runs them.
    pub undo: Vec<Action>,
}

impl ReversibleActions {
    /// This part, then `next`; undo goes the other way round.
    #[must_use]
    pub fn then(mut self, next: ReversibleActions) -> ReversibleActions {
        self.actions.extend(next.actions);
        let mut undo = next.undo;
        undo.append(&mut self.undo);
        self.undo = undo;
        self
    }

    /// One command that needs no undo, and nothing once `condition` holds.
    pub fn run_unless(run: Run, condition: Condition) -> ReversibleActions {
        ReversibleActions { actions: vec![Action::from(run).unless(condition)], undo: Vec::new() }
    }

    /// One command that needs no undo.
    pub fn run(run: Run) -> ReversibleActions {
        ReversibleActions { actions: vec![run.into()], undo: Vec::new() }
    }
}

/// A note on the host that `step` of the operation with this token began to change it, and the condition under which it
/// never did: what a step found there and refused to touch is not its undo's to take away.
pub fn start_marker(token: &str, step: &str) -> (ReversibleActions, Condition) {
    let dir = undo_dir(token);
    let marker = format!("{dir}/begun-{step}");
    // One command, because each costs a round trip.
    let script = "install -d -m 0700 \"$1\" && : >>\"$2\" && sync \"$2\"";
    let actions = ReversibleActions {
        actions: vec![Run::new(["/bin/sh", "-c", script, "sh", &dir, &marker]).into()],
        undo: vec![Run::new(["rm", "-f", &marker]).into()],
    };
    (actions, Condition::absent(&marker))
}

/// Where the console keeps what it brings to a host and what it replaced there.
/// It differs from the console's data directory, so that a console can run on one of its own hosts.
pub const HOST_DIR: &str = "/var/lib/quorate-host";
/// The same in version 0.1.0. Stored plans still name it, and it holds what their operations replaced.
pub(crate) const LEGACY_HOST_DIR: &str = "/var/lib/quorate";

/// Every place where an earlier operation can have left `path`, which is below [`HOST_DIR`].
pub fn current_and_legacy(path: &str) -> [String; 2] {
    [path.to_owned(), path.replacen(HOST_DIR, LEGACY_HOST_DIR, 1)]
}

/// Where replaced files of the operation with this token are kept until nobody wants them back.
pub fn undo_dir(token: &str) -> String {
    format!("{HOST_DIR}/undo/{token}")
}

/// Where a restore with this token notes at which revision it began.
pub fn restored_revision_path(token: &str) -> String {
    format!("{}/restored-at", undo_dir(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_marker_gates_the_rollback_and_is_removed_last() {
        let (marker, not_started) = start_marker("tok", "write_files");
        assert_eq!(not_started, Condition::absent("/var/lib/quorate-host/undo/tok/begun-write_files"));
        let both = marker.then(ReversibleActions { actions: Vec::new(), undo: vec![Run::new(["undo"]).into()] });
        assert_eq!(both.undo.first(), Some(&Run::new(["undo"]).into()), "the note goes last");
        assert_eq!(both.undo.len(), 2);
    }

    #[test]
    fn rollback_runs_in_reverse_order() {
        let actions = |name: &str| ReversibleActions {
            actions: vec![Run::new(["do", name]).into()],
            undo: vec![Run::new(["undo", name]).into()],
        };
        let both = actions("a").then(actions("b"));
        assert_eq!(both.actions, [actions("a").actions, actions("b").actions].concat());
        assert_eq!(both.undo, [actions("b").undo, actions("a").undo].concat());
    }
}
