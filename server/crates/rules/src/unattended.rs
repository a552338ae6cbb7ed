//! The gate for work that the console starts by itself and that changes a host or deletes a backup.

pub mod clock;
pub mod space;

use crate::clusters::at_work::AtWork;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Certificate renewal, defragmentation or reclaiming space.
    ChangeCluster,
    /// The rest of a member's removal, or a restore drill, which can run on a host.
    ChangeHost,
    /// Stopping a member that a quorum recovery has excluded.
    Fence,
    Retention,
    /// Retention without which the next backup would exceed the size limit of its storage.
    FreeSpace,
}

/// A reason for unattended work to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Clock,
    /// The console was restored, and its records differ from the cluster.
    OutdatedRecords,
    Window,
    /// A restore or a quorum recovery is unfinished, and its user may still need another backup.
    Restore,
    Operation,
}

impl Work {
    /// The conditions under which this work waits.
    pub fn holds(self) -> &'static [Hold] {
        match self {
            Self::ChangeCluster => &[Hold::Clock, Hold::OutdatedRecords, Hold::Window, Hold::Operation],
            // The host's claim excludes operations, and a task from before a console restore waits for a user.
            Self::ChangeHost => &[Hold::Clock, Hold::Window],
            // Any delay lets the excluded member serve old data.
            Self::Fence => &[],
            // An operation can stay paused for months, in which the storage would fill up.
            Self::Retention => &[Hold::Clock, Hold::OutdatedRecords, Hold::Window, Hold::Restore],
            Self::FreeSpace => &[Hold::Clock, Hold::OutdatedRecords],
        }
    }
}

impl Hold {
    /// Whether somebody's work on a cluster is this reason to wait.
    pub fn follows_from(self, at_work: &AtWork<'_>) -> bool {
        match self {
            Self::Window => at_work.window.is_some(),
            Self::Restore => at_work.is_restoring,
            Self::Operation => at_work.operation.is_some(),
            Self::Clock | Self::OutdatedRecords => false,
        }
    }

    pub fn message(self) -> &'static str {
        match self {
            Self::Clock => "Waiting until the hosts confirm the console's clock",
            Self::OutdatedRecords => "The console was restored from a backup. Accept the cluster's changes first",
            Self::Window => "Waiting for the cluster's maintenance window to end",
            Self::Restore | Self::Operation => "Waiting for another operation to finish",
        }
    }
}

#[test]
fn each_condition_holds_exactly_the_work_that_it_makes_unsafe() {
    use Work::*;
    for (hold, waiting) in [
        (Hold::Clock, vec![ChangeCluster, ChangeHost, Retention, FreeSpace]),
        (Hold::OutdatedRecords, vec![ChangeCluster, Retention, FreeSpace]),
        (Hold::Window, vec![ChangeCluster, ChangeHost, Retention]),
        (Hold::Restore, vec![Retention]),
        // This includes restores.
        (Hold::Operation, vec![ChangeCluster]),
    ] {
        for work in [ChangeCluster, ChangeHost, Fence, Retention, FreeSpace] {
            assert_eq!(work.holds().contains(&hold), waiting.contains(&work), "{work:?} with {hold:?}");
        }
    }
}

#[test]
fn message_names_what_the_work_waits_for() {
    for (hold, subject) in [
        (Hold::Clock, "clock"),
        (Hold::OutdatedRecords, "restored from a backup"),
        (Hold::Window, "maintenance window"),
        (Hold::Operation, "another operation"),
    ] {
        assert!(hold.message().contains(subject), "{hold:?}");
    }
}

#[test]
fn only_a_restore_holds_more_than_other_operations() {
    let operation = quorate_domain::fixtures::operation();
    let holds = |at_work| [Hold::Clock, Hold::Window, Hold::Restore, Hold::Operation].map(|h| h.follows_from(&at_work));
    let busy = AtWork { operation: Some(&operation), ..AtWork::default() };

    assert_eq!(holds(AtWork::default()), [false; 4]);
    assert_eq!(holds(busy), [false, false, false, true]);
    assert_eq!(holds(AtWork { is_restoring: true, ..busy }), [false, false, true, true]);
}
