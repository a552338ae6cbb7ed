//! Rebuilds the members whose data differs from the majority's or from a chosen source's, and then disarms the CORRUPT alarm.
//!
//! A member is removed and added again on the same host. Restarting it with its old ID and an empty WAL would lose its
//! Raft votes.

use crate::error::PlanError;
use crate::plan::config::settings::{data_dir, wal_dir};
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::effect::{Action, ClusterTarget, Effect, MemberCall, MemberRef, SnapshotWork, SpaceCall};
use crate::plan::retire::Retirement;
use crate::plan::retire::create_data_dir;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, StepRole};
use crate::planner::Planner;
use crate::shared::consistency::CHOOSE_SOURCE;
use crate::shared::membership::first_wal::FirstWal;
use crate::shared::membership::{self, ClusterMember, PlanningContext, alarms};
use crate::shared::space::{self, FreeDiskSpace};
use quorate_domain::MemberId;
use quorate_domain::clusters::consistency::{ConsistencyReport, ConsistencyVerdict};
use quorate_domain::clusters::space::RepairCorruptionParams;
use quorate_domain::clusters::{CORRUPT, NOSPACE, quorum};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

const KIND: OperationKind = OperationKind::RepairCorruption;

pub(super) async fn plan(planner: &Planner, mut params: RepairCorruptionParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    if context.observation.is_err() {
        return super::base_plan(KIND, &context, format!("{}: repair corruption", context.record.name), &params);
    }
    let report =
        planner.compare_hashes(&context.target()).await.map_err(|reason| PlanError::field("cluster", reason))?;
    let disks = space::free_disk_space(&context).await;
    build_plan(&context, params, &report, &disks)
}

/// The members to rebuild. Hash mismatches take precedence over alarms, because a corrupt leader raises the alarm for a
/// healthy follower.
fn members_to_rebuild(
    context: &PlanningContext,
    report: &ConsistencyReport,
    source: Option<MemberId>,
) -> Vec<MemberId> {
    if let Some(source) = source {
        // The data of a member that is down cannot be compared, and the quorum may need that member.
        let kept = same_data_as(report, source);
        let voters = context
            .members
            .iter()
            .filter(|member| membership::is_voter(member) && (member.state.healthy || member.host_access.is_ok()));
        return voters.map(|member| member.listed.id).filter(|id| !kept.contains(id)).collect();
    }
    if report.has_difference() && !report.trusts_majority() {
        return Vec::new();
    }
    if report.diverged_members().next().is_some() {
        return report.diverged_members().map(|member| member.id).collect();
    }
    let alarmed = alarms::active(context).into_iter().filter(|alarm| alarm.name == CORRUPT).map(|alarm| alarm.member);
    alarmed.filter(|id| report.members.iter().any(|member| member.id == *id)).collect()
}

fn same_data_as(report: &ConsistencyReport, source: MemberId) -> Vec<MemberId> {
    let ids = report.versions().into_iter().map(|version| version.iter().map(|member| member.id).collect::<Vec<_>>());
    ids.into_iter().find(|ids| ids.contains(&source)).unwrap_or_default()
}

/// Saves the data of each rebuilt member that responds. The source is last, so that it is the latest snapshot.
fn snapshot_step(target: &ClusterTarget, rebuilt: &[&ClusterMember], source: &ClusterMember) -> Step {
    let members = rebuilt.iter().copied().filter(|member| member.state.healthy).chain([source]);
    let save = |member: &ClusterMember| {
        Effect::Snapshot(SnapshotWork::Save { cluster: target.clone(), member: member.name(), unless_same_as: None })
            .into()
    };
    let lane =
        Lane::new(target.location(), ReversibleActions { actions: members.map(save).collect(), undo: Vec::new() });
    Step { skippable: true, ..Step::new("snapshots", "Save each version of the data as a snapshot", vec![lane]) }
}

