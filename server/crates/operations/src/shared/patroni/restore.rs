//! Keeps a restore from changing Patroni's primary. A snapshot has an earlier leader key, and lacks a later pause.
//! A cluster on the v2 API needs nothing, because `restoring::v2` carries its current keys over.

use crate::plan::effect::{Effect, PatroniState};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, StepRole};
use quorate_domain::clusters::patroni::PatroniScope;

/// Adds the step before the first member opens to clients.
pub(crate) fn keep_state(scopes: &[PatroniScope], plan: &mut Plan) {
    let state = |scope: &PatroniScope| PatroniState {
        prefix: scope.prefix(),
        leader: scope.leader.clone(),
        paused: scope.paused,
    };
    let has_state = |scope: &&PatroniScope| !scope.uses_v2_api && (scope.paused || scope.leader.is_some());
    let scopes: Vec<_> = scopes.iter().filter(has_state).map(state).collect();
    let opening = plan.steps_with(StepRole::Open).next();
    let (Some(cluster), Some(index), false) = (plan.closed_cluster().cloned(), opening, scopes.is_empty()) else {
        return;
    };

    let location = cluster.location();
    let actions = vec![Effect::KeepPatroniState { cluster, scopes }.into()];
    let lane = Lane::new(location, ReversibleActions { actions, undo: Vec::new() });
    let step = Step::new("patroni_state", "Keep Patroni's current primary and pause", vec![lane]);
    plan.insert_step(index, Step { skippable: true, ..step });
}

impl PatroniState {
    pub(crate) fn describe(&self) -> String {
        let Self { prefix, leader, paused } = self;
        let leader = leader.as_ref().map(|leader| format!("del {prefix}leader if it is not {leader}"));
        let pause = paused.then(|| format!("set \"pause\": true in {prefix}config"));
        leader.into_iter().chain(pause).collect::<Vec<_>>().join(", ")
    }
}
