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
pub enum Delay {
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
    pub fn delays(self) -> &'static [Delay] {
        match self {
            Self::ChangeCluster => &[Delay::Clock, Delay::OutdatedRecords, Delay::Window, Delay::Operation],
            // The host's claim excludes operations, and a task from before a console restore waits for a user.
            Self::ChangeHost => &[Delay::Clock, Delay::Window],
            // Any delay lets the excluded member serve old data.
            Self::Fence => &[],
            // An operation can stay paused for months, in which the storage would fill up.
            Self::Retention => &[Delay::Clock, Delay::OutdatedRecords, Delay::Window, Delay::Restore],
            Self::FreeSpace => &[Delay::Clock, Delay::OutdatedRecords],
        }
    }
}

impl Delay {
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
fn each_condition_delays_exactly_the_work_that_it_makes_unsafe() {
    use Work::*;
    for (delay, waiting) in [
        (Delay::Clock, vec![ChangeCluster, ChangeHost, Retention, FreeSpace]),
        (Delay::OutdatedRecords, vec![ChangeCluster, Retention, FreeSpace]),
        (Delay::Window, vec![ChangeCluster, ChangeHost, Retention]),
        (Delay::Restore, vec![Retention]),
        // This includes restores.
        (Delay::Operation, vec![ChangeCluster]),
    ] {
        for work in [ChangeCluster, ChangeHost, Fence, Retention, FreeSpace] {
            assert_eq!(work.delays().contains(&delay), waiting.contains(&work), "{work:?} with {delay:?}");
        }
    }
}

#[test]
fn message_names_what_the_work_waits_for() {
    for (delay, subject) in [
        (Delay::Clock, "clock"),
        (Delay::OutdatedRecords, "restored from a backup"),
        (Delay::Window, "maintenance window"),
        (Delay::Operation, "another operation"),
    ] {
        assert!(delay.message().contains(subject), "{delay:?}");
    }
}

#[test]
fn only_a_restore_delays_more_than_other_operations() {
    let operation = quorate_domain::fixtures::operation();
    let delays =
        |at_work| [Delay::Clock, Delay::Window, Delay::Restore, Delay::Operation].map(|it| it.follows_from(&at_work));
    let busy = AtWork { operation: Some(&operation), ..AtWork::default() };

    assert_eq!(delays(AtWork::default()), [false; 4]);
    assert_eq!(delays(busy), [false, false, false, true]);
    assert_eq!(delays(AtWork { is_restoring: true, ..busy }), [false, false, true, true]);
}
