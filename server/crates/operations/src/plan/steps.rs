//! Building blocks for steps: pure functions from parameters and host facts to actions and their rollback. Every action
//! is idempotent, and every rollback restores the state that the facts recorded.

pub mod accounts;
pub mod binaries;
pub mod files;
pub mod packages;
pub mod restore;
pub mod staging;

pub use crate::plan::effect::ReversibleActions;

use crate::plan::effect::{Condition, Run};

/// Returns the actions that mark `step` as started on the host, and the condition that it never started. A rollback
/// uses the condition to avoid removing files that the step refused to touch.
pub fn start_marker(token: &str, step: &str) -> (ReversibleActions, Condition) {
    let dir = undo_dir(token);
    let marker = start_marker_path(token, step);
    // Use a single script, because each command costs an SSH round trip.
    let script = "install -d -m 0700 \"$1\" && : >>\"$2\" && sync \"$2\"";
    let actions = ReversibleActions {
        actions: vec![Run::new(["/bin/sh", "-c", script, "sh", &dir, &marker]).into()],
        undo: vec![Run::new(["rm", "-f", &marker]).into()],
    };
    (actions, Condition::absent(&marker))
}

pub(crate) fn start_marker_path(token: &str, step: &str) -> String {
    format!("{}/begun-{step}", undo_dir(token))
}

/// The directory on hosts for uploaded and replaced files. It differs from the console's data directory, so that a
/// console can run on one of its own hosts.
pub const HOST_DIR: &str = "/var/lib/quorate-host";
/// `HOST_DIR` in version 0.1.0. Stored plans still name it, and it holds the files that their operations replaced.
pub(crate) const LEGACY_HOST_DIR: &str = "/var/lib/quorate";

/// The current and legacy locations of `path`, which is below [`HOST_DIR`].
pub fn current_and_legacy_paths(path: &str) -> [String; 2] {
    [path.to_owned(), path.replacen(HOST_DIR, LEGACY_HOST_DIR, 1)]
}

pub fn undo_dir(token: &str) -> String {
    format!("{HOST_DIR}/undo/{token}")
}

pub fn restored_revision_path(token: &str) -> String {
    format!("{}/restored-at", undo_dir(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollback_runs_only_if_the_start_marker_exists_and_removes_it_last() {
        let (marker, not_started) = start_marker("tok", "write_files");
        assert_eq!(not_started, Condition::absent("/var/lib/quorate-host/undo/tok/begun-write_files"));
        let both = marker.then(ReversibleActions { actions: Vec::new(), undo: vec![Run::new(["undo"]).into()] });
        assert_eq!(both.undo.first(), Some(&Run::new(["undo"]).into()), "the start marker is removed last");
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
