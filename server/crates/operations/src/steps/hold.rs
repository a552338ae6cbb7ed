//! A hold prevents etcd from starting, whether manually, through systemd or at boot.
//!
//! The hold file and its drop-in share one directory, so a missing or late mount cannot expose one without the other.
//! The unit file is not changed.

use super::ReversibleActions;
use crate::effect::{Action, Condition, Effect, Run};

/// The content of the hold file, for an operator who finds it.
const HOLD_NOTICE: &str = "Written by Quorate: etcd on this host must not start before all members of its cluster are ready.\n\
                     The operation that wrote this removes it. By hand: remove it, then start the unit.\n";

fn directory(unit: &str) -> String {
    format!("/etc/systemd/system/{unit}.d")
}

/// The unit does not start while this file exists. Removing it lifts the hold without a reload.
pub fn hold_path(unit: &str) -> String {
    format!("{}/quorate-hold", directory(unit))
}

fn drop_in_path(unit: &str) -> String {
    format!("{}/quorate-hold.conf", directory(unit))
}

/// Holds the unit. A running unit is not stopped.
pub fn hold(unit: &str) -> Vec<Action> {
    let (directory, hold_file, drop_in) = (directory(unit), hold_path(unit), drop_in_path(unit));
    let condition = format!("ConditionPathExists=!{hold_file}");
    let put = |path: &str, content: String| Effect::PutFile {
        path: path.into(),
        owner: "root".into(),
        group: "root".into(),
        mode: 0o644,
        content,
        before: None,
    };
    vec![
        Run::new(["mkdir", "--parents", &directory]).into(),
        put(&hold_file, HOLD_NOTICE.into()).into(),
        put(&drop_in, format!("[Unit]\n{condition}\n")).into(),
        // Sync the directory entries too, so that the hold survives a power failure.
        Run::new(["sync", &directory]).into(),
        Run::new(["systemctl", "daemon-reload"]).into(),
        Effect::Guard {
            condition: Condition::Prints {
                argv: ["systemctl", "cat", unit].map(str::to_owned).to_vec(),
                text: format!("{condition}\n"),
            },
            otherwise: format!("systemd does not load {drop_in} for {unit}. Roll back and check the unit name"),
        }
        .into(),
    ]
}

/// Lifts the hold without starting the unit.
pub fn lift(unit: &str) -> Vec<Action> {
    let (directory, hold_file, drop_in) = (directory(unit), hold_path(unit), drop_in_path(unit));
    vec![
        Run::new(["rm", "-f", &hold_file, &drop_in]).into(),
        Action::from(Run::new(["rmdir", "--ignore-fail-on-non-empty", &directory]))
            .unless(Condition::absent(&directory)),
        Run::new(["systemctl", "daemon-reload"]).into(),
    ]
}

/// The state of a unit before it is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorUnitState {
    /// Running or starting.
    Running,
    Stopped,
    /// Already held by an unfinished operation.
    Held,
    /// Already held by an unfinished operation that had not stopped it yet.
    HeldAndRunning,
}

impl PriorUnitState {
    pub fn new(held: bool, running: bool) -> Self {
        match (held, running) {
            (true, false) => Self::Held,
            (true, true) => Self::HeldAndRunning,
            (false, true) => Self::Running,
            (false, false) => Self::Stopped,
        }
    }
}

/// Holds the unit. The rollback restores the prior state, including another operation's hold.
pub fn reversible_hold(unit: &str, prior: PriorUnitState) -> ReversibleActions {
    let undo = match prior {
        PriorUnitState::Running => [lift(unit), start(unit)].concat(),
        PriorUnitState::Stopped => lift(unit),
        PriorUnitState::Held => Vec::new(),
        // systemd checks the hold when the start job runs, so the hold returns only after that.
        PriorUnitState::HeldAndRunning => {
            [lift(unit), start(unit), vec![wait_until_not_inactive(unit)], hold(unit)].concat()
        }
    };
    ReversibleActions { actions: hold(unit), undo }
}

fn wait_until_not_inactive(unit: &str) -> Action {
    let script = r#"[ "$(systemctl show --property=ActiveState --value "$1")" != inactive ]"#;
    Effect::Wait { condition: Condition::succeeds(["/bin/sh", "-c", script, "sh", unit]), deadline_seconds: 60 }.into()
}

/// Starts the unit without waiting for it: members of a cluster wait for each other.
pub fn start(unit: &str) -> Vec<Action> {
    vec![
        Run::new(["systemctl", "reset-failed", unit]).allow_status(1).into(),
        Run::new(["systemctl", "start", "--no-block", unit]).into(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hold_file_is_written_before_its_drop_in() {
        assert_eq!(hold_path("etcd.service"), "/etc/systemd/system/etcd.service.d/quorate-hold");
        let json = serde_json::to_string(&hold("etcd.service")).expect("json");
        assert!(json.contains("ConditionPathExists=!/etc/systemd/system/etcd.service.d/quorate-hold\\n"), "{json}");
        let position = |text: &str| json.find(text).expect("there");
        assert!(position("must not start") < position("[Unit]"), "the file is there before anything asks for it");
        assert!(position("sync") < position("daemon-reload"));
    }

    #[test]
    fn rollback_lifts_the_hold_and_starts_only_a_running_unit() {
        let undo = |prior| format!("{:?}", reversible_hold("etcd.service", prior).undo);
        let (up, down) = (undo(PriorUnitState::Running), undo(PriorUnitState::Stopped));
        assert!(up.find("quorate-hold").expect("lifted") < up.find("\"start\"").expect("started"), "{up}");
        assert!(down.contains("quorate-hold") && !down.contains("\"start\""), "{down}");
        assert_eq!(
            reversible_hold("etcd.service", PriorUnitState::Held).undo,
            [],
            "what somebody else holds stays held"
        );
    }
}
