//! Replaces a member that is dead, or whose data etcd found corrupt: it is removed first, together with any dead voter that would keep
//! etcd from adding one, and a new one joins on the same or another host. In this order, because etcd counts a dead voter as long as it
//! is a member (etcd FAQ, "Should I add a member before removing an unhealthy member?").

use super::remove_member;
use crate::{
    context::Planner,
    error::PlanError,
    membership::{
        self, PlanningContext, Seat,
        join::{self, JoinRequest, Joining},
    },
    plan::Plan,
    provision::login,
};
use quorate_domain::{
    MemberId,
    cluster::MemberRole,
    membership::{ReplaceMemberParams, check_new_members},
    operation::OperationKind,
    plan::{Check, Verdict},
    quorum::Change,
};

const KIND: OperationKind = OperationKind::ReplaceMember;

pub(super) async fn plan(planner: &Planner, mut params: ReplaceMemberParams) -> Result<Plan, PlanError> {
    let mut members = vec![params.replacement.clone()];
    let errors = check_new_members(&members, &params.download_url);
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    let Some(seat) = scene.seat("member", params.member)? else {
        return super::done(KIND, &scene, "Replace a member".into(), &params);
    };
    let leaving = leaving(&scene, seat);
    let wish = JoinRequest {
        members: &mut members,
        source: &mut params.source,
        download_url: &mut params.download_url,
        token: &params.token,
        leaving: &leaving,
    };
    let joining = join::look(planner, &scene, wish).await?;
    params.replacement = members.remove(0);
    compose(&scene, &params, seat, &leaving, &joining)
}

fn compose(
    scene: &PlanningContext,
    params: &ReplaceMemberParams,
    seat: &Seat,
    leaving: &[&Seat],
    joining: &Joining,
) -> Result<Plan, PlanError> {
    let new = &params.replacement;
    let same = seat.name() == new.name && seat.host.as_ref().is_some_and(|host| host.id == new.host);
    let by = if same { "on the same host".to_owned() } else { format!("with {}", new.name) };
    let title = format!("{}: replace {} {by}", scene.record.name, seat.name());
    let mut plan = super::done(KIND, scene, title, params)?;
    // etcd changes members under this alarm, and nothing else mends its cause.
    let corrupt = membership::only_alarms(scene, |a| a.name == "CORRUPT" && a.member == seat.listed.id);
    plan.checks.extend(leaving.iter().map(|of| death(of, corrupt && of.listed.id == seat.listed.id)));
    plan.checks.extend(rulings(scene, leaving));
    plan.checks.extend(joining.checks.iter().cloned());
    plan.warnings.clone_from(&joining.warnings);
    plan.warnings.extend(membership::promotion_mark(scene));
    if leaving.len() > 1 {
        let names: Vec<String> = leaving.iter().map(|seat| seat.name()).collect();
        plan.warnings.push(format!(
            "etcd {} cannot add a member while any voting member is down, so the plan removes all of these \
             members: {}. Add the others again afterwards",
            scene.version(),
            names.join(", ")
        ));
    }
    let gone: Vec<MemberId> = leaving.iter().map(|seat| seat.listed.id).collect();
    let endpoints = membership::endpoints(scene, &gone, &joining.client_urls());
    plan.notes.push(format!("New client endpoints: {endpoints}"));
    if corrupt {
        let why = "The alarm names the member being replaced. Disarm the alarm afterwards";
        membership::let_through(&mut plan, why, "After the new member is promoted", &endpoints);
    }
    let removal = remove_member::removal(scene, leaving, &params.token);
    plan.point_of_no_return = Some(removal.point_of_no_return);
    plan.steps = removal.steps;
    plan.steps.extend(joining.steps(scene, false));
    let wanted = joining.initial_cluster(scene, 1);
    let (others, checks, hosts) = membership::update_others(scene, &gone, &wanted, &params.token);
    plan.checks.extend(checks);
    plan.steps.extend(others);
    plan.hosts = removal.hosts;
    plan.hosts.extend(joining.hosts().iter().map(|h| h.id.clone()).chain(hosts));
    plan.hosts.sort();
    plan.hosts.dedup();
    let target = joining.target(scene, 1);
    let stays = |name: &String| !leaving.iter().any(|seat| seat.name() == *name);
    let down: Vec<String> = scene.down().into_iter().filter(stays).collect();
    plan.steps.push(match corrupt {
        true => membership::agreement_step(&target, &down),
        false => membership::verify_step(&target, &down, &scene.learners(), &params.token),
    });
    // Its own host may be among those of the members already.
    let new = joining.hosts().iter().filter(|h| !plan.logins.iter().any(|(known, _)| *known == h.id));
    plan.logins.extend(new.map(login).collect::<Vec<_>>());
    plan.confirm = Some(scene.record.name.clone());
    plan.expected_seconds = 20;
    Ok(plan)
}

