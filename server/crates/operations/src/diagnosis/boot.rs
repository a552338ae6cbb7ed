//! Checks that a member would start after a boot. A boot needs all that a restart needs, and also loses whatever was
//! only set up by hand.

mod comparison;

use super::trial::Reuse;
use super::{InspectedMember, Symptoms};
use crate::error::CallError;
use crate::inspection::host::{HostInventory, Scope, Subject};
use crate::plan::effect::StartChange;
use crate::plan::service;
use crate::planner::Planner;
use crate::planner::addresses::addresses_of;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::names::split_url;
use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::{Command, Host};
use quorate_rules::hosts::firewall::{PortAccess, RuleLoss};
use std::time::Duration;

const SUBJECTS: [Subject; 4] = [Subject::AUTOSTART, Subject::BOOT_MOUNTS, Subject::ACTIVE_RULES, Subject::SAVED_RULES];
const TIMEOUT: Duration = Duration::from_secs(30);

#[quorate_macros::boxed_futures]
impl Planner {
    /// The checks of one member. A check that cannot run fails.
    pub(crate) async fn boot_checks(&self, cluster: &ClusterId, name: &str, accepted: &[RebootRisk]) -> Vec<Check> {
        let check = |verdict, message: String| {
            vec![Check::new(CheckKind::Boot, name, verdict, message, "Check the host, then try again")]
        };
        match self.boot_faults(cluster, name, accepted).await {
            Ok(faults) if faults.is_empty() => check(Verdict::Pass, "the member would start after a boot".into()),
            Ok(faults) => faults,
            Err(error) => check(Verdict::Fail, format!("cannot check the next boot: {error}")),
        }
    }

    pub(crate) async fn boot_faults(
        &self,
        cluster: &ClusterId,
        name: &str,
        accepted: &[RebootRisk],
    ) -> Result<Vec<Check>, CallError> {
        let mut record = self.clusters.cluster(cluster).await?.ok_or("the cluster was removed")?;
        let peer_urls: Vec<String> =
            record.members.iter().filter(|member| member.name != name).map(|member| member.peer_url.clone()).collect();
        record.members.retain(|member| member.name == name);

        let mut member =
            self.inspect_members(&record, &Symptoms::default()).await.pop().ok_or("the member was removed")?;
        if !member.is_inspected() && member.record.layout.check_controllable().is_ok() {
            return Err(member.diagnosis.problem.into());
        }
        self.trials.judge(&mut member, &StartChange::default(), Reuse::Passed).await;

        let host = self.connect(member.record.host.as_ref().ok_or("its host is not registered")?, name).await?;
        let (layout, config) = (&member.record.layout, member.inspection.config());
        let unit = if layout.is_static_pod() { "kubelet.service" } else { &layout.unit };
        let scope = Scope { unit: unit.into(), ..Scope::of(&member.record, config) };
        let inventory = HostInventory::read(&host, scope, &SUBJECTS, TIMEOUT).await?;

        let mut faults = autostart_faults(&inventory, name);
        faults.extend(inventory.boot_mounts()?.faults(name, accepted));
        faults.extend(firewall_faults(&inventory, &member.record, &addresses_of(&peer_urls), accepted));
        faults.extend(start_fault(&member));
        faults.extend(restart_policy_fault(&host, &member.record).await?);
        Ok(faults)
    }
}

/// Unlike before a restart, the faults of a stopped member count too: a patch may have stopped it.
fn start_fault(member: &InspectedMember) -> Option<Check> {
    let name = &member.record.name;
    let Some(cause) = member.diagnosis.blockers().find(|cause| cause.kind != CauseKind::Stopped) else {
        return member
            .doubt()
            .map(|cause| Check::new(CheckKind::NextStart, name, Verdict::Warn, cause.evidence, cause.advice));
    };

    let message = format!("the member would not start again: {}", cause.evidence);
    let advice = if cause.advice.is_empty() { "Correct this first" } else { &cause.advice };
    Some(Check::new(CheckKind::NextStart, name, Verdict::Fail, message, advice))
}

async fn restart_policy_fault(host: &Host, member: &ClusterMemberRecord) -> Result<Option<Check>, CallError> {
    if member.layout.container.is_none() || !member.layout.unit.is_empty() {
        return Ok(None);
    }

    let command = Command::new(service::of(&member.layout).is_enabled_command().argv);
    let is_enabled = host.run(command.root().deadline(TIMEOUT)).await?.status == 0;
    let advice = "Set its restart policy to always or unless-stopped";
    Ok((!is_enabled).then(|| {
        Check::new(CheckKind::Autostart, &member.name, Verdict::Fail, "the container does not start at boot", advice)
    }))
}

fn autostart_faults(inventory: &HostInventory, name: &str) -> Vec<Check> {
    let mut faults = Vec::new();
    for unit in inventory.disabled_units() {
        let message = format!("{unit} does not start at boot");
        faults.push(Check::new(
            CheckKind::Autostart,
            name,
            Verdict::Fail,
            message,
            format!("Run `systemctl enable {unit}`"),
        ));
    }
    for container in inventory.ignored_containers() {
        let message = format!("this Podman does not start {container} at boot, because its policy is unless-stopped");
        faults.push(Check::new(CheckKind::Autostart, name, Verdict::Fail, message, "Set its restart policy to always"));
    }
    faults
}

fn firewall_faults(
    inventory: &HostInventory,
    member: &ClusterMemberRecord,
    peers: &[String],
    accepted: &[RebootRisk],
) -> Vec<Check> {
    let peer_port = split_url(&member.peer_url).map_or(2380, |(_, port)| port);
    let peer_access = inventory.active_rules().access(peer_port, &Vec::from_iter(peers.iter().map(String::as_str)));
    let saved = inventory.saved_rules();

    let fault = |active: PortAccess| {
        let port = active.port;
        let (message, advice) = match active.loss_at_boot(&saved.access(port, &[]))? {
            RuleLoss::Closes(lost) => {
                (format!("the firewall's permanent rules do not admit {lost}"), "Add a permanent rule")
            }
            RuleLoss::Opens => (
                format!("the firewall rules for port {port} are not permanent, so a reboot opens it to everyone"),
                "Save the rules and enable the firewall at boot",
            ),
        };
        Some(RebootRisk::Firewall.check(accepted, &member.name, message, advice))
    };
    [inventory.client_access(), peer_access].into_iter().filter_map(fault).collect()
}
