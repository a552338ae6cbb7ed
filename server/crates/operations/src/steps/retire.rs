//! Takes a member off its host. Nothing is deleted: the data moves aside within the data directory, which can be a
//! mount point.

use super::{
    ReversibleActions,
    restore::{self, STOP_SECONDS},
};
use crate::effect::{Action, Condition, Run};

/// $1 from, $2 to. `aside-*` holds the WAL from before a restore.
const MOVE_WAL_SCRIPT: &str = r#"for f in "$1"/*.wal "$1"/*.tmp "$1"/*.broken "$1"/aside-*; do [ ! -e "$f" ] || { mkdir -p -- "$2" && mv -t "$2" -- "$f"; } || exit; done"#;

/// A member that must not run again.
pub struct Retirement<'a> {
    pub unit: &'a str,
    pub data_dir: &'a str,
    /// Its WAL directory, if that is separate. A WAL that stays would keep a new member from starting on this host.
    pub wal_dir: Option<&'a str>,
    /// The operation's token, which names the directory for the old data.
    pub token: &'a str,
}

impl Retirement<'_> {
    /// Disables and stops the unit, and moves the data aside. There is no undo.
    pub fn actions(&self) -> ReversibleActions {
        let mut actions = vec![
            Action::from(Run::new(["systemctl", "disable", self.unit])).unless(no_unit(self.unit)),
            restore::stop_unit(self.unit, STOP_SECONDS).unless(no_unit(self.unit)),
            self.reset_failed(),
        ];
        actions.extend(self.move_aside().actions);
        ReversibleActions { actions, undo: Vec::new() }
    }

    /// Moves the data back, and enables and starts the unit.
    pub fn undo(&self) -> Vec<Action> {
        let mut actions = self.move_aside().undo;
        actions.extend([
            self.reset_failed(),
            Action::from(Run::new(["systemctl", "enable", self.unit])).unless(no_unit(self.unit)),
            // The members wait for each other at their start.
            Action::from(Run::new(["systemctl", "start", "--no-block", self.unit])).unless(no_unit(self.unit)),
        ]);
        actions
    }

    /// The short form of [`Self::actions`], for an operator to type.
    pub fn manual_actions(&self) -> Vec<Action> {
        [vec![Run::new(["systemctl", "disable", "--now", self.unit]).into()], self.move_aside().actions].concat()
    }

    fn move_aside(&self) -> ReversibleActions {
        let Self { data_dir, token, .. } = self;
        let data = restore::move_into(&format!("{data_dir}/member"), &format!("{data_dir}/aside-{token}"), "member");
        let Some(wal) = self.wal_dir.map(|dir| dir.trim_end_matches('/')) else { return data };
        // Next to the WAL directory, because a new member deletes that directory when it starts.
        let aside = format!("{wal}.aside-{token}");
        let move_files = |from: &str, to: &str| {
            vec![Action::from(Run::new(["/bin/sh", "-c", MOVE_WAL_SCRIPT, "sh", from, to]).with_timeout(120))]
        };
        data.then(ReversibleActions { actions: move_files(wal, &aside), undo: move_files(&aside, wal) })
    }

    fn reset_failed(&self) -> Action {
        Run::new(["systemctl", "reset-failed", self.unit]).allow_status(1).into()
    }
}

/// Holds if systemd does not know the unit.
pub fn no_unit(unit: &str) -> Condition {
    let argv = ["systemctl", "show", "--property=LoadState", unit].map(str::to_owned).to_vec();
    Condition::Prints { argv, text: "LoadState=not-found".into() }
}
