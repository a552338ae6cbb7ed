//! Returns members to the files with which they last worked. It needs only SSH, so it also works when no member answers.
//!
//! Members that do not vote go first and together, because quorum may need them all. Voters follow one at a time.

mod certificates;
mod decision;
mod host;
mod inspect;
mod member;
mod quorum;
#[cfg(test)]
pub(crate) mod tests;

use super::start_members;
use crate::diagnosis::{InspectedMember, Symptoms};
use crate::error::{CallError, PlanError};
use crate::inspection::Directories;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, ClusterTarget, ClusterUpdate, Condition, Effect, LaneLocation, StartChange};
use crate::plan::service::{self, STOP_TIMEOUT_SECONDS};
use crate::plan::steps::{ReversibleActions, start_marker, start_marker_path};
use crate::plan::{Lane, Plan, Step};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::provision::login;
use decision::{Decision, Inputs};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::revert::RevertChangeParams;
use quorate_rules::clusters::config::quota_bytes;
use quorate_rules::operations::revert::Reason;
use quorate_rules::operations::revert::rule::Restart;
use std::collections::BTreeSet;

const CHECK: CheckKind = CheckKind::Revert;
/// Succeeds if the file `$1` is absent, or if the command after it succeeds.
const ABSENT_OR_SCRIPT: &str = r#"[ ! -e "$1" ] || { shift; "$@"; }"#;

/// The revert of one member.
struct Revert {
    name: String,
    /// The configuration that returns.
    config: MemberConfig,
    files: ReversibleActions,
    unchanged_guard: Action,
    paths: Vec<String>,
    settings: Vec<String>,
    kept: Vec<(String, Reason)>,
    restart: Restart,
    checks: Vec<Check>,
}

/// Why a member is not reverted.
struct Refusal {
    message: String,
    advice: &'static str,
}

impl Refusal {
    fn unreadable(message: String) -> Self {
        Self { message, advice: "Fix this problem on the host, then plan again" }
    }
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self { message: reason.to_string(), advice: reason.advice() }
    }
}

impl From<CallError> for Refusal {
    fn from(error: CallError) -> Self {
        Self::unreadable(error.to_string())
    }
}

/// Several members can share a host.
fn marker_name(member: &str) -> String {
    format!("revert-{}", member.replace('/', "%"))
}

pub(super) async fn plan(planner: &Planner, mut params: RevertChangeParams) -> Result<Plan, PlanError> {
    let record = membership::load_record(planner, &params.cluster).await?;
    if let Some(name) = params.members.iter().find(|name| !record.members.iter().any(|member| member.name == **name)) {
        return Err(PlanError::field("members", format!("Member {name} not found in {}", record.name)));
    }
    super::ensure_token(planner, &mut params.token)?;

    let symptoms = Symptoms::default();
    let (context, mut members) =
        tokio::join!(PlanningContext::inspect(planner, &record.id), planner.inspect_members(&record, &symptoms));
    let locks = start_members::skip_locked_members(&mut members, &planner.clusters.hosts_in_maintenance().await?);
    let context = context?;
    let inputs = Inputs {
        context: &context,
        members: &members,
        sets: planner.clusters.known_good_sets(&record).await?,
        variables: Box::pin(host::variables(&members)).await,
        last_known: planner.clusters.last_known_members(&record.id),
        pki: planner.secrets.pki(&record.id).await.unwrap_or_default(),
        managed_by: planner.clusters.managed_by(&record.id).await?,
        now: planner.environment.now(),
        params: &params,
    };
    let decision = Box::pin(inputs.decide()).await;

    let mut plan = build_plan(&context, members, decision, &params)?;
    plan.checks.extend(locks);
    Ok(plan)
}

