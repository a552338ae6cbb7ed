//! Checks that a member would start after a boot. A boot needs all that a restart needs, and also loses whatever was
//! only set up by hand.

mod comparison;
mod firewall;

use super::trial::Reuse;
use super::{InspectedMember, Symptoms};
use crate::context::Planner;
use crate::effect::StartChange;
use crate::error::CallError;
use crate::{membership, service};
use firewall::FirewallReport;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::operations::host_maintenance::{RebootRisk, fstab};
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_remote::{Command, Host};
use std::time::Duration;

const SCRIPT: &str = concat!(include_str!("boot/units.sh"), include_str!("boot.sh"));
const TIMEOUT: Duration = Duration::from_secs(30);

#[quorate_macros::boxed_futures]
impl Planner {
    /// The checks of one member. A check that cannot run fails.
    pub(crate) async fn boot_checks(&self, cluster: &ClusterId, name: &str, accepted: &[RebootRisk]) -> Vec<Check> {
        let check = |verdict, message: String| {
            vec![Check::new("boot", name, verdict, message, "Check the host, then try again")]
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
        if member.host.is_none() && member.record.layout.check_controllable().is_ok() {
            return Err(member.diagnosis.problem.into());
        }
        self.trials.judge(&mut member, &StartChange::default(), Reuse::Passed).await;

        let host = self.connect(member.record.host.as_ref().ok_or("its host is not registered")?, name).await?;
        let report = read_report(&host, &member).await?;
        let firewall = FirewallReport::read(&host, &member.record).await?;

        let mut faults = report_faults(&report, name, accepted);
        faults.extend(firewall.faults(name, &membership::addresses_of(&peer_urls), accepted));
        faults.extend(start_fault(&member));
        faults.extend(restart_policy_fault(&host, &member.record).await?);
        Ok(faults)
    }
}

async fn read_report(host: &Host, member: &InspectedMember) -> Result<String, CallError> {
    let layout = &member.record.layout;
    let unit = if layout.is_static_pod() { "kubelet.service" } else { &layout.unit };
    let engine = layout.container.as_ref().map_or("", |container| &container.engine);
    let container = layout.container.as_ref().map_or("", |container| &container.name);
    let config = member.host.as_ref().and_then(|host| host.config.as_ref());
    let wal_dir = config.and_then(|config| config.path("wal-dir")).unwrap_or_default();

    let command = Command::script(SCRIPT, &[unit, engine, container, &member.record.data_dir, &wal_dir]);
    let report = host.run(command.root().deadline(TIMEOUT)).await?.text().into_owned();
    match report.trim_end().ends_with("end=1") {
        true => Ok(report),
        false => Err("findmnt is not installed, or the check was interrupted".into()),
    }
}

/// Unlike before a restart, the faults of a stopped member count too: a patch may have stopped it.
fn start_fault(member: &InspectedMember) -> Option<Check> {
    let name = &member.record.name;
    let Some(cause) = member.diagnosis.blockers().find(|cause| cause.kind != CauseKind::Stopped) else {
        return member.doubt().map(|cause| Check::new("next_start", name, Verdict::Warn, cause.evidence, cause.advice));
    };

    let message = format!("the member would not start again: {}", cause.evidence);
    let advice = if cause.advice.is_empty() { "Correct this first" } else { &cause.advice };
    Some(Check::new("next_start", name, Verdict::Fail, message, advice))
}

async fn restart_policy_fault(host: &Host, member: &ClusterMemberRecord) -> Result<Option<Check>, CallError> {
    if member.layout.container.is_none() || !member.layout.unit.is_empty() {
        return Ok(None);
    }

    let command = Command::new(service::of(&member.layout).is_enabled_command().argv);
    let is_enabled = host.run(command.root().deadline(TIMEOUT)).await?.status == 0;
    let advice = "Set its restart policy to always or unless-stopped";
    Ok((!is_enabled)
        .then(|| Check::new("autostart", &member.name, Verdict::Fail, "the container does not start at boot", advice)))
}

fn report_faults(report: &str, name: &str, accepted: &[RebootRisk]) -> Vec<Check> {
    let values = |key: &'static str| report.lines().filter_map(move |line| line.strip_prefix(key));
    let mut faults = Vec::new();

    for unit in values("disabled=") {
        let message = format!("{unit} does not start at boot");
        faults.push(Check::new("autostart", name, Verdict::Fail, message, format!("Run `systemctl enable {unit}`")));
    }
    for container in values("unless_stopped=") {
        let message = format!("this Podman does not start {container} at boot, because its policy is unless-stopped");
        faults.push(Check::new("autostart", name, Verdict::Fail, message, "Set its restart policy to always"));
    }

    for path in values("volatile=") {
        let message = format!("the data under {path} is in memory, and a reboot deletes it");
        faults.push(Check::new("data_dir", name, Verdict::Fail, message, "Move the data to a disk"));
    }
    for path in values("unmounted=") {
        let message = format!("{path} holds the data, but is not mounted at boot");
        faults.push(RebootRisk::Mount.check(accepted, name, message, "Give it a working entry in /etc/fstab"));
    }

    for mount in values("contradicted=") {
        let message = format!("a boot mounts {mount}, but the current data is on another file system");
        faults.push(RebootRisk::Fstab.check(accepted, name, message, "Correct /etc/fstab or the mount unit"));
    }
    for entry in values("unmountable=") {
        if let [target, fs_type, options, reason] = Vec::from_iter(entry.splitn(4, ' '))[..]
            && fstab::stops_boot(target, fs_type, options)
        {
            let message = format!("the boot would stop in emergency mode: /etc/fstab requires {target}, but {reason}");
            faults.push(RebootRisk::Fstab.check(accepted, name, message, "Correct the entry or add the option nofail"));
        }
    }
    for device in values("swap=") {
        let message = format!("a boot enables the swap space {device}, and the kubelet does not start with swap");
        faults.push(RebootRisk::Fstab.check(accepted, name, message, "Remove the entry from /etc/fstab"));
    }

    faults.dedup();
    faults
}
