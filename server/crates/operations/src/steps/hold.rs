//! Keeps etcd on a host from starting, whoever asks for it: a person, systemd, a reboot. Invariant: hold and drop-in lie in one
//! directory, so that no file system that is mounted late, or not at all, can show one without the other; the unit itself stays
//! as it is.

use super::ReversibleActions;
use crate::effect::{Action, Condition, Effect, Run};

/// What lies beside the hold and says so to whoever finds it.
const HOLD_NOTICE: &str = "Written by Quorate: etcd on this host must not start before all members of its cluster are ready.\n\
                     The operation that wrote this removes it. By hand: remove it, then start the unit.\n";

fn directory(unit: &str) -> String {
    format!("/etc/systemd/system/{unit}.d")
}

/// While this file is there, the unit does not start. Removing it lifts the hold, without a reload.
pub fn hold_path(unit: &str) -> String {
    format!("{}/quorate-hold", directory(unit))
}

fn drop_in_path(unit: &str) -> String {
    format!("{}/quorate-hold.conf", directory(unit))
}

/// Holds the unit; one that runs goes on until it is stopped.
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
        // The names too must outlive a power cut.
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

/// Lifts it. The unit is left as it is, so one that does not run has to be started.
pub fn lift(unit: &str) -> Vec<Action> {
    let (directory, hold_file, drop_in) = (directory(unit), hold_path(unit), drop_in_path(unit));
    vec![
        Run::new(["rm", "-f", &hold_file, &drop_in]).into(),
        Action::from(Run::new(["rmdir", "--ignore-fail-on-non-empty", &directory]))
            .unless(Condition::absent(&directory)),
        Run::new(["systemctl", "daemon-reload"]).into(),
    ]
}

/// How a unit was found before it is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorUnitState {
    /// It ran, or tried to.
    Running,
    /// It did not run.
    Stopped,
    /// An operation that has not ended held it already.
    Held,
    /// Such an operation held it, but had not stopped it yet.
    HeldAndRunning,
}

impl PriorUnitState {
    /// Of a unit that is held, or else runs (or tries to).
    pub fn new(held: bool, running: bool) -> Self {
        match (held, running) {
            (true, false) => Self::Held,
            (true, true) => Self::HeldAndRunning,
            (false, true) => Self::Running,
            (false, false) => Self::Stopped,
        }
    }
}

/// Holds the unit; undo lifts the hold and starts the unit if it ran before. One that somebody else set stays.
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