/// The member itself, and before 3.5.30 every other voter that is down.
fn leaving<'s>(scene: &'s PlanningContext, dead: &'s Seat) -> Vec<&'s Seat> {
    let also = |seat: &&Seat| {
        scene.roster.adds_need_all
            && seat.standing.role == MemberRole::Voter
            && !seat.standing.healthy
            && seat.listed.id != dead.listed.id
    };
    std::iter::once(dead).chain(scene.seats.iter().filter(also)).collect()
}

/// What speaks for its death: it does not answer as a member, and its host does not, or says that etcd does not run. One whose data etcd
/// found `corrupt` goes alive.
fn death(seat: &Seat, corrupt: bool) -> Check {
    let (verdict, answer, advice) = match (seat.standing.healthy, &seat.reached) {
        (true, _) if corrupt => (
            Verdict::Warn,
            "member is reachable, but etcd reports its data as corrupt".to_owned(),
            "Confirm that this is the corrupt member, because a corrupt leader can mislead the check: etcdctl \
             endpoint hashkv --cluster",
        ),
        (true, _) => (
            Verdict::Fail,
            "member is healthy and follows the leader".to_owned(),
            "A healthy member cannot be replaced. Add a new member first, then remove this member",
        ),
        (false, Ok(())) => (
            Verdict::Warn,
            "member is unreachable, but its host is reachable".to_owned(),
            "Try to start etcd on the host first. This plan stops it permanently and moves its data aside",
        ),
        (false, Err(why)) => (Verdict::Pass, format!("member and host are both unreachable: {why}"), ""),
    };
    Check::new("death", seat.name(), verdict, answer, advice)
}

/// The rules asked for each removal after the one before it, and for the learner at the end.
fn rulings(scene: &PlanningContext, leaving: &[&Seat]) -> Vec<Check> {
    let advice = "Bring the other members back online first";
    let (mut checks, left) = remove_member::rulings(scene, leaving, advice);
    checks.push(membership::ruling(&left, "", &Change::AddLearner, advice));
    checks
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{
        effect::Effect,
        membership::{join::tests::joining, sample},
    };
    use quorate_domain::install::{BinarySource, InstallMember};

    fn plan_of(scene: &PlanningContext, dead: usize, by: u8) -> Plan {
        let seat = &scene.seats[dead];
        let leaving = leaving(scene, seat);
        let joining = joining(scene, &[by], &leaving);
        let new = &joining.hosts()[0];
        let params = ReplaceMemberParams {
            cluster: scene.record.id.clone(),
            member: seat.listed.id,
            replacement: InstallMember { host: new.id.clone(), name: new.name.clone(), address: new.address.clone() },
            source: Some(BinarySource::Download),
            download_url: "http://mirror".into(),
            token: "20261125-ab12cd34".into(),
        };
        compose(scene, &params, seat, &leaving, &joining).expect("a plan")
    }

    /// The third of three is dead and a fourth host takes its place.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&sample::scene(3, &[3]), 2, 4)
    }

    #[test]
    fn the_dead_one_goes_before_the_new_one_comes() {
        let plan = sample_plan();
        assert!(plan.startable(), "{:?}", plan.checks);
        let at = |key: &str| plan.steps.iter().position(|s| s.key == key).expect("step");
        assert!(at("remove_lab3") < at("add_lab4") && at("add_lab4") < at("promote_lab4"));
        assert!(at("leave_task") < at("add_lab4"), "the dead host's part is not forgotten over the new member");
        assert_eq!(plan.point_of_no_return, Some(0));
    }

    #[test]
    fn a_member_whose_data_is_corrupt_is_replaced_alive_and_no_other_one() {
        let mut scene = sample::scene(3, &[]);
        if let (Ok(seen), Ok(answering)) = (&mut scene.seen, sample::learner(3, "3.5.16").seen) {
            seen.answers = answering.answers;
            seen.answers.values_mut().for_each(|a| a.status.errors = vec!["memberID:3 alarm:CORRUPT ".into()]);
        }
        let plan = plan_of(&scene, 2, 4);
        assert!(plan.startable(), "{:?}", plan.checks);
        assert!(!plan.effects().any(|effect| matches!(effect, Effect::Canary { .. })), "etcd takes no writes");
        assert!(plan.warnings.iter().any(|warning| warning.ends_with("alarm disarm")), "{:?}", plan.warnings);
        let other = plan_of(&scene, 1, 4);
        let alarm = other.checks.iter().find(|check| check.name == "alarms").expect("a check");
        assert!(alarm.verdict == Verdict::Fail && alarm.advice.starts_with("Replace the member"), "{alarm:?}");
    }

    #[test]
    fn an_old_etcd_wants_all_dead_voters_out_and_a_healthy_one_is_not_replaced() {
        let plan = plan_of(&sample::scene(5, &[4, 5]), 4, 6);
        let removed: Vec<&str> =
            plan.steps.iter().map(|s| s.key.as_str()).filter(|k| k.starts_with("remove_lab")).collect();
        assert_eq!(removed, ["remove_lab5", "remove_lab4"]);
        assert!(plan.startable(), "{:?}", plan.checks);
        let plan = plan_of(&sample::scene(3, &[]), 2, 4);
        assert!(plan.checks.iter().any(|c| c.name == "death" && c.verdict == Verdict::Fail));
    }
}
