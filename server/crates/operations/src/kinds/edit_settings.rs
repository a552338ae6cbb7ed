//! Changes settings that all members share. Members restart one at a time, because etcd reads its settings only at
//! startup.

use crate::diagnosis::{InspectedMember, Symptoms};
use crate::error::PlanError;
use crate::plan::config::{FileRole, MemberConfig, SettingChange};
use crate::plan::effect::{ClusterUpdate, SpaceCall, StartChange};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use crate::shared::space;
use quorate_domain::clusters::NOSPACE;
use quorate_domain::etcd::settings;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::LOW_QUOTA;
use quorate_domain::operations::membership::{ClusterSettings, SettingsParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::format_bytes;

const DEFAULT_QUOTA: u64 = 2 << 30;
/// Settings and values that etcd accepts, but that put data or clients at risk.
const RISKY_SETTINGS: [(&str, &str, &str); 3] = [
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
    let (record, symptoms) = (membership::load_record(planner, &params.cluster).await?, Symptoms::default());
    let (context, inspected) =
        tokio::join!(PlanningContext::inspect(planner, &params.cluster), planner.inspect_members(&record, &symptoms));
    super::ensure_token(planner, &mut params.token)?;

    let changes = params.settings.changes();
    let may_run_old_value = |member: &&InspectedMember| {
        let pending = member.pending_settings().unwrap_or_default();
        pending.incomplete || changes.iter().any(|(name, _)| pending.names.iter().any(|pending| pending == name))
    };
    let outdated: Vec<_> =
        inspected.iter().filter(may_run_old_value).map(|member| member.record.name.clone()).collect();
    build_plan(&context?, &params, &outdated)
}

/// The `outdated` members restart even if their files already have the settings.
fn build_plan(context: &PlanningContext, params: &SettingsParams, outdated: &[String]) -> Result<Plan, PlanError> {
    let errors = params.settings.check_flags(context.version());
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let changes = params.settings.changes();
    let names: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    let title = format!("{}: change {}", context.record.name, names.join(", "));
    let mut plan = super::base_plan(KIND, context, title, params)?;
    let quota = changes.iter().find(|(name, _)| *name == "quota-backend-bytes");
    let quota =
        quota.map(|(_, value)| JsonU64(value.as_ref().and_then(|value| value.parse().ok()).unwrap_or(DEFAULT_QUOTA)));
    let resolves_nospace = quota.is_some_and(|quota| quota.0 > context.record.quota.0)
        && membership::all_alarms_match(context, |alarm| alarm.name == NOSPACE);
    if resolves_nospace {
        membership::warn_about_alarms(&mut plan, "A higher quota provides more space. The last step disarms the alarm");
    }
    let low_quota = quota.and_then(|quota| low_quota_check(context, quota.0));
    plan.checks.extend(low_quota.map(|check| LOW_QUOTA.apply(check, params.accept_low_quota)));
    let (target, down, causes_outage) =
        (context.target(), context.down_member_names(), membership::restart_is_an_outage(context, 0));
    for member in context.leader_last(|_| true) {
        let member_changes = match &member.config {
            Ok(config) => changes_for_member(&member.name(), config, &params.settings, context.version())?,
            Err(_) => changes.clone(),
        };
        let name = ("restart", format!("Write the settings and restart {}", member.name()));
        let step = membership::settings_actions(member, &member_changes, &params.token).and_then(|files| {
            files
                .map(|(_, files)| files)
                .or_else(|| outdated.contains(&member.name()).then(ReversibleActions::default))
                .map(|files| membership::write_and_restart_step(context, member, files, name, &params.token))
                .transpose()
        });
        match step {
            Ok(None) => {}
            Ok(Some(mut step)) => {
                let settings = member_changes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
                let trial = StartChange { settings, binary: None }.guard(&context.record.id, &member.name());
                step.lanes[0].actions.insert(0, trial);
                plan.steps.push(step);
                plan.hosts.extend(member.host.as_ref().map(|host| host.id.clone()));
                plan.checks.push(membership::restart_check(context, member));
            }
            Err(reason) => {
                let advice = "All members must receive the same settings. Fix this problem first";
                plan.checks.push(Check::new(CheckKind::EtcdConf, member.name(), Verdict::Fail, reason, advice));
            }
        }
    }
    if context.record.members.iter().any(|member| member.layout.is_static_pod()) {
        let arguments: Vec<String> = changes
            .iter()
            .filter_map(|(name, value)| Some(format!("{{name: {name}, value: {:?}}}", value.as_ref()?)))
            .collect();
        plan.notes.push(format!("`kubeadm upgrade` rewrites the manifest. To keep this change, update etcd.local in the kubeadm-config ConfigMap with extraArgs: [{}]", arguments.join(", ")));
    }
    if let Some(quota) = quota {
        let update = ClusterUpdate::quota;
        let actions = ReversibleActions { actions: vec![update(quota)], undo: vec![update(context.record.quota)] };
        plan.steps.push(Step::new(
            "record",
            "Record the new quota in the inventory",
            vec![Lane::new(target.location(), actions)],
        ));
    }
    plan.steps.push(match resolves_nospace {
        true => membership::agreement_step(&target, &down),
        false => membership::verify_step(&target, &down, &context.learner_names(), &params.token),
    });
    if resolves_nospace {
        let disarm = SpaceCall::Disarm { alarms: vec![NOSPACE.into()] };
        plan.steps.push(space::step(context, "disarm", "Disarm the NOSPACE alarm", vec![disarm]));
    }
    let risks = RISKY_SETTINGS
        .iter()
        .filter(|(name, value, _)| params.settings.flags.get(*name).is_some_and(|new| new == value));
    plan.warnings.extend(risks.map(|(_, _, risk)| Warning::Risk((*risk).to_owned())));
    plan.confirm = causes_outage.then(|| context.record.name.clone());
    plan.expected_seconds = 4 * u32::try_from(context.members.len()).unwrap_or(1);
    Ok(plan)
}

/// etcd compares the quota with the file's size, including free pages. One full member stops the writes of all.
fn low_quota_check(context: &PlanningContext, quota: u64) -> Option<Check> {
    let sizes = context.members.iter().filter_map(|member| Some((member, space::status(context, member)?.db_size.0)));
    let (member, size) = sizes.max_by_key(|(_, size)| *size)?;
    (size >= quota).then(|| {
        let message = format!(
            "the database of {} has {}, so a quota of {} raises the NOSPACE alarm, and etcd rejects all writes",
            member.name(),
            format_bytes(size),
            format_bytes(quota)
        );
        Check::new(LOW_QUOTA.check, "", Verdict::Fail, message, "Choose a higher quota, or reclaim space first")
    })
}

/// The changes in the syntax of the member's configuration.
fn changes_for_member<'s>(
    member: &str,
    config: &MemberConfig,
    settings: &'s ClusterSettings,
    version: Version,
) -> Result<Vec<SettingChange<'s>>, PlanError> {
    settings.check_raft_timing_for(member, config.settings()).map_err(|error| PlanError::Invalid(vec![error]))?;
    let (mut changes, file) = (settings.changes(), config.main_file());
    let mut after = config.settings().clone();
    for (name, value) in &mut changes {
        if let (Some(value), Some(setting), FileRole::Yaml) = (value.as_mut(), settings::find(name), file.role) {
            if !setting.in_yaml {
                let message = format!("Cannot set {name} on {member}: etcd does not read it from {}", file.path);
                return Err(PlanError::field("flags", message));
            }
            *value = setting.value.in_yaml(value);
        }
        after.remove(*name);
        after.extend(value.clone().map(|value| ((*name).to_owned(), value)));
    }
    let default_mode = settings::default_compaction_mode(file.role == FileRole::Yaml, version);
    let sets_retention = changes.iter().any(|(name, _)| *name == "auto-compaction-retention");
    settings::check_setting_conflicts(&after)
        .and_then(|()| settings::check_auto_compaction_change(config.settings(), &after, default_mode, sets_retention))
        .map_err(|reason| PlanError::field("flags", format!("{member}: {reason}")))?;
    Ok(changes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::plan::effect::Effect;
    use crate::shared::membership::sample;

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&sample::context(3, &[]))
    }

    fn plan_for(context: &PlanningContext) -> Plan {
        let params = SettingsParams {
            cluster: context.record.id.clone(),
            settings: ClusterSettings { quota: Some(JsonU64(4 << 30)), ..ClusterSettings::default() },
            accept_low_quota: false,
            token: "20261125-ab12cd34".into(),
        };
        build_plan(context, &params, &[]).expect("a plan")
    }

    #[test]
    fn changes_one_member_at_a_time_with_the_leader_last() {
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        assert_eq!(keys, ["restart_lab2", "restart_lab3", "restart_lab1", "record", "verify"]);
        let written = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(written.contains("quota-backend-bytes: 4294967296"), "{written}");
    }

    #[test]
    fn rejects_timeouts_that_conflict_with_a_members_settings() {
        let mut context = sample::context(3, &[]);
        let settings = ClusterSettings { election_millis: Some(2000), ..ClusterSettings::default() };
        let params = SettingsParams {
            cluster: context.record.id.clone(),
            settings,
            accept_low_quota: false,
            token: "20261125-ab12cd34".into(),
        };
        assert!(build_plan(&context, &params, &[]).expect("a plan").can_start());
        sample::append(&mut context.members[1], "heartbeat-interval: 500\n");
        let Err(PlanError::Invalid(errors)) = build_plan(&context, &params, &[]) else {
            panic!("expected a validation error")
        };
        let actual = (errors[0].field.as_str(), errors[0].message.contains("lab2 has a heartbeat interval of 500 ms"));
        assert_eq!(actual, ("election_millis", true), "{errors:?}");
    }

    #[test]
    fn nospace_alarm_allows_only_a_quota_increase_and_skips_the_test_write() {
        let with_alarm = |alarm: &str| {
            let mut context = sample::with_learner(4, "3.5.16");
            if let Ok(observation) = &mut context.observation {
                observation
                    .statuses
                    .values_mut()
                    .for_each(|a| a.status.errors = vec![format!("memberID:1 alarm:{alarm} ")]);
            }
            context
        };
        let plan = plan_for(&with_alarm("NOSPACE"));
        assert!(plan.can_start(), "{:?}", plan.checks);
        assert_eq!(plan.steps.last().unwrap().title, "Disarm the NOSPACE alarm");
        assert!(!plan.effects().any(|effect| matches!(effect, Effect::Canary { .. })));
        assert!(!plan_for(&with_alarm("CORRUPT")).can_start());
        let mut same_quota = with_alarm("NOSPACE");
        same_quota.record.quota = JsonU64(4 << 30);
        assert!(!plan_for(&same_quota).can_start(), "the quota does not increase");
    }

    #[test]
    fn extra_flags_use_the_file_syntax_and_roll_out_per_member() {
        let context = sample::context(3, &[]);
        let plan = |name: &str, value: &str| {
            let settings =
                ClusterSettings { flags: [(name.into(), value.into())].into(), ..ClusterSettings::default() };
            build_plan(
                &context,
                &SettingsParams {
                    cluster: context.record.id.clone(),
                    settings,
                    accept_low_quota: false,
                    token: "tok".into(),
                },
                &[],
            )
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
    fn quota_that_one_member_has_reached_needs_an_acceptance() {
        let mut context = sample::with_learner(4, "3.5.36");
        let statuses = &mut context.observation.as_mut().expect("an observation").statuses;
        statuses.values_mut().last().expect("a member").status.db_size = JsonU64(3 << 30);
        let verdict = |quota: &str, accept_low_quota| {
            let flags = [("quota-backend-bytes".into(), quota.into())].into();
            let settings = ClusterSettings { flags, ..ClusterSettings::default() };
            let params =
                SettingsParams { cluster: context.record.id.clone(), settings, accept_low_quota, token: "tok".into() };
            let checks = build_plan(&context, &params, &[]).expect("a plan").checks;
            checks.iter().find(|check| check.is(LOW_QUOTA.check)).map(|check| check.verdict)
        };
        assert_eq!(verdict("4294967296", false), None);
        assert_eq!(verdict("3221225472", false), Some(Verdict::Fail));
        assert_eq!(verdict("", false), Some(Verdict::Fail), "the default is 2 GiB");
        assert_eq!(verdict("3221225472", true), Some(Verdict::Warn));
    }

    #[test]
    fn rejects_a_settings_change_with_a_member_down() {
        assert!(!plan_for(&sample::context(3, &[3])).can_start());
    }
}
