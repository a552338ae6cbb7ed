//! Explains a member that is down although no rule found a fault on its host.

use super::{
    Cause, CauseKind as Kind, ExpectedMemberState, HostCommand, LinkLayer, MemberInspection, Remedy, Repair,
    link_cause, log, trial,
};
use quorate_domain::Severity;
use quorate_domain::backups::snapshots::SurvivorState;

pub(super) const MAYBE_FIXED: &str = ", which may have been fixed since";

/// Log errors whose cause another rule checks directly on the host. If that rule finds nothing, the error is outdated.
const ERRORS_WITH_HOST_CHECKS: [&str; 7] = [
    "no space left on device",
    "read-only file system",
    "address already in use",
    "cannot assign requested address",
    "permission denied",
    "no such file or directory",
    "Failed at step EXEC",
];

/// What etcd's log says about its data. The fix for each is destructive, so it needs a second source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogClaim {
    Removed,
    Damaged,
}

impl MemberInspection {
    pub fn log_claim(&self) -> Option<LogClaim> {
        if log::reports_removal(&self.file_log) || log::reports_removal(&self.log) {
            return Some(LogClaim::Removed);
        }
        self.fatal_line().filter(|line| log::reports_damaged_data(line)).map(|_| LogClaim::Damaged)
    }

    /// The journal can still end with the error of a start before the log moved to a file.
    fn fatal_line(&self) -> Option<String> {
        log::fatal_line(&self.file_log).or_else(|| log::fatal_line(&self.log))
    }

    pub fn has_failed(&self) -> bool {
        // The unit's state shows neither a start timeout nor a failed dependency.
        self.running.is_none()
            && (self.state == SurvivorState::Failed
                || self.failure.result == "timeout"
                || log::ends_with_failed_dependency(&self.log))
    }
}

pub(super) fn cause(host: &MemberInspection, expected: &ExpectedMemberState<'_>) -> Cause {
    let cause = unexplained_cause(host);
    let cause = rejected_flag_cause(host, expected).filter(|_| cause.prevents_start()).unwrap_or(cause);
    let cause = match &host.failure.blocked_in {
        Some(function) if cause.kind.is_guess() => Cause {
            evidence: format!("{}; a thread is blocked in the kernel's “{function}”", cause.evidence),
            ..cause
        },
        _ => cause,
    };
    let Some(denial) = &host.failure.selinux_denial else { return cause };

    let evidence = format!("{}. SELinux reports “{denial}”", cause.evidence);
    let advice = "Correct the label with `semanage fcontext` and `restorecon`".into();
    let relabel =
        |directory: &str| HostCommand::new("restore the data's labels", "sudo restorecon -Rv {}", &[directory]);
    Cause { evidence, advice, ..cause }.with_command(host.next.as_ref().ok().map(|next| relabel(&next.data_dir)))
}

/// etcd rejects a flag before it opens the data, so the previous version can still read that data.
fn rejected_flag_cause(host: &MemberInspection, expected: &ExpectedMemberState<'_>) -> Option<Cause> {
    let next =
        host.next.as_ref().ok().filter(|_| host.running.is_none() && !expected.member.layout.is_containerized())?;
    let (before, installed) = (expected.version, next.version?);
    let line =
        host.fatal_line().filter(|line| line.contains("flag provided but not defined") && installed != before)?;

    let evidence =
        format!("etcd exits with “{line}”; the version of {} changed from {before} to {installed}", next.binary);
    Some(Cause::new(Kind::Binary, evidence, Remedy::Repair(Repair::Binary(before))))
}

fn unexplained_cause(host: &MemberInspection) -> Cause {
    match host.running {
        Some(_) => running_cause(host).with_severity(Severity::Warning),
        None => unit_failure_cause(host).or_else(|| start_timeout_cause(host)).unwrap_or_else(|| exit_cause(host)),
    }
}

fn running_cause(host: &MemberInspection) -> Cause {
    // Catching up can saturate a link, so retransmissions alone do not show that it is broken.
    let is_cut_off =
        host.link_faults.iter().any(|fault| !matches!(fault.layer, LinkLayer::Data | LinkLayer::Untested(_)));
    match (link_cause(&host.link_faults), start_timeout_cause(host)) {
        // No timeout is long enough for a member that cannot reach its peers.
        (Some(link), Some(timeout)) if is_cut_off => {
            Cause { evidence: format!("{}; {}", link.evidence, timeout.evidence), ..link }
        }
        (_, Some(cause)) | (Some(cause), None) => cause,
        (None, None) if host.failure.is_starting => {
            let advice = "If it is loading its data or catching up, wait. Otherwise, check its log";
            Cause::manual(Kind::SlowStart, "etcd has not finished starting", advice)
        }
        (None, None) => {
            let advice = "Check its Activity and Logs tabs, and the network path from the console";
            Cause::manual(Kind::Unknown, "no fault was found in its files or in its links to the running peers", advice)
        }
    }
}

