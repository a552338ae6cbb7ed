//! Locks a host for the user's own patching. The operation's claims are the lock, and its confirmation releases it.

use crate::error::PlanError;
use crate::plan::Plan;
use crate::plan::effect::HostState;
use crate::planner::Planner;
use crate::shared::host_maintenance::MaintenanceInspection;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_maintenance::MaintainHostParams;
use quorate_domain::operations::plan::Confirmation;

pub(super) async fn plan(planner: &Planner, params: MaintainHostParams) -> Result<Plan, PlanError> {
    let hosts = [params.host.clone()];
    build_plan(
        &MaintenanceInspection::inspect(planner, &params.cluster, &hosts, &params.accept, params.wait_minutes).await?,
        &params,
    )
}

pub(crate) fn build_plan(inspection: &MaintenanceInspection, params: &MaintainHostParams) -> Result<Plan, PlanError> {
    let host = &inspection.hosts[0];
    let name = &host.summary.name;
    let title = format!("{}: maintenance of {name}", inspection.clusters[0].record.name);
    let mut plan = inspection.plan(OperationKind::MaintainHost, title, params)?;
    plan.checks.extend(host.primary_checks(&params.accept));

    let confirmation = Confirmation {
        label: "End maintenance".into(),
        prompt: format!("{name} may go down now. End the maintenance when your work on the host is done."),
    };
    let actions =
        [vec![inspection.wait(HostState::Up { after_boot: String::new() })], inspection.return_actions(host)].concat();
    let end = host.step("return", format!("Wait for {name} to return and catch up"), actions);

    plan.steps = vec![inspection.prepare_step(host), end.with_confirmation(confirmation)];
    plan.steps.extend(inspection.compare_step(host));
    Ok(plan)
}
