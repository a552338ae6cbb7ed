//! The checks of a Patroni cluster before a host goes down.

use super::placement::Placement;
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::{PatroniNode, PatroniScope};
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

/// The result of searching all etcd clusters for the Patroni nodes of a host without members.
#[derive(Clone, Debug, Default)]
pub struct NodeSearch {
    /// The etcd clusters that the host's nodes use.
    pub clusters: Vec<ClusterId>,
    pub runs_patroni: bool,
    pub has_silent_clusters: bool,
    pub has_unplaced_nodes: bool,
}

impl NodeSearch {
    /// Reports the doubt that remains. It names no cluster or node, because the caller may have no access to them.
    pub fn check(&self, host: &str, accepted: &[RebootRisk]) -> Option<Check> {
        let message = match self.clusters.len() {
            0 if self.runs_patroni && self.has_silent_clusters => {
                let message = "Patroni runs on the host, and its node could be in an etcd cluster that did not respond";
                return Some(RebootRisk::Failover.check(accepted, host, message.into(), "Try again"));
            }
            0 if self.runs_patroni => return Some(unknown_process_check(host)),
            0 if self.has_silent_clusters => "not every etcd cluster could be searched for Patroni nodes",
            0 if self.has_unplaced_nodes => "a Patroni node matches no registered host, and could run on this host",
            0 | 1 => return None,
            _ => "the host's Patroni nodes use several etcd clusters, and only the first is checked and locked",
        };
        Some(Check::new(
            CheckKind::PatroniNode,
            host,
            Verdict::Warn,
            message,
            "Make sure that the host runs no Patroni primary",
        ))
    }
}

/// Warns about a node that could run on one of the hosts unnoticed. `placements` has one entry for each host.
pub fn placement_check(scope: &PatroniScope, node: &PatroniNode, placements: &[Placement]) -> Option<Check> {
    (placements.contains(&Placement::Unknown) && !placements.contains(&Placement::Here)).then(|| {
        let role = if is_primary(scope, node) { "primary" } else { "replica" };
        let address = node.addresses.first().map_or("no address", String::as_str);
        let message =
            format!("the Patroni {role} {} ({address}) matches no registered host, so it is not checked", node.name);
        let advice = "Register its host, or make sure that it runs on no host that goes down";
        Check::new(CheckKind::PatroniNode, format!("{} in {}", node.name, scope.name()), Verdict::Warn, message, advice)
    })
}

/// Warns about a host that runs Patroni, although no node was placed on it.
pub fn unknown_process_check(host: &str) -> Check {
    let message = "Patroni runs on the host, but the console has not found its node in etcd";
    let advice = "Check with `patronictl list` that the host runs no primary, and that Patroni is not paused";
    Check::new(CheckKind::PatroniNode, host, Verdict::Warn, message, advice)
}

pub fn failsafe_check(scope: &PatroniScope, nodes: &[PatroniNode]) -> Option<Check> {
    (!scope.failsafe_mode && !nodes.is_empty()).then(|| {
        let message = "if etcd loses quorum during a reboot, Patroni demotes its primary";
        let advice = format!(
            "Run `patronictl edit-config {} -s failsafe_mode=true`. This helps only while every Patroni node responds",
            scope.scope
        );
        Check::new(CheckKind::FailsafeMode, scope.name(), Verdict::Warn, message, advice)
    })
}

/// Objects to a replica that does not stream. This is also the state of a former primary during a switchover.
pub fn replica_check(scope: &PatroniScope, node: &PatroniNode, host: &str, accepted: &[RebootRisk]) -> Option<Check> {
    (!node.is_streaming() && !is_primary(scope, node)).then(|| {
        let message = format!("{} does not stream; its state is {}", node.name, node.state);
        RebootRisk::Replica.check(accepted, host, message, "Wait until it streams")
    })
}

/// Checks that the cluster's modes allow the nodes named in `leaving` to go down with `host`.
pub fn mode_checks(
    scope: &PatroniScope,
    nodes: &[PatroniNode],
    leaving: &[String],
    host: &str,
    accepted: &[RebootRisk],
) -> Vec<Check> {
    let (name, mut checks) = (scope.name(), Vec::new());
    if scope.paused && !leaving.is_empty() {
        let message = format!("the Patroni cluster {name} is paused, so PostgreSQL would not start after a boot");
        checks.push(RebootRisk::Paused.check(accepted, host, message, &format!("Run {}", scope.command("resume"))));
    }

    if scope.synchronous_mode_strict && loses_last_synchronous_replica(scope, nodes, leaving) {
        let message = format!(
            "the Patroni cluster {name} has synchronous_mode_strict, and commits would block without {}",
            leaving.join(", ")
        );
        let advice = "Wait until another replica streams, turn synchronous_mode_strict off";
        checks.push(RebootRisk::Synchronous.check(accepted, host, message, advice));
    }
    checks
}