fn build_plan(
    context: &PlanningContext,
    mut params: RepairCorruptionParams,
    report: &ConsistencyReport,
    disks: &FreeDiskSpace,
) -> Result<Plan, PlanError> {
    let chosen = params.source.map(|id| context.find_member("source", id)).transpose()?.flatten();
    if params.members.is_empty() {
        params.members = members_to_rebuild(context, report, params.source);
    }
    for id in &params.members {
        context.find_member("members", *id)?;
    }
    let mut members = context.leader_last(|member| params.members.contains(&member.listed.id));
    // Rebuild members that are down first, because older etcd versions refuse to add a member while a voter is down.
    members.sort_by_key(|member| member.state.healthy);
    let names: Vec<String> = members.iter().map(|member| member.name()).collect();
    let action = match names.is_empty() {
        true if report.has_difference() => "repair corruption".to_owned(),
        true => "disarm the CORRUPT alarm".to_owned(),
        false => {
            format!("rebuild {} from {}", names.join(", "), chosen.map_or("the majority".into(), ClusterMember::name))
        }
    };
    let mut plan = super::base_plan(KIND, context, format!("{}: {action}", context.record.name), &params)?;
    space::drop_version_and_alarm_checks(&mut plan, context, &[CORRUPT, NOSPACE]);
    plan.checks.push(hash_check(context, report, &params, &names));
    let target = context.target();
    let call = |call| Action::from(Effect::Space { cluster: target.clone(), call });
    let step = |key: &str, title: &str, actions| {
        Step::new(key, title, vec![Lane::new(target.location(), ReversibleActions { actions, undo: Vec::new() })])
    };
    let healthy = context.members.iter().filter(|member| membership::is_voter(member) && member.state.healthy);
    let sources = healthy.filter(|member| !params.members.contains(&member.listed.id));
    if let Some(source) = chosen.or(sources.min_by_key(|member| Some(member.listed.id) != context.roster.leader)) {
        plan.steps.extend((!members.is_empty()).then(|| snapshot_step(&target, &members, source)));
        let size = space::status(context, source).map_or(0, |status| status.db_size.0);
        for (index, member) in members.iter().enumerate() {
            plan.checks.push(space::disk_check(member, disks, space::space_for_new_member(size), Verdict::Fail));
            // The leader sends its database to the new member, so the leader must have the source's data.
            let is_intact = |other: &&ClusterMember| match names.iter().position(|name| *name == other.name()) {
                Some(position) => position < index,
                None => membership::is_voter(other) && other.state.healthy,
            };
            let others: Vec<MemberId> =
                context.members.iter().filter(|other| !is_intact(other)).map(|other| other.listed.id).collect();
            let prepare = vec![
                Effect::Space {
                    cluster: context.target_without(&others),
                    call: SpaceCall::CompareSources { accept_incomplete: false },
                }
                .into(),
                membership::member_call_action(&target, MemberCall::MoveLeader(source.member_ref())),
            ];
            let title = format!("Verify that the sources agree, and make sure that {} is the leader", source.name());
            plan.steps.push(step(&format!("prepare_{}", member.name()), &title, prepare));
            if let Err(reason) = add_rebuild_steps(&mut plan, context, &target, member, &params.token) {
                let advice = "Fix this problem, or replace the member on another host";
                plan.checks.push(Check::new(CheckKind::EtcdConf, member.name(), Verdict::Fail, reason, advice));
            }
        }
    }
    if let Some(first) = members.first() {
        let advice = "Bring the other members back online first, or remove those that are lost";
        let mut check = context.quorum_check(&first.name(), &quorum::MembershipChange::Remove(first.listed.id), advice);
        if check.verdict == Verdict::Warn {
            // Replace the default advice to add a member, because this plan already adds the removed member back.
            check.advice = "Until the member is rebuilt, one more member failure causes quorum loss".into();
        }
        plan.checks.push(check);
        let remaining = context.roster.without(first.listed.id);
        if let Some(reason) = remaining.evaluate(&quorum::MembershipChange::AddLearner).refused {
            plan.checks.push(Check::new(
                CheckKind::Quorum,
                "",
                Verdict::Fail,
                reason,
                "The member could not be added again",
            ));
        }
        plan.warnings.extend(membership::promotion_warning(context));
        plan.confirm = Some(context.record.name.clone());
        plan.expected_seconds = 20;
    }
    let mut alarms_to_disarm = vec![CORRUPT.to_owned()];
    alarms_to_disarm.extend((!space::has_alarm(context, NOSPACE)).then(|| NOSPACE.to_owned()));
    let title = "Verify that all members have the same hash, then disarm the CORRUPT alarm";
    let down: Vec<String> = context.down_member_names().into_iter().filter(|name| !names.contains(name)).collect();
    let final_calls =
        [SpaceCall::CompareHashes { except: down.clone() }, SpaceCall::Disarm { alarms: alarms_to_disarm }];
    let actions =
        std::iter::once(membership::wait_for_agreement(&target, &down)).chain(final_calls.map(call)).collect();
    plan.point_of_no_return.get_or_insert(0);
    plan.steps.extend([step("disarm", title, actions), space::verify_step(context, &down, &params.token)]);
    Ok(plan)
}

