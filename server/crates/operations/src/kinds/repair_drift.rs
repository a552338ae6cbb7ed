//! Repairs the causes that a diagnosis finds on the members' hosts, and configuration drift. A stopped member that can
//! then start is started. A running member is restarted only if it is a static pod whose manifest is repaired.

mod causes;

use super::start_members;
use crate::diagnosis::drift::DriftInspection;
use crate::diagnosis::{InspectedMember, Symptoms};
use crate::error::PlanError;
use crate::plan::effect::{LaneLocation, Run};
use crate::plan::service::{self, systemd};
use crate::plan::steps::files::{self, Ownership};
use crate::plan::steps::{ReversibleActions, start_marker};
use crate::plan::{Lane, Plan, Step};
use crate::planner::Planner;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::provision::login;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::membership::RepairParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_rules::monitoring::diagnosis::{Remedy, Repair};

const KIND: OperationKind = OperationKind::RepairDrift;

pub(super) async fn plan(planner: &Planner, mut params: RepairParams) -> Result<Plan, PlanError> {
    let record = membership::load_record(planner, &params.cluster).await?;
    let symptoms = Symptoms::default();
    let (inspection, mut diagnosed) = tokio::join!(
        DriftInspection::inspect(planner, &params.cluster),
        planner.inspect_with_trials(&record, &symptoms, true)
    );
    let inspection = inspection?;
    let locks = start_members::skip_locked_members(&mut diagnosed, &planner.clusters.hosts_in_maintenance().await?);
    super::ensure_token(planner, &mut params.token)?;
    let mut names = Vec::new();
    for id in &params.members {
        // Without quorum, etcd confirms no member list.
        let confirmed = inspection.context.find_member("members", *id)?.map(ClusterMember::name);
        let last_known = planner.clusters.last_known_members(&record.id).into_iter().find(|member| member.id == *id);
        let name = confirmed.or(last_known.map(|member| member.name));
        names.push(
            name.ok_or_else(|| PlanError::field("members", format!("Member {id} not found in {}", record.name)))?,
        );
    }
    let (mut repairs, download_url) = (Vec::new(), planner.environment.download_url());
    for member in diagnosed.iter().filter(|member| params.members.is_empty() || names.contains(&member.record.name)) {
        if let Some(host) = member.inspection.host.as_ref().filter(|_| member.diagnosis.repairs().next().is_some()) {
            let work = Box::pin(causes::actions(member, &download_url, &params.token)).await;
            repairs.push(CauseRepair { member, host, work });
        }
    }

    let mut plan = build_plan(&inspection, &params, &diagnosed, &repairs)?;
    plan.checks.extend(locks);
    Ok(plan)
}

struct CauseRepair<'a> {
    member: &'a InspectedMember,
    host: &'a HostSummary,
    work: Result<ReversibleActions, String>,
}

impl CauseRepair<'_> {
    /// A member whose starts time out is treated alike during and between them, so that the plan stays the same.
    fn needs_start(&self) -> bool {
        !self.member.diagnosis.running || self.member.diagnosis.exceeds_start_timeout()
    }

    /// Whether the repair edits the manifest of a running static pod. The edited manifest takes effect only when the
    /// console restarts the pod. Until then, the kubelet would start etcd from the faulty manifest again.
    fn needs_restart(&self) -> bool {
        let InspectedMember { record, diagnosis, .. } = self.member;
        let edits_settings = diagnosis.repairs().any(|repair| matches!(repair, Repair::Setting(..)));
        record.layout.is_static_pod() && diagnosis.running && edits_settings
    }
}

