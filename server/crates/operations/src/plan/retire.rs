//! Retires a member on its host: stops and disables etcd, and moves its data aside. Nothing is deleted: the data moves
//! within the data directory, which can be a mount point.

use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Condition, Run};
use crate::plan::service::Service;
use crate::plan::steps::{ReversibleActions, restore};

const MOVE_WAL_SCRIPT: &str = include_str!("retire/move_wal.sh");

/// A member that must not run again.
pub struct Retirement<'a> {
    pub service: Service,
    pub data_dir: &'a str,
    /// The WAL directory, if it is separate. A leftover WAL would keep a new member from starting on this host.
    pub wal_dir: Option<&'a str>,
    /// The operation's token, which names the directory for the old data.
    pub token: &'a str,
}

impl Retirement<'_> {
    /// Stops and disables the service and moves the data aside, without a rollback.
    pub fn actions(&self) -> ReversibleActions {
        ReversibleActions { actions: self.reversible().actions, undo: Vec::new() }
    }

    /// Like [`Self::actions`], with a rollback that moves the data back and starts the service.
    pub fn reversible(&self) -> ReversibleActions {
        self.service.retire().then(self.move_aside())
    }

    /// Like [`Self::actions`], and fences the service. The fence follows the stop, which must succeed even if the disk is
    /// full.
    pub fn actions_with_fence(&self) -> ReversibleActions {
        let actions = [self.service.retire().actions, self.service.fence(), self.move_aside().actions].concat();
        ReversibleActions { actions, undo: Vec::new() }
    }

    /// The short form of [`Self::actions`], for an operator to type.
    pub fn manual_actions(&self) -> Vec<Action> {
        [vec![self.service.retire_command().into()], self.move_aside().actions].concat()
    }

    fn move_aside(&self) -> ReversibleActions {
        let Self { data_dir, token, .. } = self;
        let data = restore::move_into(&format!("{data_dir}/member"), &format!("{data_dir}/aside-{token}"), "member");
        let Some(wal) = self.wal_dir.map(|dir| dir.trim_end_matches('/')) else { return data };
        // Move the WAL files to a sibling of the WAL directory, not to a subdirectory, because a new member deletes the
        // WAL directory when it starts.
        let aside = format!("{wal}.aside-{token}");
        let move_files = |from: &str, to: &str| {
            vec![Action::from(Run::new(["/bin/sh", "-c", MOVE_WAL_SCRIPT, "sh", from, to]).with_timeout(120))]
        };
        data.then(ReversibleActions { actions: move_files(wal, &aside), undo: move_files(&aside, wal) })
    }
}

/// Moves `member/` of a stopped etcd aside on rollback.
pub fn set_aside_on_rollback(data_dir: &str, token: &str) -> ReversibleActions {
    let (member, aside) = (format!("{data_dir}/member"), format!("{data_dir}/aside-{token}"));
    ReversibleActions { actions: Vec::new(), undo: restore::move_into(&member, &aside, "member").actions }
}

/// The data directory itself can be lost, and etcd's user usually cannot create it. A container's runtime does.
pub fn create_data_dir(config: &MemberConfig, data_dir: &str) -> Vec<Action> {
    let create = Run::new(["install", "-d", "-m", "0700", "-o", &config.user, "-g", &config.group, data_dir]);
    Vec::from_iter((!config.is_containerized()).then(|| Action::from(create).unless(Condition::exists(data_dir))))
}
