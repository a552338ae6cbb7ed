//! Changes settings that all members share. Members restart one at a time, because etcd reads its settings only at startup.

use crate::{
    config::{Change, FileRole, MemberConfig},
    context::Planner,
    effect::ClusterUpdate,
    error::PlanError,
    membership::{self, PlanningContext},
    plan::{Lane, Plan, Step},
    steps::Part,
};
use quorate_domain::{
    etcd_settings,
    membership::{ClusterSettings, SettingsParams},
    operation::OperationKind,
    plan::{Check, Verdict},
    wide::Wide,
};

const DEFAULT_QUOTA: u64 = 2 << 30;
/// Settings and values that etcd accepts, but that put data or clients at risk.
const RISKS: [(&str, &str, &str); 3] = [
    ("unsafe-no-fsync", "true", "With unsafe-no-fsync, a power failure loses acknowledged writes."),
    ("enable-grpc-gateway", "false", "Patroni and other clients of the JSON API need the gRPC gateway."),
    ("strict-reconfig-check", "false", "etcd will accept membership changes that cause quorum loss."),
];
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
    let errors = params.settings.check_flags(scene.version());
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let changes = params.settings.changes();
    let what: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    let title = format!("{}: change {}", scene.record.name, what.join(", "));
    let mut plan = super::done(KIND, scene, title, params)?;
    let quota = changes.iter().find(|(name, _)| *name == "quota-backend-bytes");
    let quota =
        quota.map(|(_, value)| Wide(value.as_ref().and_then(|value| value.parse().ok()).unwrap_or(DEFAULT_QUOTA)));
    let full = quota.is_some_and(|quota| quota.0 > scene.record.quota.0)
        && membership::only_alarms(scene, |alarm| alarm.name == "NOSPACE");
    if full {
        let why = "A higher quota provides more space. Disarm the alarm afterwards";
        let endpoints = membership::endpoints(scene, &[], &[]);
        membership::let_through(&mut plan, why, "After all members have restarted", &endpoints);
    }
    let (target, down, outage) = (scene.target(), scene.down(), membership::restart_is_an_outage(scene, 0));
    let (mut lanes, mut restarts) = (Vec::new(), Vec::new());
    for seat in scene.leader_last(|_| true) {
        let own = match &seat.config {
            Ok(config) => changes_for(&seat.name(), config, &params.settings)?,
            Err(_) => changes.clone(),
        };
        // Only etcd can validate some of the other settings, so they are not written to all members at once.
        let step = if params.settings.flags.is_empty() {
            membership::set(seat, &own, "write_settings", &params.token).map(|lane| {
                let place = lane.as_ref().map(|lane| lane.place.clone());
                lanes.extend(lane);
                place.map(|place| membership::restart_step(&target, &down, seat, place, outage))
            })
        } else {
            let name = ("restart", format!("Write the settings and restart {}", seat.name()));
            membership::write(seat, &own, &params.token).and_then(|files| {
                files
                    .map(|(_, files)| membership::write_and_restart(scene, seat, files, name, &params.token))
                    .transpose()
            })
        };
        match step {
            Ok(None) => {}
            Ok(Some(step)) => {
                restarts.push(step);
                plan.hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
                plan.checks.push(membership::restart_ruling(scene, seat));
            }
            Err(why) => {
                let advice = "All members must receive the same settings. Fix this problem first";
                plan.checks.push(Check::new("etcd_conf", seat.name(), Verdict::Fail, why, advice));
            }
        }
    }
    if params.settings.flags.is_empty() {
        plan.steps.push(Step::of("write_settings", "Write the settings on every member", lanes));
        plan.warnings.push(
            "A rollback restores the configuration files. Members that have already restarted keep the new settings \
             until their next restart."
                .into(),
        );
    }
    plan.steps.extend(restarts);
    if let Some(quota) = quota {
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
    let risks =
        RISKS.iter().filter(|(name, value, _)| params.settings.flags.get(*name).is_some_and(|new| new == value));
    plan.warnings.extend(risks.map(|(_, _, risk)| (*risk).to_owned()));
    plan.confirm = outage.then(|| scene.record.name.clone());
    plan.expected_seconds = 4 * u32::try_from(scene.seats.len()).unwrap_or(1);
    Ok(plan)
}

/// The changes in the syntax of the member's configuration.
///
/// # Errors
/// The member would ignore a setting, or would not start with it.
fn changes_for<'s>(
    member: &str,
    config: &MemberConfig,
    settings: &'s ClusterSettings,
) -> Result<Vec<Change<'s>>, PlanError> {
    settings.check_times_of(member, config.settings()).map_err(|error| PlanError::Invalid(vec![error]))?;
    let (mut changes, file) = (settings.changes(), config.main_file());
    let mut after = config.settings().clone();
    for (name, value) in &mut changes {
        if let (Some(value), Some(setting), FileRole::Yaml) = (value.as_mut(), etcd_settings::find(name), file.role) {
            if !setting.in_yaml {
                let message = format!("Cannot set {name} on {member}: etcd does not read it from {}", file.path);
                return Err(PlanError::field("flags", message));
            }
            *value = setting.value.in_yaml(value);
        }
        after.remove(*name);
        after.extend(value.clone().map(|value| ((*name).to_owned(), value)));
    }
    etcd_settings::check_together(&after).map_err(|why| PlanError::field("flags", format!("{member}: {why}")))?;
    Ok(changes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{effect::Effect, membership::sample};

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
    fn other_settings_are_written_in_the_syntax_of_the_file_and_one_member_at_a_time() {
        let scene = sample::scene(3, &[]);
        let plan = |name: &str, value: &str| {
            let settings =
                ClusterSettings { flags: [(name.into(), value.into())].into(), ..ClusterSettings::default() };
            compose(&scene, &SettingsParams { cluster: scene.record.id.clone(), settings, token: "tok".into() })
        };
        let steps = plan("grpc-keepalive-timeout", "30s").expect("a plan").steps;
        let keys: Vec<&str> = steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys, ["restart_lab2", "restart_lab3", "restart_lab1", "verify"]);
        let written = serde_json::to_string(&steps[0].lanes[0].actions).expect("json");
        assert!(written.contains("grpc-keepalive-timeout: 30000000000"), "{written}");
        let quota = plan("quota-backend-bytes", "17179869184").expect("a plan");
        assert!(quota.steps.iter().any(|step| step.key == "record"));
        for (name, value) in [("socket-reuse-port", "true"), ("heartbeat-interval", "500"), ("log-format", "json")] {
            let Err(PlanError::Invalid(errors)) = plan(name, value) else { panic!("{name} is accepted") };
            assert_eq!(errors[0].field, "flags");
        }
    }

    #[test]
    fn a_member_that_is_down_would_be_left_behind() {
        assert!(!plan_of(&sample::scene(3, &[3])).startable());
    }
}
