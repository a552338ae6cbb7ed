//! Whether a Patroni cluster can still fail over. Pauses and restarts of replicas are routine, so a condition counts
//! only after it has lasted outside the console's own operations.

use super::Observed;
use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::PatroniCluster;
use serde::{Deserialize, Serialize};

const PAUSE_MILLIS: i64 = 60 * 60_000;
const NO_REPLICA_MILLIS: i64 = 5 * 60_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExpectedFailover {
    had_replica: bool,
    pause: Option<Condition>,
    no_replica: Option<Condition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Condition {
    since: Timestamp,
    /// When a reading must confirm the condition. `None` once one has.
    due_at: Option<Timestamp>,
}

impl Condition {
    /// An operation restarts the wait, but does not end a condition that already counts.
    fn follow(known: Option<Self>, wait_millis: i64, is_excused: bool, now: Timestamp) -> Self {
        let new = Self { since: now, due_at: Some(now.plus_millis(wait_millis)) };
        match known {
            Some(known @ Self { due_at: None, .. }) => known,
            Some(known) if !is_excused => Self { due_at: known.due_at.filter(|at| *at > now), ..known },
            _ => new,
        }
    }

    fn confirmed_since(self) -> Option<Timestamp> {
        self.due_at.is_none().then_some(self.since)
    }
}

impl ExpectedFailover {
    pub(super) fn compare(self, cluster: &PatroniCluster, observed: &Observed<'_>) -> Self {
        let Observed { operations, now, .. } = *observed;
        let may_need_pause = operations.iter().any(|own| !own.changes_keys());
        let may_stop_replica = operations.iter().any(|own| own.kind.takes_hosts_down());

        let is_paused = cluster.scope.paused && !cluster.nodes.is_empty();
        let has_replica = cluster.has_failover_candidate();
        // A cluster without a leader has its own finding.
        let lacks_replica = self.had_replica && !has_replica && cluster.scope.leader.is_some();
        Self {
            had_replica: self.had_replica || has_replica,
            pause: is_paused.then(|| Condition::follow(self.pause, PAUSE_MILLIS, may_need_pause, now)),
            no_replica: lacks_replica
                .then(|| Condition::follow(self.no_replica, NO_REPLICA_MILLIS, may_stop_replica, now)),
        }
    }

    pub(super) fn due_at(&self) -> Option<Timestamp> {
        [self.pause, self.no_replica].into_iter().filter_map(|condition| condition?.due_at).min()
    }

    pub(super) fn paused_since(&self) -> Option<Timestamp> {
        self.pause?.confirmed_since()
    }

    pub(super) fn without_replica_since(&self) -> Option<Timestamp> {
        self.no_replica?.confirmed_since()
    }

    pub(super) fn accept_lost_replica(&mut self) {
        (self.had_replica, self.no_replica) = (false, None);
    }
}
