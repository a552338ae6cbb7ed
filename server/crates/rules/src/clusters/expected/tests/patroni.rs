//! The record of Patroni's leaders, replicas and pauses.

use super::simulation::Simulation;
use crate::clusters::expected::OwnOperation;
use crate::clusters::patroni::tests::scope;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniRole, PatroniScope};
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::operations::{OperationKind, OperationState};

const PREFIX: &str = "/service/pg/";

/// A cluster with a leader, and replicas in these states.
fn running(replicas: &[&str]) -> PatroniCluster {
    let node = |role, state: &str| PatroniNode {
        role,
        state: state.into(),
        version: "4.1.5".parse().ok(),
        ..Default::default()
    };
    let mut nodes = vec![node(PatroniRole::Leader, "running")];
    nodes.extend(replicas.iter().map(|state| node(PatroniRole::Replica, state)));
    PatroniCluster { scope: PatroniScope { leader: Some("db1".into()), ..scope(10, false) }, nodes }
}

fn paused(mut cluster: PatroniCluster) -> PatroniCluster {
    cluster.scope.paused = true;
    cluster
}

/// Patroni stays like this for `minutes`. Returns whether a lost replica and a pause are reported.
fn stay(cluster: &mut Simulation, patroni: &PatroniCluster, minutes: i64) -> (bool, bool) {
    cluster.patroni = vec![patroni.clone()];
    cluster.poll();
    cluster.wait(minutes * 60_000);
    cluster.poll();

    let losses = cluster.record.losses();
    (!losses.patroni_without_replica.is_empty(), !losses.paused_patroni.is_empty())
}

fn start(cluster: &mut Simulation, kind: OperationKind) {
    let seq = i64::try_from(cluster.operations.len()).unwrap() + 1;
    cluster.operations.push(OwnOperation { seq, kind, state: OperationState::Waiting, restores: None, deletes: None });
}

fn finish(cluster: &mut Simulation) {
    cluster.operations.last_mut().unwrap().state = OperationState::Done;
}

#[test]
fn patroni_cluster_is_reported_only_if_it_had_a_leader_and_should_have_one() {
    let stopped = PatroniCluster { scope: scope(10, false), nodes: Vec::new() };
    let (leader, none, pause, removed) = (&[running(&[])][..], &[stopped.clone()][..], &[paused(stopped)][..], &[][..]);
    let leaderless_after = |states: &[&[PatroniCluster]]| {
        let mut cluster = Simulation::new(3);
        for state in states {
            cluster.patroni = state.to_vec();
            cluster.poll();
        }
        let is_reported = !cluster.record.losses().patroni.is_empty();

        cluster.record.accept(FindingCode::PatroniLeaderLost, PREFIX);
        cluster.poll();
        assert_eq!(cluster.record.losses().patroni, []);
        is_reported
    };

    assert!(leaderless_after(&[leader, none]) && leaderless_after(&[leader, pause, none]));
    for states in [&[none][..], &[leader, none, pause], &[leader, removed, none], &[leader]] {
        assert!(!leaderless_after(states), "{states:?}");
    }
}

#[test]
fn patroni_replica_is_lost_only_if_there_was_one_and_until_that_is_accepted() {
    let mut cluster = Simulation::new(3);
    assert!(!stay(&mut cluster, &running(&["creating replica"]), 60).0, "there never was a replica");

    let mut excluded = running(&["streaming"]);
    excluded.nodes[1].nofailover = true;
    let mut lagging = running(&["in archive recovery"]);
    lagging.nodes[1].exceeds_lag_limit = true;
    for broken in [running(&[]), running(&["running", "start failed"]), lagging, excluded] {
        assert!(!stay(&mut cluster, &running(&["stopped", "in archive recovery"]), 60).0);
        assert!(!stay(&mut cluster, &broken, 4).0, "a restart takes a while");
        assert!(stay(&mut cluster, &broken, 1).0, "{broken:?}");
    }

    cluster.record.accept(FindingCode::PatroniReplicaLost, PREFIX);
    assert!(!stay(&mut cluster, &running(&[]), 60).0);
}

#[test]
fn own_reboot_excuses_only_a_patroni_replica_that_it_stopped() {
    let mut cluster = Simulation::new(3);
    stay(&mut cluster, &running(&["streaming"]), 1);
    start(&mut cluster, OperationKind::MaintainHost);
    assert!(!stay(&mut cluster, &running(&[]), 60).0);

    finish(&mut cluster);
    assert!(!stay(&mut cluster, &running(&[]), 4).0);
    assert!(stay(&mut cluster, &running(&[]), 1).0);

    start(&mut cluster, OperationKind::RebootHosts);
    assert!(stay(&mut cluster, &running(&[]), 1).0);
}

#[test]
fn patroni_pause_counts_after_an_hour_outside_own_operations() {
    let (mut cluster, pause) = (Simulation::new(3), paused(running(&["streaming"])));
    assert!(!stay(&mut cluster, &pause, 30).1);
    start(&mut cluster, OperationKind::EnableTls);
    assert!(!stay(&mut cluster, &pause, 600).1);

    finish(&mut cluster);
    assert!(!stay(&mut cluster, &pause, 59).1);
    assert!(cluster.record.due_at().is_some(), "an idle cluster must be read again");
    assert!(stay(&mut cluster, &pause, 1).1);
    assert!(!stay(&mut cluster, &running(&["streaming"]), 0).1);
}

#[test]
fn forgetting_the_keys_forgets_patroni_but_keeps_the_open_losses() {
    let mut cluster = super::with_keys(10);
    cluster.wipe();
    stay(&mut cluster, &running(&[]), 1);
    assert_eq!(Vec::from_iter(cluster.record.patroni_prefixes()), [PREFIX]);

    cluster.record.forget_keys();
    let record = cluster.record;
    assert!(record.patroni_prefixes().is_empty() && record.data.is_none() && record.known_patroni.is_none());
    assert_eq!(record.data_losses.len(), 1);
}
