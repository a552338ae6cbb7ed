//! Whether somebody is at work on a cluster. Findings, the gate for unattended work, the start checks and the schedules
//! all read this value.

use quorate_domain::clusters::fleet::{ClusterNotes, Maintenance};
use quorate_domain::operations::{OperationKind, OperationSummary};
use quorate_domain::{ClusterId, Timestamp, UserId};

#[derive(Clone, Copy, Debug, Default)]
pub struct AtWork<'a> {
    /// The maintenance window, while it is active.
    pub window: Option<&'a Maintenance>,
    /// The newest unfinished operation or host lock. A repair is newer than the operation that it suspends.
    pub operation: Option<&'a OperationSummary>,
    /// A restore or a quorum recovery is unfinished, even if a repair has suspended it.
    pub is_restoring: bool,
}

impl<'a> AtWork<'a> {
    /// `unfinished` has the unfinished operations of all clusters, oldest first.
    pub fn new(
        cluster: &ClusterId,
        notes: &'a ClusterNotes,
        unfinished: &'a [OperationSummary],
        now: Timestamp,
    ) -> Self {
        let mut own = unfinished.iter().filter(|operation| operation.locks(cluster));
        let mut kinds = own.clone().filter_map(|operation| OperationKind::parse(&operation.kind));
        Self {
            window: notes.active_window(now),
            is_restoring: kinds.any(|kind| kind.properties().blocks_snapshots),
            operation: own.next_back(),
        }
    }

    /// The window that keeps `user` from starting or continuing an operation.
    pub fn blocking_window(&self, user: &UserId) -> Option<&'a Maintenance> {
        self.window.filter(|window| window.user != *user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::fixtures;

    #[test]
    fn repair_is_the_current_operation_but_does_not_hide_a_restore() {
        let [own, other] = [1, 2].map(|n| ClusterId::from_random([n; 10]));
        let operation = |kind: &str, cluster: &ClusterId| OperationSummary {
            kind: kind.into(),
            cluster: Some(cluster.clone()),
            ..fixtures::operation()
        };
        let all = [operation("restore_in_place", &own), operation("clean_up", &own), operation("defragment", &other)];
        let notes = ClusterNotes::default();
        let state = |cluster| {
            let at_work = AtWork::new(cluster, &notes, &all, Timestamp(0));
            (at_work.operation.unwrap().kind.as_str(), at_work.is_restoring)
        };

        assert_eq!([state(&own), state(&other)], [("clean_up", true), ("defragment", false)]);
    }

    #[test]
    fn window_blocks_other_users_while_it_is_active() {
        let [anna, bea] = [1, 2].map(|n| UserId::from_random([n; 10]));
        let (from, until) = (Timestamp(10), Timestamp(20));
        let window = Maintenance { from, until, reason: String::new(), actor: "anna".into(), user: anna.clone() };
        let notes = ClusterNotes { maintenance: Some(window), ..ClusterNotes::default() };
        let blocks = |user, now| {
            AtWork::new(&fixtures::cluster_view().id, &notes, &[], Timestamp(now)).blocking_window(user).is_some()
        };

        assert_eq!(
            [blocks(&bea, 5), blocks(&bea, 15), blocks(&anna, 15), blocks(&bea, 25)],
            [false, true, false, false]
        );
    }
}