fn build_plan(
    inspection: &DriftInspection,
    params: &RepairParams,
    diagnosed: &[InspectedMember],
    repairs: &[CauseRepair<'_>],
) -> Result<Plan, PlanError> {
    let context = &inspection.context;
    let mut plan = super::base_plan(KIND, context, format!("{}: repair configuration", context.record.name), params)?;
    // A member is broken if it is stopped or has a fault that blocks its next start. It gets only the repairs that it
    // needs to start. A disabled unit is also detected as configuration drift.
    let is_broken = |repair: &&CauseRepair| repair.needs_start() || repair.member.diagnosis.blockers().next().is_some();
    // Restart a working pod only if no member is broken, because the other members must keep quorum meanwhile.
    let none_broken = !repairs.iter().any(|repair| is_broken(&repair));
    let repairs: Vec<&CauseRepair> = repairs
        .iter()
        .filter(|repair| is_broken(repair) || context.observation.is_err() || (none_broken && repair.needs_restart()))
        .collect();
    if repairs.is_empty() {
        let has_other_fault = diagnosed.iter().any(|member| member.diagnosis.blockers().next().is_some());
        add_drift_steps(&mut plan, inspection, params, has_other_fault);
        return Ok(plan);
    }
    plan.checks = context.repair_checks();
    let (mut lanes, mut members_to_start) = (Vec::new(), Vec::new());
    for repair @ CauseRepair { member, host, work } in repairs.iter().copied() {
        let repairable = member.diagnosis.causes.iter().filter(|cause| matches!(cause.remedy, Remedy::Repair(_)));
        let evidence = repairable.map(|cause| cause.evidence.as_str()).collect::<Vec<_>>().join("; ");
        let name = &member.record.name;
        match work {
            Ok(work) => {
                plan.checks.push(Check::new(
                    CheckKind::Cause,
                    name,
                    Verdict::Pass,
                    format!("to repair: {evidence}"),
                    "",
                ));
                let (marker, not_started) = start_marker(&params.token, "repair");
                let lane = Lane::new(LaneLocation::for_host(host), marker.then(work.clone()));
                lanes.push(Lane { undo_unless: Some(not_started), ..lane });
                plan.hosts.push(host.id.clone());
            }
            Err(reason) => {
                let message = format!("{evidence}, and this cannot be repaired: {reason}");
                plan.checks.push(Check::new(
                    CheckKind::Cause,
                    name,
                    Verdict::Fail,
                    message,
                    "Repair this member manually",
                ));
            }
        }
        members_to_start.extend((repair.needs_start() && member.diagnosis.can_start_after_repair()).then_some(*member));
    }
    if context.observation.is_err() {
        // Also start members that are stopped but not broken, because quorum may need them.
        let stopped = |member: &&InspectedMember| {
            let diagnosis = &member.diagnosis;
            !diagnosis.running && diagnosis.can_start_after_repair() && diagnosis.repairs().next().is_none()
        };
        members_to_start.extend(diagnosed.iter().filter(stopped));
        let hosts = diagnosed.iter().filter_map(|member| member.inspection.host.as_ref());
        (plan.hosts, plan.logins) = hosts.map(|host| (host.id.clone(), login(host))).unzip();
    }
    let exited: Vec<_> =
        members_to_start.iter().copied().filter(|member| !member.diagnosis.exceeds_start_timeout()).collect();
    plan.checks.extend(start_members::last_exit_checks(&exited));
    plan.steps = vec![Step::new("repair", "Remove the causes on the hosts", lanes)];
    plan.steps.extend(start_members::start_steps(&context.record, diagnosed, &members_to_start));
    let restarts: Vec<&CauseRepair> = repairs.into_iter().filter(|repair| repair.needs_restart()).collect();
    for repair in &restarts {
        add_restart_step(&mut plan, context, repair);
    }
    // No rollback once a member has started, because it would bring the faults back on a running member.
    plan.point_of_no_return = (!members_to_start.is_empty() || !restarts.is_empty()).then_some(1);
    Ok(plan)
}

/// Restarts a repaired pod in a step of its own, so that the other members keep quorum.
fn add_restart_step(plan: &mut Plan, context: &PlanningContext, repair: &CauseRepair<'_>) {
    let (record, location) = (&repair.member.record, LaneLocation::for_host(repair.host));
    let name = &record.name;
    let Some(member) = context.members.iter().find(|member| member.name() == *name && member.state.healthy) else {
        // The member is unhealthy or the cluster has no quorum, so the restart needs no quorum check.
        let work = ReversibleActions { actions: vec![service::of(&record.layout).restart()], undo: Vec::new() };
        plan.steps.push(Step::new(
            format!("restart_{name}"),
            format!("Restart {name}"),
            vec![Lane::new(location, work)],
        ));
        return;
    };
    let outage = membership::restart_is_an_outage(context, 0);
    plan.checks.push(membership::restart_check(context, member));
    plan.steps.push(membership::restart_step(
        &context.target(),
        &context.down_member_names(),
        member,
        location,
        outage,
    ));
    plan.confirm = outage.then(|| context.record.name.clone());
}

fn add_drift_steps(plan: &mut Plan, inspection: &DriftInspection, params: &RepairParams, has_other_fault: bool) {
    let context = &inspection.context;
    let mut lanes = Vec::new();
    for member in &context.members {
        if !params.members.is_empty() && !params.members.contains(&member.listed.id) {
            continue;
        }
        match lane(inspection, member, &params.token) {
            Ok(Some(lane)) => {
                lanes.push(lane);
                plan.hosts.extend(member.host.as_ref().map(|host| host.id.clone()));
            }
            Ok(None) => {}
            Err(reason) => {
                let (message, advice) =
                    (format!("cannot be repaired: {reason}"), "Repair this member manually, or leave it unchanged");
                plan.checks.push(Check::new(CheckKind::EtcdConf, member.name(), Verdict::Warn, message, advice));
            }
        }
    }
    if lanes.is_empty() {
        let advice =
            if has_other_fault { "Follow the finding on the cluster's overview" } else { "No repair is needed" };
        plan.checks.push(Check::new(CheckKind::Drift, "", Verdict::Fail, "no repairable drift found", advice));
    }
    let target = context.target();
    plan.steps = vec![
        Step::new("repair", "Write the expected configuration files", lanes),
        membership::verify_step(&target, &context.down_member_names(), &context.learner_names(), &params.token),
    ];
    plan.notes.push("Members read their configuration only at startup. Run a rolling restart afterwards.".into());
}

fn lane(inspection: &DriftInspection, member: &ClusterMember, token: &str) -> Result<Option<Lane>, String> {
    let installation = member.installation.as_ref()?;
    member.host_access.clone()?;
    let mut work = match &member.config {
        Ok(config) => inspection.repaired_config(member, config)?.write(config, token),
        Err(_) => ReversibleActions::default(),
    };
    let mut unit = ReversibleActions::default();
    for file in installation.installed.iter().filter(|file| file.text.as_deref() != Some(file.expected)) {
        if file.label == "drop-in" {
            let dir = file.path.rsplit_once('/').map_or("/", |(dir, _)| dir);
            unit = unit.then(ReversibleActions::run(Run::new(["install", "-d", "-m", "0755", dir])));
        }
        let root = Ownership::new("root", "root", 0o644);
        unit = unit.then(files::put(file.path, &root, file.expected, file.text.as_deref(), token));
    }
    if unit != ReversibleActions::default() {
        work = work.then(systemd::with_daemon_reload(unit));
    }
    if !installation.enabled {
        work = work.then(member.service().enable());
    }
    if work == ReversibleActions::default() {
        return Ok(None);
    }
    let location = member.location().ok_or("host unreachable")?;
    let (marker, not_started) = start_marker(token, "repair");
    Ok(Some(Lane { undo_unless: Some(not_started), ..Lane::new(location, marker.then(work)) }))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::inspection::installation::Installation;
    use crate::plan::config::MemberConfig;
    use crate::shared::membership::sample;
    use quorate_domain::clusters::config::ObservedFile;

    fn inspection(edit: impl Fn(&str) -> String) -> DriftInspection {
        let mut context = sample::context(3, &[]);
        let version = Some(context.version());
        let peers = "lab1=http://10.77.0.11:2380,lab2=http://10.77.0.12:2380,lab3=http://10.77.0.13:2380";
        for (n, member) in (1..).zip(&mut context.members) {
            let conf = format!(
                "name: 'lab{n}'\ninitial-cluster-state: 'existing'\ninitial-cluster: '{peers}'\n\
                 initial-advertise-peer-urls: 'http://10.77.0.1{n}:2380'\n\
                 advertise-client-urls: 'http://10.77.0.1{n}:2379'\nquota-backend-bytes: 2147483648\n"
            );
            member.inspection.config = Ok(MemberConfig::from_yaml(&if n == 3 { edit(&conf) } else { conf }));
            member.inspection.installation = Ok(Installation { enabled: true, version, installed: Vec::new() });
        }
        DriftInspection::new(context)
    }

    fn plan_for(inspection: &DriftInspection) -> Plan {
        let params = RepairParams {
            cluster: inspection.context.record.id.clone(),
            members: Vec::new(),
            token: "20261125-ab12cd34".into(),
        };
        build_plan(inspection, &params, &[], &[]).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&inspection(|conf| conf.replace("2147483648", "1")))
    }

    #[test]
    fn writes_only_drifted_files_and_keeps_numbers_unquoted() {
        let inspection = inspection(|conf| conf.replace("2147483648", "1"));
        let plan = plan_for(&inspection);
        assert!(plan.can_start(), "{:?}", plan.checks);
        assert_eq!(plan.steps[0].lanes.len(), 1);
        let json = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(json.contains("quota-backend-bytes: 2147483648"), "{json}");
        let files: Vec<ObservedFile> = inspection.member(2).files;
        assert!(!files[0].diff.is_empty() && files[1].diff.is_empty());
        assert!(inspection.member(0).drift.is_empty(), "{:?}", inspection.member(0).drift);
    }

    #[test]
    fn detects_drift_in_environment_files_without_leaking_passwords() {
        let DriftInspection { mut context, .. } = inspection(str::to_owned);
        context.record.adopted = true;
        let mut settings = context.members[2].config.as_ref().expect("read").settings().clone();
        settings.remove("quota-backend-bytes");
        let changes: Vec<_> = settings.iter().map(|(name, value)| (name.as_str(), Some(value.clone()))).collect();
        context.members[2].inspection.config =
            Ok(MemberConfig::from_environment("ETCDCTL_USER=root:hunter2\n").with(&changes).expect("valid changes"));
        let inspection = DriftInspection::new(context);
        let report = inspection.member(2);
        assert_eq!(report.drift.iter().map(|d| d.subject.as_str()).collect::<Vec<_>>(), ["quota-backend-bytes"]);
        assert_eq!(report.files[0].path, "/etc/default/etcd");
        for json in [
            serde_json::to_string(&report),
            serde_json::to_string(&crate::engine::render::plan_view(&plan_for(&inspection))),
        ] {
            let json = json.expect("JSON");
            assert!(json.contains("ETCD_QUOTA_BACKEND_BYTES=2147483648") && !json.contains("hunter2"), "{json}");
        }
    }

    #[test]
    fn initial_cluster_state_is_not_drift_if_another_tool_manages_the_cluster() {
        let mut inspection = inspection(|conf| conf.replace("'existing'", "'new'"));
        assert_eq!(inspection.member(2).drift.len(), 1);
        inspection.managed_by_other_tool = true;
        assert!(inspection.member(2).drift.is_empty());
    }

    #[test]
    fn repaired_static_pods_restart_one_at_a_time() {
        use quorate_domain::Severity;
        use quorate_domain::clusters::{Layout, Manager};
        use quorate_domain::monitoring::diagnosis::CauseKind;
        use quorate_rules::monitoring::diagnosis::Cause;
        let inspection = inspection(str::to_owned);
        let mut members = crate::diagnosis::sample::stopped_members();
        for member in &mut members {
            let fix = Remedy::Repair(Repair::Setting("initial-cluster-state".into(), Some("existing".into())));
            let cause = Cause { severity: Severity::Warning, ..Cause::new(CauseKind::HarmfulSetting, "alone", fix) };
            (member.diagnosis.running, member.diagnosis.causes) = (true, vec![cause]);
            member.record.layout = Layout { conf: "etcd.yaml".into(), ..Layout::managed_by(Manager::StaticPod) };
        }
        let repairs: Vec<CauseRepair> = members
            .iter()
            .map(|member| CauseRepair {
                member,
                host: member.inspection.host.as_ref().expect("a host"),
                work: Ok(ReversibleActions::default()),
            })
            .collect();
        let params =
            RepairParams { cluster: inspection.context.record.id.clone(), members: Vec::new(), token: "tok".into() };
        let plan = build_plan(&inspection, &params, &members, &repairs).expect("a plan");
        let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys, ["repair", "restart_lab1", "restart_lab2", "restart_lab3"]);

        // The warnings for Patroni follow from these two results.
        let (kind, records) = (OperationKind::RepairDrift, &inspection.context.record.members);
        assert!(crate::plan::restarts_members(kind, &plan, records));
        assert!(!crate::plan::restarts_members(kind, &sample_plan(), records));
        let outage = crate::shared::patroni::max_write_outage(kind, &Plan { confirm: Some("demo".into()), ..plan });
        assert!(matches!(outage, quorate_rules::clusters::patroni::WriteOutage::Seconds(10)));
    }

    #[test]
    fn repair_without_drift_cannot_start() {
        assert!(!plan_for(&inspection(str::to_owned)).can_start());
    }
}
