//! Changes settings that all members share, once: written on every host, then members restart one at a time, because etcd
//! reads them at its start only.

use crate::{
    config::Change,
    context::Planner,
    effect::ClusterUpdate,
    error::PlanError,
    membership::{self, PlanningContext},
    plan::{Lane, Plan, Step},
    steps::Part,
};
use quorate_domain::{
    membership::SettingsParams,
    operation::OperationKind,
    plan::{Check, Verdict},
};

const KIND: OperationKind = OperationKind::EditSettings;

pub(super) async fn plan(planner: &Planner, mut params: SettingsParams) -> Result<Plan, PlanError> {
    let errors = params.settings.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    compose(&scene, &params)
}

fn compose(scene: &PlanningContext, params: &SettingsParams) -> Result<Plan, PlanError> {
    for (seat, config) in scene.seats.iter().filter_map(|seat| Some((seat, seat.config.as_ref().ok()?))) {
        let checked = params.settings.check_times_of(&seat.name(), config.settings());
        checked.map_err(|error| PlanError::Invalid(vec![error]))?;
    }
    let changes: Vec<Change> = params.settings.flags().into_iter().map(|(name, value)| (name, Some(value))).collect();
    let what: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    let title = format!("{}: change {}", scene.record.name, what.join(", "));
    let mut plan = super::done(KIND, scene, title, params)?;
    let full = params.settings.quota.is_some_and(|quota| quota.0 > scene.record.quota.0)
        && membership::only_alarms(scene, |alarm| alarm.name == "NOSPACE");
    if full {
        let why = "A higher quota provides more space. Disarm the alarm afterwards";
        let endpoints = membership::endpoints(scene, &[], &[]);
        membership::let_through(&mut plan, why, "After all members have restarted", &endpoints);
    }
    let (target, down, outage) = (scene.target(), scene.down(), membership::restart_is_an_outage(scene, 0));
    let (mut lanes, mut restarts) = (Vec::new(), Vec::new());
    for seat in scene.leader_last(|_| true) {
        match membership::set(seat, &changes, "write_settings", &params.token) {
            Ok(None) => {}
            Ok(Some(lane)) => {
                restarts.push(membership::restart_step(&target, &down, seat, lane.place.clone(), outage));
                lanes.push(lane);
                plan.hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
                plan.checks.push(membership::restart_ruling(scene, seat));
            }
            Err(why) => {
                let advice = "All members must receive the same settings. Fix this problem first";
                plan.checks.push(Check::new("etcd_conf", seat.name(), Verdict::Fail, why, advice));
            }
        }
    }
    plan.steps.push(Step::of("write_settings", "Write the settings on every member", lanes));
    plan.steps.extend(restarts);
    if let Some(quota) = params.settings.quota {
        let note = ClusterUpdate::quota;
        let part = Part { actions: vec![note(quota)], undo: vec![note(scene.record.quota)] };
        plan.steps.push(Step::of(
            "record",
            "Record the new quota in the inventory",
            vec![Lane::at(target.place(), part)],
        ));
    }
    plan.steps.push(match full {
        true => membership::agreement_step(&target, &down),
        false => membership::verify_step(&target, &down, &scene.learners(), &params.token),
    });
    plan.warnings.push(
        "A rollback restores the configuration files. Members that have already restarted keep the new settings \
     until their next restart."
            .into(),
    );
    plan.confirm = outage.then(|| scene.record.name.clone());
    plan.expected_seconds = 4 * u32::try_from(scene.seats.len()).unwrap_or(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{effect::Effect, membership::sample};
    use quorate_domain::{membership::ClusterSettings, wide::Wide};

    /// Three members get another quota.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&sample::scene(3, &[]))
    }

    fn plan_of(scene: &PlanningContext) -> Plan {
        let params = SettingsParams {
            cluster: scene.record.id.clone(),
            settings: ClusterSettings { quota: Some(Wide(4 << 30)), ..ClusterSettings::default() },
            token: "20261125-ab12cd34".into(),
        };
        compose(scene, &params).expect("a plan")
    }

    #[test]
    fn all_files_first_then_one_restart_after_another_and_the_leader_last() {
        let plan = sample_plan();
        assert!(plan.startable(), "{:?}", plan.checks);
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        assert_eq!(keys, ["write_settings", "restart_lab2", "restart_lab3", "restart_lab1", "record", "verify"]);
        let written = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(written.contains("quota-backend-bytes: 4294967296"), "{written}");
    }

    #[test]
    fn times_with_which_one_member_would_not_start_are_refused_at_the_field() {
        let mut scene = sample::scene(3, &[]);
        let settings = ClusterSettings { election_millis: Some(2000), ..ClusterSettings::default() };
        let params = SettingsParams { cluster: scene.record.id.clone(), settings, token: "20261125-ab12cd34".into() };
        assert!(compose(&scene, &params).expect("a plan").startable());
        sample::append(&mut scene.seats[1], "heartbeat-interval: 500\n");
        let Err(PlanError::Invalid(errors)) = compose(&scene, &params) else { panic!("it is planned") };
        let told = (errors[0].field.as_str(), errors[0].message.contains("lab2 has a heartbeat interval of 500 ms"));
        assert_eq!(told, ("election_millis", true), "{errors:?}");
    }

    #[test]
    fn a_full_cluster_gets_a_higher_quota_and_nothing_else_and_no_canary_that_it_would_refuse() {
        let with = |alarm: &str| {
            let mut scene = sample::learner(4, "3.5.16");
            if let Ok(seen) = &mut scene.seen {
                seen.answers.values_mut().for_each(|a| a.status.errors = vec![format!("memberID:1 alarm:{alarm} ")]);
            }
            scene
        };
        let plan = plan_of(&with("NOSPACE"));
        assert!(plan.startable(), "{:?}", plan.checks);
        assert!(plan.warnings.iter().any(|warning| warning.ends_with("alarm disarm")), "{:?}", plan.warnings);
        assert!(!plan.effects().any(|effect| matches!(effect, Effect::Canary { .. })));
        assert!(!plan_of(&with("CORRUPT")).startable());
        let mut enough = with("NOSPACE");
        enough.record.quota = Wide(4 << 30);
        assert!(!plan_of(&enough).startable(), "it would be as full as before");
    }

    #[test]
    fn a_member_that_is_down_would_be_left_behind() {
        assert!(!plan_of(&sample::scene(3, &[3])).startable());
    }
}
