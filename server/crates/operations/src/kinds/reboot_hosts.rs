//! Reboots hosts one at a time. The leader's host follows the others, and the host of a Patroni primary comes last.

use crate::error::PlanError;
use crate::plan::effect::{Action, Condition, HostState, Run};
use crate::plan::{Plan, Step};
use crate::planner::Planner;
use crate::shared::host_maintenance::{MaintenanceHost, MaintenanceInspection};
use crate::shared::membership;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_maintenance::RebootHostsParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

/// The host compares the boot ID itself, so that no repetition can reboot it twice.
const REBOOT_SCRIPT: &str = r#"[ "$(cat /proc/sys/kernel/random/boot_id)" = "$1" ] || exit 0
systemctl --no-block reboot || [ "$(systemctl is-system-running)" = stopping ]"#;

/// The exit status of a command that the shutdown has ended.
const TERMINATED: i32 = 143;

pub(super) async fn plan(planner: &Planner, params: RebootHostsParams) -> Result<Plan, PlanError> {
    let inspection =
        MaintenanceInspection::inspect(planner, &params.cluster, &params.hosts, &params.accept, params.wait_minutes)
            .await?;
    build_plan(&inspection, &params)
}

pub(crate) fn build_plan(inspection: &MaintenanceInspection, params: &RebootHostsParams) -> Result<Plan, PlanError> {
    let context = &inspection.clusters[0];
    let subject = match inspection.hosts.as_slice() {
        [host] => host.summary.name.clone(),
        hosts => format!("{} hosts, one at a time", hosts.len()),
    };
    let mut plan =
        inspection.plan(OperationKind::RebootHosts, format!("{}: reboot {subject}", context.record.name), params)?;

    for member in context.members.iter().filter(|member| member.host.is_none() && params.hosts.is_empty()) {
        let message = "the member's host is not registered, and is not rebooted";
        plan.checks.push(Check::new(CheckKind::Host, member.name(), Verdict::Warn, message, "Reboot it afterwards"));
    }

    for host in reboot_order(inspection) {
        if host.members_of(context).next().is_none()
            && !host.is_database_host
            && !host.summary.clusters.contains(&context.record.id)
        {
            let message = format!("found no member or Patroni node of {} on the host", context.record.name);
            plan.checks.push(Check::new(
                CheckKind::Host,
                &host.summary.name,
                Verdict::Fail,
                message,
                "Exclude the host",
            ));
        }

        let primaries = host.primary_checks(&params.accept);
        if primaries.iter().any(|check| check.verdict == Verdict::Fail) {
            plan.steps.push(switchover_step(inspection, host));
        }
        plan.checks.extend(primaries.into_iter().map(|check| Check { verdict: Verdict::Warn, ..check }));
        plan.steps.extend([inspection.prepare_step(host), reboot_step(inspection, host)]);
        plan.steps.extend(inspection.compare_step(host));
    }

    let (down, learners) = (context.down_member_names(), context.learner_names());
    plan.steps.push(membership::verify_step(&context.target(), &down, &learners, "reboot"));
    plan.expected_seconds = 120 * u32::try_from(inspection.hosts.len()).unwrap_or(1);
    Ok(plan)
}

fn reboot_order(inspection: &MaintenanceInspection) -> Vec<&MaintenanceHost> {
    let context = &inspection.clusters[0];
    let mut hosts: Vec<&MaintenanceHost> = inspection.hosts.iter().collect();
    hosts.sort_by_key(|host| {
        let has_leader = host.members_of(context).any(|member| Some(member.listed.id) == context.roster.leader);
        (!host.primary_checks(&[]).is_empty(), has_leader, &host.summary.name)
    });
    hosts
}

fn switchover_step(inspection: &MaintenanceInspection, host: &MaintenanceHost) -> Step {
    let waits = inspection.replica_states(host).into_iter().map(|state| inspection.wait(state));
    let title = format!("Wait for your Patroni switchover away from {}", host.summary.name);
    let mut step = host.step("switchover", title, waits.chain(inspection.patroni_waits(host)).collect());

    // The host is not in maintenance yet.
    step.lanes[0].location = inspection.clusters[0].target().location();
    step
}

fn reboot_step(inspection: &MaintenanceInspection, host: &MaintenanceHost) -> Step {
    let rebooted = HostState::Up { after_boot: host.boot_id.clone() };
    let reboot = Run::new(["/bin/sh", "-c", REBOOT_SCRIPT, "reboot", &host.boot_id]).allow_status(TERMINATED);
    let unless_rebooted = |action: Action| action.unless(Condition::Host(rebooted.clone()));

    // The step can resume at any later time, with the host up or down.
    let mut actions = vec![inspection.wait(HostState::Up { after_boot: String::new() })];
    actions.extend(inspection.leave_actions(host).into_iter().map(unless_rebooted));
    actions.extend([reboot.into(), inspection.wait(rebooted.clone())]);
    actions.extend(inspection.return_actions(host));

    let mut step = host.step("reboot", format!("Reboot {} and wait for it to catch up", host.summary.name), actions);
    step.lanes[0].diagnose =
        inspection.members_on(host).map(|(_, member)| member.service().log_tail_command()).collect();
    step
}
