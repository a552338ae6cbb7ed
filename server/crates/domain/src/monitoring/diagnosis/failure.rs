//! Explains a member that is down although no rule found a fault on its host.

use super::{
    Cause, CauseKind as Kind, ExpectedMemberState, LinkLayer, MemberInspection, Remedy, Repair, link_cause, log, trial,
};
use crate::backups::snapshots::SurvivorState;
use crate::monitoring::findings::Severity;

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

impl MemberInspection {
    pub fn has_failed(&self) -> bool {
        // The unit's state shows neither a start timeout nor a failed dependency.
        self.running.is_none()
            && (self.state == SurvivorState::Failed
                || self.failure.result == "timeout"
                || log::ends_with_failed_dependency(&self.log))
    }
}

pub(super) fn cause(host: &MemberInspection, expected: &ExpectedMemberState<'_>) -> Cause {
    let cause = with_version_change(unexplained_cause(host), host, expected);
    let Some(denial) = &host.failure.selinux_denial else { return cause };

    let evidence = format!("{}. SELinux reports “{denial}”", cause.evidence);
    Cause { evidence, advice: "Correct the label with `semanage fcontext` and `restorecon`".into(), ..cause }
}

/// Adds that the binary has been upgraded, which a package manager can do without anyone noticing.
fn with_version_change(cause: Cause, host: &MemberInspection, expected: &ExpectedMemberState<'_>) -> Cause {
    let (Ok(next), None) = (&host.next, &host.running) else { return cause };
    let before = expected.version;
    let installed = next.version.filter(|installed| *installed != before && !expected.member.layout.is_containerized());
    let Some(installed) = installed else { return cause };
    let evidence = format!("{}; the version of {} changed from {before} to {installed}", cause.evidence, next.binary);

    // etcd rejects a flag before it opens the data, so the previous version can still read that data.
    let rejects_flag = log::fatal_line(&host.log).is_some_and(|line| line.contains("flag provided but not defined"));
    match rejects_flag && cause.prevents_start() {
        true => Cause::new(Kind::Binary, evidence, Remedy::Repair(Repair::Binary(before))),
        false => Cause { evidence, ..cause },
    }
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
            let advice = "It may be loading its data or catching up. Check its log";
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
    let evidence = if log::ends_with_failed_dependency(&host.log) && !host.failure.missing_units.is_empty() {
        format!("{unit} requires {}, which did not start", host.failure.missing_units.join(" and "))
    } else {
        let program = host.failure.failed_command.as_ref().filter(|_| host.state == SurvivorState::Failed)?;
        format!("the ExecStartPre command {program} of {unit} fails")
    };
    let advice = "Correct this error on the host, then start the member";
    Some(Cause::manual(Kind::Unit, evidence, advice).with_severity(Severity::Warning))
}

fn exit_cause(host: &MemberInspection) -> Cause {
    let start = |kind, evidence: String| Cause::new(kind, evidence, Remedy::Start).with_severity(Severity::Warning);
    let next = host.next.as_ref().ok();
    if host.failure.is_mounted_since_start && host.state == SurvivorState::Failed {
        return start(Kind::Disk, "etcd failed before its data disk was mounted".into());
    }
    if log::reports_removal(&host.file_log) || log::reports_removal(&host.log) {
        let evidence = format!("its data belongs to a removed member: “{}”", log::REMOVAL_PHRASE);
        return Cause::new(Kind::RemovedMember, evidence, Remedy::Replace);
    }

    // The journal can still end with the error of a start before the log moved to a file.
    let fatal = log::fatal_line(&host.file_log).or_else(|| log::fatal_line(&host.log));

    let Some(line) = fatal else {
        return match (host.state, host.failure.result.as_str()) {
            (SurvivorState::Failed, "") => start(Kind::Unknown, "etcd has exited without logging an error".into()),
            (SurvivorState::Failed, result) if result != "success" => {
                start(Kind::Unknown, format!("{} has failed with the result “{result}”", host.unit))
            }
            _ => start(Kind::Stopped, "etcd is stopped".into()),
        };
    };

    if host.state == SurvivorState::Stopped {
        start(Kind::Stopped, format!("etcd is stopped. Its last start failed with “{line}”"))
    } else if log::reports_damaged_data(&line) {
        Cause::new(Kind::DataDamaged, format!("its data is damaged: “{line}”"), Remedy::Replace)
    } else if next.is_some_and(|next| next.changed) || ERRORS_WITH_HOST_CHECKS.iter().any(|error| line.contains(error))
    {
        start(Kind::Unknown, format!("etcd failed with “{line}”, which may have been fixed since"))
    } else {
        let source = next.and_then(|next| trial::source_of(&line, next, None)).map(|source| format!(" ({source})"));
        let evidence = format!("etcd exits with “{line}”{}", source.unwrap_or_default());
        Cause::manual(Kind::Unknown, evidence, "Correct this error on the host")
    }
}