fn build_plan(
    context: &PlanningContext,
    mut members: Vec<InspectedMember>,
    Decision { reverts, refusals, voting, roles }: Decision,
    params: &RevertChangeParams,
) -> Result<Plan, PlanError> {
    let (reverts, unchanged): (Vec<Revert>, Vec<Revert>) = reverts.into_iter().partition(|one| !one.paths.is_empty());
    let names: Vec<&str> = reverts.iter().map(|revert| revert.name.as_str()).collect();
    let place = if names.is_empty() { String::new() } else { format!(" on {}", names.join(", ")) };
    let title = format!("{}: revert the change{place}", context.record.name);
    let mut plan = super::base_plan(OperationKind::RevertChange, context, title, params)?;
    plan.checks = context.repair_checks();
    add_checks(&mut plan, &reverts, &unchanged, &refusals);
    if reverts.is_empty() {
        return Ok(plan);
    }
    let hosts = members.iter().filter_map(|member| member.inspection.host.as_ref());
    plan.logins = hosts.map(login).collect();

    let started = add_first_steps(&mut plan, context, &mut members, &reverts, params);
    let up: BTreeSet<&String> = voting.iter().chain(&started).collect();

    // The voters that the console cannot reach go first, so that the later quorum checks can count them.
    let mut voters: Vec<&Revert> = reverts.iter().filter(|revert| revert.restart == Restart::Alone).collect();
    let answering: Vec<String> =
        context.leader_last(|member| member.state.healthy).into_iter().map(ClusterMember::name).collect();
    voters.sort_by_key(|revert| answering.iter().position(|name| *name == revert.name));
    let recovered = Vec::from_iter(started.iter().chain(voters.iter().map(|revert| &revert.name)).cloned());
    let roster = context.roster_after(&recovered);

    for revert in voters {
        let Some(member) = members.iter().find(|member| member.record.name == revert.name) else { continue };
        let listed =
            context.members.iter().find(|listed| listed.name() == revert.name && answering.contains(&revert.name));
        let (restart, is_outage) = match listed {
            Some(listed) => {
                plan.checks.push(membership::restart_check_in(&roster, listed));
                let (guard, restart) = membership::guarded_restart_after(context, &recovered, listed);
                let undo_guard = membership::skip_if_member_down(&guard, listed);
                ([guard, undo_guard, restart], membership::is_outage_in(&roster, 0))
            }
            None => {
                let restart = unguarded_restart(context, member);
                ([Vec::new(), Vec::new(), restart], !roles.tolerates_a_restart(|name| up.contains(name)))
            }
        };
        plan.steps.extend(restart_step(member, revert, restart, params));
        plan.confirm = plan.confirm.take().or_else(|| is_outage.then(|| context.record.name.clone()));
    }

    plan.steps.extend(quota_step(context, &members, &reverts));
    let is_changed = |member: &&InspectedMember| {
        names.contains(&member.record.name.as_str()) || started.contains(&member.record.name)
    };
    plan.hosts = members.iter().filter(is_changed).filter_map(|member| member.record.host.clone()).collect();
    plan.expected_seconds = 5 * u32::try_from(plan.steps.len()).unwrap_or(1);
    Ok(plan)
}

fn add_checks(plan: &mut Plan, reverts: &[Revert], unchanged: &[Revert], refusals: &[(String, Refusal)]) {
    for Revert { name, paths, settings, restart, checks, .. } in reverts {
        let settings = if settings.is_empty() { String::new() } else { format!(" ({})", settings.join(", ")) };
        let effect =
            if *restart == Restart::None { ". etcd has not applied the change, so it keeps running" } else { "" };
        let message = format!("to revert: {}{settings}{effect}", paths.join(", "));
        plan.checks.push(Check::new(CheckKind::Cause, name, Verdict::Pass, message, ""));
        plan.checks.extend(checks.iter().cloned());
    }
    for Revert { name, kept, .. } in reverts.iter().chain(unchanged) {
        plan.notes.extend(kept.iter().map(|(item, reason)| format!("On {name}, {item} does not return: {reason}.")));
    }

    // One member must not keep the others down.
    let verdict = if reverts.is_empty() { Verdict::Fail } else { Verdict::Warn };
    for (name, Refusal { message, advice }) in refusals {
        plan.checks.push(Check::new(CHECK, name, verdict, format!("cannot be reverted: {message}"), *advice));
    }
    if reverts.is_empty() && refusals.is_empty() {
        let advice = "Follow the findings on the cluster's overview, or change the settings";
        plan.checks.push(Check::new(CHECK, "", Verdict::Fail, "there is no change that can be reverted", advice));
    }
}

impl Revert {
    /// Checks that the files are as reviewed, and runs `prepare`. Also returns the condition that nothing has begun.
    fn begin(&self, prepare: Vec<Action>, token: &str) -> (ReversibleActions, Condition) {
        let (marker, not_started) = start_marker(token, &marker_name(&self.name));
        let has_begun = Condition::exists(&start_marker_path(token, &marker_name(&self.name)));
        let guard = self.unchanged_guard.clone().unless(has_begun);
        let begin = ReversibleActions { actions: [vec![guard], marker.actions, prepare].concat(), undo: marker.undo };
        (begin, not_started)
    }
}

