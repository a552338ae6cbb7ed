//! Whether a Patroni node has restarted. Each start grants a new lease, also while the cluster is paused, and a lease
//! survives a restart of etcd.

use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The leases by member key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeLeases(BTreeMap<String, SeenLease>);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct SeenLease {
    id: i64,
    /// When the console first saw the lease.
    since: Timestamp,
    /// The console saw the node with another lease before.
    is_successor: bool,
}

fn member_key(scope: &PatroniScope, node: &PatroniNode) -> String {
    format!("{}members/{}", scope.prefix(), node.name)
}

impl NodeLeases {
    #[must_use]
    pub fn follow(&self, clusters: &[PatroniCluster], now: Timestamp) -> Self {
        let mut next = BTreeMap::new();
        for PatroniCluster { scope, nodes } in clusters {
            for node in nodes.iter().filter(|node| node.lease != 0) {
                let key = member_key(scope, node);
                let seen = match self.0.get(&key) {
                    Some(known) if known.id == node.lease => *known,
                    known => SeenLease { id: node.lease, since: now, is_successor: known.is_some() },
                };
                next.insert(key, seen);
            }
        }
        Self(next)
    }

    /// Whether `node`, as it is now, has got a new lease after `time`. `None` if the console did not know it then.
    pub fn has_restarted(&self, scope: &PatroniScope, node: &PatroniNode, time: Timestamp) -> Option<bool> {
        let known = self.0.get(&member_key(scope, node))?;
        if known.id == node.lease && known.since <= time {
            Some(false)
        } else {
            (known.id != node.lease || known.is_successor).then_some(true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clusters::patroni::tests::scope;

    #[test]
    fn restart_is_known_only_from_a_lease_that_the_console_saw_earlier() {
        let node = |lease| PatroniNode { name: "db1".into(), lease, ..PatroniNode::default() };
        let after = |readings: &[(i64, i64)], lease| {
            let leases = readings.iter().fold(NodeLeases::default(), |leases, (at, lease)| {
                leases.follow(&[PatroniCluster { scope: scope(10, false), nodes: vec![node(*lease)] }], Timestamp(*at))
            });
            leases.has_restarted(&scope(10, false), &node(lease), Timestamp(100))
        };

        assert_eq!([after(&[(1, 7), (200, 7)], 7), after(&[(1, 6), (2, 7)], 7)], [Some(false); 2]);
        assert_eq!([after(&[(1, 7)], 8), after(&[(1, 7), (200, 8)], 8)], [Some(true); 2]);
        assert_eq!([after(&[], 7), after(&[(200, 7)], 7), after(&[(1, 0)], 0)], [None; 3]);
    }
}
