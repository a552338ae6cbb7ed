//! Restarts members one at a time, each only if the other members keep quorum. The leader restarts last, after a
//! leadership transfer. With one or two voters a restart stops writes, so the user must confirm the outage.

use crate::error::PlanError;
use crate::plan::Plan;
use crate::planner::Planner;
use crate::shared::membership::{self, PlanningContext};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::RestartParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

const KIND: OperationKind = OperationKind::RollingRestart;

pub(super) async fn plan(planner: &Planner, params: RestartParams) -> Result<Plan, PlanError> {
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    build_plan(&context, &params)
}

fn build_plan(context: &PlanningContext, params: &RestartParams) -> Result<Plan, PlanError> {
    for id in &params.members {
        context.find_member("members", *id)?;
    }
    let members = context.leader_last(|s| params.members.is_empty() || params.members.contains(&s.listed.id));
    let subject = match members.len() {
        1 => members.first().map_or_else(String::new, |member| member.name()),
        _ => format!("{} members, one at a time", members.len()),
    };
    let mut plan = super::base_plan(KIND, context, format!("{}: restart {subject}", context.record.name), params)?;
    let (target, down, outage) =
        (context.target(), context.down_member_names(), membership::restart_is_an_outage(context, 0));
    for member in &members {
        plan.checks.push(membership::restart_check(context, member));
        if let Some(location) = member.location() {
            plan.steps.push(membership::restart_step(&target, &down, member, location, outage));
        } else {
            let reason = member.host_access.clone().err().unwrap_or_else(|| "host not registered".into());
            let advice = match member.connection {
                Some(_) => "Restart this member with the tool that starts its etcd, or exclude this member",
                None => "Fix the connection to the host, or exclude this member",
            };
            plan.checks.push(Check::new(CheckKind::Contact, member.name(), Verdict::Fail, reason, advice));
        }
    }
    plan.steps.push(membership::verify_step(&target, &down, &context.learner_names(), "rolling-restart"));
    plan.hosts = members.iter().filter_map(|member| Some(member.host.as_ref()?.id.clone())).collect();
    plan.confirm = outage.then(|| context.record.name.clone());
    plan.expected_seconds = 4 * u32::try_from(members.len()).unwrap_or(1);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;

    pub(crate) fn sample_plan() -> Plan {
        let context = sample::context(3, &[]);
        let params = RestartParams { cluster: context.record.id.clone(), members: Vec::new() };
        build_plan(&context, &params).expect("a plan")
    }

    #[test]
    fn restarts_the_leader_last_and_rejects_quorum_loss() {
        let plan = sample_plan();
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        assert_eq!(keys, ["restart_lab2", "restart_lab3", "restart_lab1", "verify"]);
        assert!(plan.can_start(), "{:?}", plan.checks);
        let context = sample::context(3, &[3]);
        let params = RestartParams { cluster: context.record.id.clone(), members: Vec::new() };
        assert!(!build_plan(&context, &params).expect("a plan").can_start(), "a restart would lose quorum");
        let context = sample::context(2, &[]);
        let outage = build_plan(&context, &params).expect("a plan");
        assert!(
            outage.can_start() && outage.confirm.as_deref() == Some("demo"),
            "an outage needs a typed confirmation"
        );
    }
}