fn hash_check(
    context: &PlanningContext,
    report: &ConsistencyReport,
    params: &RepairCorruptionParams,
    rebuilt: &[String],
) -> Check {
    let advice = match report.verdict {
        _ if rebuilt.is_empty() && report.verdict == ConsistencyVerdict::Consistent => {
            (!space::has_alarm(context, CORRUPT)).then_some("There is nothing to repair")
        }
        _ if let Some(source) = params.source => {
            let kept = same_data_as(report, source);
            let is_covered = |id: &MemberId| kept.contains(id) || params.members.contains(id);
            let is_valid = !kept.is_empty()
                && !params.members.contains(&source)
                && report.versions().concat().iter().all(|member| is_covered(&member.id));
            (!is_valid).then_some("The source must be online, and every member with other data must be rebuilt")
        }
        _ if report.has_difference() && !report.trusts_majority() => Some(CHOOSE_SOURCE),
        _ if report.majority_agrees_without(rebuilt) => None,
        ConsistencyVerdict::Consistent | ConsistencyVerdict::NoMajority => {
            Some("No majority with the same data is available to rebuild from. Restore a snapshot")
        }
        ConsistencyVerdict::Diverged | ConsistencyVerdict::Incomplete => {
            Some("Every member that is not rebuilt must be online and have the majority's hash")
        }
    };
    let verdict = if advice.is_some() { Verdict::Fail } else { Verdict::Pass };
    Check::new(CheckKind::Consistency, "", verdict, report.summary(), advice.unwrap_or_default())
}

/// The settings with which etcd joins the cluster from an empty data directory.
fn join_settings(
    context: &PlanningContext,
    member_ref: &MemberRef,
    config: &MemberConfig,
) -> Vec<SettingChange<'static>> {
    let mut peers = vec![format!("{}={}", member_ref.name, member_ref.peer_url)];
    for other in context.members.iter().filter(|member| Some(member.listed.id) != member_ref.id) {
        peers.extend(other.listed.peer_urls.iter().map(|url| format!("{}={url}", other.name())));
    }
    peers.sort();
    let mut changes = membership::existing_cluster_settings(&peers.join(",")).to_vec();
    changes.push(("initial-advertise-peer-urls", Some(member_ref.peer_url.clone())));
    changes.extend(config.discovery().into_iter().map(|name| (name, None)));
    if config.get("force-new-cluster").is_some_and(|value| value != "false") {
        changes.push(("force-new-cluster", None));
    }
    changes
}

