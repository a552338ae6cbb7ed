//! Adds members to a cluster, one after another: each joins as a learner and gets its vote once it has the log.

use crate::{
    context::Planner,
    error::PlanError,
    membership::{
        self, PlanningContext,
        join::{self, JoinRequest, Joining},
    },
    plan::Plan,
    provision::login,
};
use quorate_domain::{
    membership::AddMemberParams,
    operation::OperationKind,
    quorum::{Change, Tolerance},
};

const KIND: OperationKind = OperationKind::AddMember;

pub(super) async fn plan(planner: &Planner, mut params: AddMemberParams) -> Result<Plan, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let scene = PlanningContext::look(planner, &params.cluster).await?;
    super::token(planner, &mut params.token)?;
    if scene.seen.is_err() {
        return super::done(KIND, &scene, "Add a member".into(), &params);
    }
    let wish = JoinRequest {
        members: &mut params.members,
        source: &mut params.source,
        download_url: &mut params.download_url,
        token: &params.token,
        leaving: &[],
    };
    let joining = join::look(planner, &scene, wish).await?;
    compose(&scene, &params, &joining)
}

fn compose(scene: &PlanningContext, params: &AddMemberParams, joining: &Joining) -> Result<Plan, PlanError> {
    let names: Vec<&str> = params.members.iter().map(|m| m.name.as_str()).collect();
    let mut plan = super::done(KIND, scene, format!("{}: add {}", scene.record.name, names.join(", ")), params)?;
    let advice = "If a member is down, choose Replace or bring it back online. If there is a learner, promote or remove it \
     first";
    plan.checks.push(scene.ruling("", &Change::AddLearner, advice));
    plan.checks.extend(joining.checks.iter().cloned());
    plan.warnings.clone_from(&joining.warnings);
    if params.leave_as_learner {
        plan.notes.push("A learner does not vote or serve clients. You can promote it later.".into());
    } else {
        plan.warnings.extend(Tolerance::advice(scene.voters() + params.members.len()));
        plan.warnings.extend(membership::promotion_mark(scene));
        let endpoints = membership::endpoints(scene, &[], &joining.client_urls());
        plan.notes.push(format!("New client endpoints: {endpoints}"));
    }
    plan.steps = joining.steps(scene, params.leave_as_learner);
    let (all, new) = (params.members.len(), joining.hosts());
    let wanted = joining.initial_cluster(scene, all);
    let (others, checks, hosts) = membership::update_others(scene, &[], &wanted, &params.token);
    plan.checks.extend(checks);
    plan.steps.extend(others);
    plan.hosts = new.iter().map(|h| h.id.clone()).chain(hosts).collect();
    let target = joining.target(scene, all);
    if params.restart_others {
        let new = if params.leave_as_learner { 0 } else { all };
        let outage = membership::restart_is_an_outage(scene, new);
        let reached = scene.leader_last(|_| true).into_iter().filter_map(|seat| Some((seat, seat.place()?)));
        for (seat, place) in reached {
            plan.steps.push(membership::restart_step(&target, &scene.down(), seat, place, outage));
        }
        if outage {
            plan.warnings.push(
                "Writes are unavailable while each existing member restarts, because quorum requires every voting \
             member."
                    .into(),
            );
            plan.confirm = Some(scene.record.name.clone());
        }
    }
    let mut learners = scene.learners();
    if params.leave_as_learner {
        learners.extend(names.iter().map(|name| (*name).to_owned()));
    }
    plan.steps.push(membership::verify_step(&target, &scene.down(), &learners, &params.token));
    plan.logins.extend(new.iter().map(login));
    plan.expected_seconds = 10 + 5 * u32::try_from(all).unwrap_or(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::membership::{join::tests::joining, sample};

    fn plan_of(scene: &PlanningContext, edit: impl FnOnce(&mut AddMemberParams)) -> Plan {
        let joining = joining(scene, &[4], &[]);
        let mut params = AddMemberParams::new(scene.record.id.clone(), joining.hosts().iter().map(|h| h.id.clone()));
        params.members[0].name = "lab4".into();
        params.token = "20261125-ab12cd34".into();
        edit(&mut params);
        compose(scene, &params, &joining).expect("a plan")
    }

    /// A fourth member joins three.
    pub(crate) fn sample_plan() -> Plan {
        plan_of(&sample::scene(3, &[]), |_| {})
    }

    #[test]
    fn the_others_learn_of_it_last_and_are_restarted_only_when_asked() {
        let keys = |plan: &Plan| plan.steps.iter().map(|s| s.key.clone()).collect::<Vec<_>>();
        let plan = sample_plan();
        assert!(plan.startable(), "{:?}", plan.checks);
        let all = keys(&plan);
        assert_eq!(all[all.len() - 4..], ["promote_lab4", "remove_archive", "other_configurations", "verify"]);
        let restarted = keys(&plan_of(&sample::scene(3, &[]), |p| p.restart_others = true));
        assert_eq!(restarted.iter().filter(|key| key.starts_with("restart_")).count(), 3);
        let alone = plan_of(&sample::scene(1, &[]), |p| p.restart_others = true);
        assert_eq!(alone.confirm.as_deref(), Some("demo"), "an outage is declared by typing the name");
        let guarded = serde_json::to_string(&plan_of(&sample::scene(2, &[]), |p| p.restart_others = true).steps);
        assert!(guarded.expect("json").contains("can_stop"), "three voters then: the rules are asked");
        let learner = keys(&plan_of(&sample::scene(3, &[]), |p| p.leave_as_learner = true));
        assert!(!learner.iter().any(|key| key.starts_with("promote_")), "{learner:?}");
    }

    #[test]
    fn with_a_voter_down_an_old_etcd_adds_none_and_replace_is_offered() {
        let plan = plan_of(&sample::scene(3, &[3]), |_| {});
        let refused = plan.checks.iter().find(|c| c.name == "quorum").expect("check");
        assert!(refused.answer.contains("before 3.5.30") && refused.advice.contains("Replace"), "{refused:?}");
        assert!(!plan.startable());
    }
}