/// Strict mode needs a primary and one replica, whatever `synchronous_node_count` is. If the primary leaves, one of
/// the replicas takes its place.
fn loses_last_synchronous_replica(scope: &PatroniScope, nodes: &[PatroniNode], leaving: &[String]) -> bool {
    let eligible = nodes.iter().filter(|node| is_primary(scope, node) || (node.is_streaming() && !node.nosync));
    let (lost, remaining): (Vec<&PatroniNode>, Vec<&PatroniNode>) =
        eligible.partition(|node| leaving.contains(&node.name));
    !lost.is_empty() && remaining.len() < 2
}

fn is_primary(scope: &PatroniScope, node: &PatroniNode) -> bool {
    scope.leader.as_ref() == Some(&node.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope() -> PatroniScope {
        PatroniScope { leader: Some("primary".into()), ..crate::clusters::patroni::tests::scope(10, false) }
    }

    /// A streaming replica, unless the name says otherwise.
    fn node(name: &str) -> PatroniNode {
        let state = if matches!(name, "primary" | "broken") { "running" } else { "streaming" };
        PatroniNode {
            name: name.into(),
            version: "4.1.5".parse().ok(),
            state: state.into(),
            nosync: name == "nosync",
            ..Default::default()
        }
    }

    #[test]
    fn unplaced_node_is_a_warning() {
        use Placement::{Elsewhere, Here, Unknown};
        let check = |placements: &[Placement]| placement_check(&scope(), &node("primary"), placements);

        let warning = check(&[Elsewhere, Unknown]).expect("a check");
        assert!(warning.verdict == Verdict::Warn && warning.message.contains("the Patroni primary"), "{warning:?}");
        assert_eq!([check(&[Here, Unknown]), check(&[Elsewhere])], [None, None]);
    }

    fn failed_modes(scope: &PatroniScope, nodes: &str, leaving: &str, accepted: &[RebootRisk]) -> String {
        let nodes: Vec<_> = nodes.split(' ').map(node).collect();
        let leaving: Vec<_> = leaving.split_whitespace().map(str::to_owned).collect();
        let checks = mode_checks(scope, &nodes, &leaving, "db1", accepted);
        checks.into_iter().filter(|check| check.verdict == Verdict::Fail).map(|check| check.name).collect()
    }

    #[test]
    fn paused_cluster_keeps_only_its_own_hosts_up() {
        let paused = PatroniScope { paused: true, ..scope() };
        assert_eq!(failed_modes(&paused, "primary a", "a", &[]), "paused");
        assert_eq!(failed_modes(&paused, "primary a", "a", &[RebootRisk::Paused]), "");
        assert_eq!(failed_modes(&paused, "primary a", "", &[]), "");
    }

    #[test]
    fn strict_mode_keeps_a_primary_and_a_synchronous_replica() {
        let strict = PatroniScope { synchronous_mode_strict: true, ..scope() };
        for (nodes, leaving, expected) in [
            ("primary a", "a", "synchronous"),
            ("primary a", "primary", "synchronous"),
            ("primary a broken", "a", "synchronous"),
            ("primary a nosync", "a", "synchronous"),
            ("primary a b", "a b", "synchronous"),
            ("primary a b", "a", ""),
            ("primary a b", "primary", ""),
            ("primary a nosync", "nosync", ""),
            ("primary broken", "broken", ""),
        ] {
            assert_eq!(failed_modes(&strict, nodes, leaving, &[]), expected, "{nodes} without {leaving}");
            assert_eq!(failed_modes(&strict, nodes, leaving, &[RebootRisk::Synchronous]), "");
            assert_eq!(failed_modes(&scope(), nodes, leaving, &[]), "");
        }
    }

    #[test]
    fn host_without_members_passes_only_after_a_conclusive_search() {
        for (found, runs_patroni, has_silent_clusters, has_unplaced_nodes, expected) in [
            (0, false, false, false, None),
            (1, true, true, true, None),
            (0, true, true, false, Some(Verdict::Fail)),
            (0, true, false, false, Some(Verdict::Warn)),
            (0, false, true, false, Some(Verdict::Warn)),
            (0, false, false, true, Some(Verdict::Warn)),
            (2, true, false, false, Some(Verdict::Warn)),
        ] {
            let clusters = vec![ClusterId::from_random([1; 10]); found];
            let search = NodeSearch { clusters, runs_patroni, has_silent_clusters, has_unplaced_nodes };
            assert_eq!(search.check("db1", &[]).map(|check| check.verdict), expected, "{search:?}");
        }
    }

    #[test]
    fn only_a_replica_must_stream() {
        let fails = |name: &str| replica_check(&scope(), &node(name), "db1", &[]).is_some();
        assert_eq!(["primary", "a", "broken"].map(fails), [false, false, true]);
    }
}