/// Reverts the members that need no quorum check, and starts those that are down. Returns the latter.
fn add_first_steps(
    plan: &mut Plan,
    context: &PlanningContext,
    members: &mut [InspectedMember],
    reverts: &[Revert],
    params: &RevertChangeParams,
) -> Vec<String> {
    let (mut lanes, mut started) = (Vec::new(), Vec::new());
    for member in members.iter_mut() {
        let InspectedMember { record, diagnosis, inspection } = member;
        let Some(location) = inspection.host.as_ref().map(LaneLocation::for_host) else { continue };
        let name = record.name.clone();
        let Some(revert) = reverts.iter().find(|revert| revert.name == name) else {
            // Quorum may also need the members that are only stopped.
            let can_start = !diagnosis.running && diagnosis.blockers().next().is_none();
            started.extend((can_start && context.observation.is_err()).then_some(name));
            continue;
        };

        let mut prepare = Vec::new();
        match revert.restart {
            Restart::Alone => continue,
            Restart::None => {}
            Restart::Together => {
                // A crash loop could otherwise start etcd with only some of the files.
                let (service, directories) = (service::of(&record.layout), Directories::of(&revert.config));
                let is_stopped = service.is_stopped(&directories.data, crate::shared::restoring::ports(record));
                prepare = vec![host::data_guard(&directories), service.stop(STOP_TIMEOUT_SECONDS).unless(is_stopped)];
                inspection.config = Ok(revert.config.clone());
                started.push(name);
            }
        }
        let (begin, not_started) = revert.begin(prepare, &params.token);
        let lane = Lane::new(location, begin.then(revert.files.clone()));
        lanes.push(Lane { undo_unless: Some(not_started), ..lane });
    }
    if !lanes.is_empty() {
        plan.steps.push(Step::new("revert", "Save the present files, and put back the earlier ones", lanes));
    }

    let starting: Vec<&InspectedMember> =
        members.iter().filter(|member| started.contains(&member.record.name)).collect();
    let only_stopped = starting.iter().filter(|member| reverts.iter().all(|revert| revert.name != member.record.name));
    plan.checks.extend(start_members::last_exit_checks(&Vec::from_iter(only_stopped.copied())));
    for mut step in start_members::start_steps(&context.record, members, &starting) {
        for (lane, member) in step.lanes.iter_mut().zip(&starting) {
            let config = member.inspection.config();
            lane.actions.splice(..0, config.map(|config| host::data_guard(&Directories::of(config))));
        }
        plan.steps.push(step);
    }
    started
}

/// Restarts a voter that does not answer the console, and waits until it confirms a quorum.
fn unguarded_restart(context: &PlanningContext, member: &InspectedMember) -> Vec<Action> {
    let (service, names) = (service::of(&member.record.layout), context.record.members.iter().map(|other| &other.name));
    let others: Vec<String> = names.filter(|name| **name != member.record.name).cloned().collect();
    let agreement = membership::wait_for_agreement(&ClusterTarget::from(&context.record), &others);
    vec![service.reset_failure(), service.restart(), agreement]
}

/// Writes the files, tries them, and restarts the voter. A failure puts the present files back.
fn restart_step(
    member: &InspectedMember,
    revert: &Revert,
    [guard, undo_guard, restart]: [Vec<Action>; 3],
    params: &RevertChangeParams,
) -> Option<Step> {
    let (name, token) = (&revert.name, &params.token);
    let mut trial = StartChange::default().guard(&params.cluster, name);
    if let Effect::Guard { condition: Condition::WouldRestart { tolerated, files, .. }, .. } = &mut trial.effect {
        // The rule has compared the listeners with the member list. The inventory can follow a wrong URL.
        *tolerated = vec![CauseKind::Listener];
        *files = revert.config.files().iter().map(|file| file.path.clone()).collect();
    }

    let ((begin, not_started), files) = (revert.begin(Vec::new(), token), revert.files.clone());
    let marker = format!("restart-{}", marker_name(name));
    let (restarting, not_restarted) = start_marker(token, &marker);
    // The rollback restarts only a member that was restarted, and never with files that would keep it down.
    let mut undo_restart = [undo_guard, restart.clone()].concat();
    undo_restart.retain(|_| member.diagnosis.blockers().next().is_none());
    for action in &mut undo_restart {
        action.unless = Some(match action.unless.take() {
            Some(Condition::Succeeds { argv }) => {
                let either =
                    ["/bin/sh", "-c", ABSENT_OR_SCRIPT, "sh", &start_marker_path(token, &marker)].map(str::to_owned);
                Condition::succeeds(either.into_iter().chain(argv))
            }
            _ => not_restarted.clone(),
        });
    }

    let work = ReversibleActions {
        actions: [begin.actions, files.actions, vec![trial], guard, restarting.actions, restart].concat(),
        undo: [files.undo, undo_restart, restarting.undo, begin.undo].concat(),
    };
    let lane = Lane {
        rolls_back: true,
        undo_unless: Some(not_started),
        diagnose: vec![service::of(&member.record.layout).log_tail_command()],
        ..Lane::new(LaneLocation::for_host(member.inspection.host.as_ref()?), work)
    };
    Some(Step::new(
        format!("restart_{name}"),
        format!("Put back the earlier files of {name}, and restart it"),
        vec![lane],
    ))
}

/// Records a quota to which all members return, which would otherwise be reported as drift.
fn quota_step(context: &PlanningContext, members: &[InspectedMember], reverts: &[Revert]) -> Option<Step> {
    let quota = quota_bytes(reverts.first()?.config.settings());
    let returns = |revert: &Revert| {
        quota_bytes(revert.config.settings()) == quota
            && revert.settings.iter().any(|name| name == "quota-backend-bytes")
    };
    let (before, is_everywhere) = (context.record.quota, reverts.len() == members.len() && reverts.iter().all(returns));
    (is_everywhere && quota != before.0).then(|| {
        let (actions, undo) = (vec![ClusterUpdate::quota(JsonU64(quota))], vec![ClusterUpdate::quota(before)]);
        let lane = Lane::new(context.target().location(), ReversibleActions { actions, undo });
        Step::new("record", "Record the earlier quota in the inventory", vec![lane])
    })
}