fn add_rebuild_steps(
    plan: &mut Plan,
    context: &PlanningContext,
    target: &ClusterTarget,
    member: &ClusterMember,
    token: &str,
) -> Result<(), String> {
    member.host_access.clone()?;
    let (location, config) = (member.location().ok_or("host not registered")?, member.config.as_ref()?);
    let (name, old) = (member.name(), member.member_ref());
    let new = MemberRef { id: None, ..old.clone() };
    let key = |verb: &str| format!("{verb}_{name}");
    let member_step =
        |verb: &str, title: String, call| membership::member_call_step(&key(verb), &title, target, call, None);
    let host_step = |verb: &str, title: String, actions| {
        let lane = Lane::new(location.clone(), ReversibleActions { actions, undo: Vec::new() });
        Step::new(key(verb), title, vec![Lane { diagnose: vec![config.service().log_tail_command()], ..lane }])
    };
    let changes = join_settings(context, &old, config);
    let first_wal = FirstWal::new(&config.with(&changes)?, token)?;
    let use_first_wal = first_wal.as_ref().map(|wal| wal.before_start(token).actions).unwrap_or_default();
    if let Some(lane) = membership::settings_lane(member, &changes, "configure", token)? {
        plan.steps.push(Step::new(key("configure"), format!("Configure {name} to join the cluster"), vec![lane]));
    }
    plan.point_of_no_return.get_or_insert(u32::try_from(plan.steps.len()).unwrap_or(0));
    let (data_dir, wal_dir) = (data_dir(config), wal_dir(config));
    let retirement = Retirement { service: config.service(), data_dir: &data_dir, wal_dir: wal_dir.as_deref(), token };
    plan.steps.extend([
        member_step("remove", format!("Remove {name} from the cluster"), MemberCall::Remove(old)),
        host_step("set_aside", format!("Stop {name} and move its data aside"), retirement.actions().actions),
        member_step("add", format!("Add {name} as a learner"), MemberCall::AddLearner(new.clone())),
        host_step(
            "start",
            format!("Start {name}"),
            [create_data_dir(config, &data_dir), use_first_wal, config.service().enable_and_start(true).actions]
                .concat(),
        )
        .with_role(StepRole::Start),
        membership::catch_up_step(target, &new),
    ]);
    plan.steps.extend(first_wal.iter().flat_map(|wal| wal.steps(location.clone(), target, &new)));
    plan.steps.push(member_step("promote", format!("Promote {name} to a voting member"), MemberCall::Promote(new)));
    // Defragment afterwards: a new member that replays the Raft log repeats the writes but no defragmentation, and can
    // raise NOSPACE.
    let member_target =
        target.members.iter().find(|member_target| member_target.name == name).ok_or("client URL unknown")?.clone();
    let defragment = Effect::Space {
        cluster: target.clone(),
        call: SpaceCall::Defragment { member: member_target, data_dir: None },
    };
    let lane = Lane::new(target.location(), ReversibleActions { actions: vec![defragment.into()], undo: Vec::new() });
    plan.steps.push(Step { skippable: true, ..Step::new(key("defragment"), format!("Defragment {name}"), vec![lane]) });
    plan.hosts.extend(member.host.as_ref().map(|host| host.id.clone()));
    plan.notes.push(format!("{name} gets a new member ID. Its old data is kept in {data_dir}/aside-{token}."));
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::space::sample;
    use quorate_domain::clusters::consistency::MemberHash;
    use quorate_domain::json_u64::JsonU64;

    /// A plan for members with these hashes. A hash of 0 marks a member that is down.
    fn plan_for(hashes: &[u32], errors: &[&str]) -> Plan {
        let down: Vec<u8> = (1..).zip(hashes).filter(|(_, hash)| **hash == 0).map(|(n, _)| n).collect();
        let mut context = sample::context(hashes.len().try_into().expect("fits in u8"), &down, errors);
        for member in &mut context.members {
            (member.inspection.host_access, member.inspection.config) =
                (Ok(()), Ok(MemberConfig::from_yaml("data-dir: /var/lib/etcd\n")));
        }
        let row = |(member, &hash): (&ClusterMember, &u32)| MemberHash {
            id: member.listed.id,
            name: member.name(),
            hash: (hash != 0).then_some(hash),
            compact_revision: JsonU64(0),
            error: String::new(),
            lacks_revision: false,
            differs: false,
            missing_revisions: JsonU64(0),
            hash_millis: 0,
        };
        let report = ConsistencyReport::compare(JsonU64(5000), context.members.iter().zip(hashes).map(row).collect());
        let params = RepairCorruptionParams {
            cluster: context.record.id.clone(),
            members: Vec::new(),
            source: None,
            token: "t".into(),
        };
        build_plan(&context, params, &report, &sample::disks(1 << 30)).expect("a plan")
    }

    /// A plan for a cluster whose corrupt leader has raised the alarm for a follower.
    pub(crate) fn sample_plan() -> Plan {
        plan_for(&[2, 1, 1], &["memberID:2 alarm:CORRUPT"])
    }

    #[test]
    fn rebuilds_the_member_with_a_different_hash_and_disarms_last() {
        let plan = sample_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let verbs =
            ["prepare", "configure", "remove", "set_aside", "add", "start", "catch_up", "promote", "defragment"];
        let mut steps = verbs.map(|verb| format!("{verb}_lab1")).to_vec();
        steps.insert(0, "snapshots".into());
        steps.extend(["disarm".into(), "verify".into()]);
        assert_eq!(sample::step_keys(&plan), steps);
        assert_eq!(plan.point_of_no_return, Some(3));
    }

    #[test]
    fn repair_requires_evidence_of_corruption_and_a_majority_with_the_same_hash() {
        let rebuilt = |hashes: &[u32], errors: &[&str]| {
            let plan = plan_for(hashes, errors);
            plan.can_start().then(|| plan.params["members"].to_string())
        };
        let third = ["memberID:3 alarm:CORRUPT"];
        assert_eq!(rebuilt(&[1, 1, 2], &[]).as_deref(), Some(r#"["3"]"#));
        assert_eq!(rebuilt(&[1, 1, 0], &third).as_deref(), Some(r#"["3"]"#));
        assert_eq!(rebuilt(&[1, 2, 1, 3, 1], &third).as_deref(), Some(r#"["2","4"]"#));
        assert_eq!(rebuilt(&[1, 1, 1], &["memberID:9 alarm:CORRUPT"]).as_deref(), Some("[]"), "already replaced");
        assert_eq!(rebuilt(&[1, 1, 1], &[]), None);
        assert_eq!(rebuilt(&[1, 2, 3], &["alarm:CORRUPT"]), None);
        assert_eq!(rebuilt(&[1, 0, 1], &third), None);
        assert_eq!(rebuilt(&[1], &["memberID:1 alarm:CORRUPT"]), None);
    }
}