/// A start also times out while the cluster has no quorum, so this cause does not block another start.
fn start_timeout_cause(host: &MemberInspection) -> Option<Cause> {
    let (unit, limit) = (&host.unit, host.failure.start_timeout.as_ref()?);
    let evidence = format!("systemd ended its start before etcd was ready, because {unit} has TimeoutStartSec={limit}");
    let cause = Cause::new(Kind::SlowStart, evidence, Remedy::Repair(Repair::RemoveStartTimeout));
    Some(cause.with_severity(Severity::Warning))
}

/// Reports a start that failed before systemd ran etcd. Only another start shows whether the fault is gone, so the cause
/// does not block one.
fn unit_failure_cause(host: &MemberInspection) -> Option<Cause> {
    let unit = &host.unit;
    let (evidence, command) = if log::ends_with_failed_dependency(&host.log) && !host.failure.missing_units.is_empty() {
        let missing = &host.failure.missing_units;
        let command = HostCommand::new("start the required unit", "sudo systemctl start -- {}", &[&missing[0]]);
        (format!("{unit} requires {}, which did not start", missing.join(" and ")), command)
    } else {
        let program = host.failure.failed_command.as_ref().filter(|_| host.state == SurvivorState::Failed)?;
        let command = HostCommand::new("see its error", "sudo journalctl --no-pager -n 30 -u {}", &[unit]);
        (format!("the ExecStartPre command {program} of {unit} fails"), command)
    };
    let advice = "Correct this error on the host, then start the member";
    Some(Cause::manual(Kind::Unit, evidence, advice).with_command(command).with_severity(Severity::Warning))
}

fn exit_cause(host: &MemberInspection) -> Cause {
    let start = |kind, evidence: String| Cause::new(kind, evidence, Remedy::Start).with_severity(Severity::Warning);
    let next = host.next.as_ref().ok();
    if host.failure.is_mounted_since_start && host.state == SurvivorState::Failed {
        return start(Kind::Disk, "etcd failed before its data disk was mounted".into());
    }
    if host.log_claim() == Some(LogClaim::Removed) {
        let phrase = log::REMOVAL_PHRASE;
        return match host.is_claim_confirmed {
            true => Cause::new(
                Kind::RemovedMember,
                format!("its data belongs to a removed member: “{phrase}”"),
                Remedy::Replace,
            ),
            // etcd takes any HTTP 403 for its removal, also that of a proxy.
            false => start(Kind::Unknown, format!("etcd exits with “{phrase}”, but no member list confirms a removal")),
        };
    }

    let fatal = host.fatal_line();
    let Some(line) = fatal else {
        return match (host.state, host.failure.result.as_str()) {
            (SurvivorState::Failed, "") => start(Kind::Unknown, "etcd has exited without logging an error".into()),
            (SurvivorState::Failed, result) if result != "success" => {
                start(Kind::Unknown, format!("{} has failed with the result “{result}”", host.unit))
            }
            _ if host.failure.is_starting => {
                let evidence = "its service is starting, but no process has opened the database";
                Cause::manual(Kind::Unknown, evidence, "Check its log").with_severity(Severity::Warning)
            }
            _ => start(Kind::Stopped, "etcd is stopped".into()),
        };
    };

    let has_host_check = ERRORS_WITH_HOST_CHECKS.iter().any(|error| line.contains(error));
    let setting = next.and_then(|next| trial::named_setting(&line, next));
    let kind = if setting.is_some() { Kind::InvalidConfiguration } else { Kind::Unknown };
    if host.state == SurvivorState::Stopped {
        start(Kind::Stopped, format!("etcd is stopped. Its last start failed with “{line}”"))
    } else if log::reports_damaged_data(&line) && host.is_claim_confirmed {
        Cause::new(Kind::DataDamaged, format!("its data is damaged: “{line}”"), Remedy::Replace)
    } else if log::reports_damaged_data(&line) {
        let evidence = format!("etcd exits with “{line}”, but the console's own check finds no damage");
        Cause::manual(Kind::Unknown, evidence, "If its data is damaged, replace the member from its Actions menu")
    } else if next.is_some_and(|next| next.changed) || (has_host_check && !host.failure.is_restarting) {
        start(kind, format!("etcd failed with “{line}”{MAYBE_FIXED}"))
    } else {
        let source = next.and_then(|next| trial::source_of(&line, next, None)).map(|source| format!(" ({source})"));
        let evidence = format!("etcd exits with “{line}”{}", source.unwrap_or_default());
        Cause { setting: setting.cloned(), ..Cause::manual(kind, evidence, "Correct this error on the host") }
    }
}
