//! Adds the causes of a diagnosis to findings, and chooses the least destructive fix.

use super::rules::{ClusterObservation, member_name};
use super::{Finding, FindingCode as Code, Severity, fixes};
use crate::clusters::{ClusterView, MemberRole, MemberView};
use crate::monitoring::diagnosis::{Cause, CauseKind, Diagnosis, MemberDiagnosis, Remedy, Repair};
use crate::names::split_url;
use crate::operations::install::InstallMember;
use crate::operations::{OperationKind as Kind, OperationParams};

/// The findings about members that still work, and about the console's login.
pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    let (view, Some(diagnosis)) = (observed.view, observed.diagnosis) else { return Vec::new() };
    if !view.tolerance.has_quorum() {
        // The outage lists these causes.
        return Vec::new();
    }
    let working = view.members.iter().filter(|member| member.is_healthy());
    let hazard = |member| restart_hazard_finding(view, member, diagnosis.member(&member_name(member))?);
    let mut findings: Vec<Finding> = working.filter_map(hazard).collect();
    findings.extend(diagnosis.members.iter().filter_map(clock_finding));
    findings.extend(diagnosis.console.iter().filter(|cause| cause.kind == CauseKind::Login).map(|cause| {
        let evidence = format_causes("The console cannot log in", &[cause]);
        Finding { cause: Some(cause.kind), ..Finding::new(Code::LoginFailed, Severity::Critical, evidence) }
    }));
    findings
}

fn clock_finding(diagnosis: &MemberDiagnosis) -> Option<Finding> {
    let offset = match diagnosis.clock_offset_millis.unsigned_abs() {
        _ if !diagnosis.has_wrong_clock() => return None,
        millis @ ..120_000 => format!("{} s", millis.div_ceil(1000)),
        millis => format!("{} minutes", (millis + 30_000) / 60_000),
    };

    let direction = if diagnosis.clock_offset_millis > 0 { "ahead of" } else { "behind" };
    let evidence = format!(
        "The clock on the host of {} is about {offset} {direction} the console's. Synchronize both with NTP.",
        diagnosis.member
    );
    Some(Finding::new(Code::ClockOffset, Severity::Warning, evidence).with_subject(&diagnosis.member))
}

fn restart_hazard_finding(view: &ClusterView, member: &MemberView, diagnosis: &MemberDiagnosis) -> Option<Finding> {
    // Skip certificate expiry, which has a separate finding. Skip all causes if the inspection found etcd stopped: the
    // member has started since, so the inspection is outdated.
    let causes =
        diagnosis.causes.iter().filter(|cause| diagnosis.running && cause.kind != CauseKind::CertificateExpired);
    // A member that can never be verified would have a permanent finding. Plans warn about it instead.
    let causes: Vec<&Cause> =
        causes.filter(|cause| cause.kind != CauseKind::Unverified || cause.severity != Severity::Advice).collect();
    let (worst, name) = (*causes.first()?, &diagnosis.member);
    let (code, opening_clause) = match worst.kind {
        CauseKind::PendingChange | CauseKind::Unverified => {
            (Code::PendingChange, format!("{name} differs from its files"))
        }
        _ => (Code::UnsafeRestart, format!("{name} is working, but a restart or reboot is not safe")),
    };
    let finding = Finding::new(code, worst.severity, format_causes(&opening_clause, &causes)).with_subject(name);
    Some(with_member_fix(finding, view, member, diagnosis))
}

/// Returns the finding for a member that is down, with the diagnosed causes as evidence. `effect` describes the effect
/// on quorum.
pub(super) fn member_down_finding(
    view: &ClusterView,
    member: &MemberView,
    diagnosis: &MemberDiagnosis,
    effect: &str,
) -> Option<Finding> {
    let error = member.connection_error().filter(|_| diagnosis.running && diagnosis.has(CauseKind::Unknown));
    let error = error.map(|error| format!(" The console's request fails ({error}).")).unwrap_or_default();
    let evidence = format!("{}{error} {effect}", describe_causes(diagnosis)?);
    let code = if diagnosis.running && !diagnosis.is_up() { Code::SplitCluster } else { Code::MemberDown };
    let critical = code == Code::SplitCluster || has_harmful_setting(diagnosis);
    let severity = if critical { Severity::Critical } else { Severity::Warning };
    let finding = Finding::new(code, severity, evidence).with_subject(&diagnosis.member);
    Some(with_member_fix(finding, view, member, diagnosis))
}

/// Whether a harmful setting prevents a safe start. A harmful setting that is only a warning is not counted, so that
/// its repair does not displace the fix for the member's actual failure.
fn has_harmful_setting(diagnosis: &MemberDiagnosis) -> bool {
    diagnosis.blockers().any(|cause| cause.kind == CauseKind::HarmfulSetting)
}

fn with_member_fix(finding: Finding, view: &ClusterView, member: &MemberView, diagnosis: &MemberDiagnosis) -> Finding {
    let needs = |remedy: Remedy| diagnosis.causes.iter().any(|cause| cause.remedy == remedy);
    let repair = || Some(fixes::repair(view, vec![member.id]));
    let fix = if has_harmful_setting(diagnosis) {
        repair()
    } else if diagnosis.blockers().any(|cause| cause.remedy == Remedy::Manual) {
        None
    } else if needs(Remedy::Replace) && diagnosis.blockers().all(|cause| !matches!(cause.remedy, Remedy::Repair(_))) {
        let address = member.peer_urls.first().and_then(|url| split_url(url).ok()).map(|(address, _)| address);
        let address = address.filter(|address| address.parse::<std::net::IpAddr>().is_ok()).unwrap_or_default();
        let name = diagnosis.member.clone();
        diagnosis.host.clone().map(|host| fixes::replace(view, member.id, InstallMember { host, name, address }))
    } else if diagnosis.blockers().any(|cause| matches!(cause.remedy, Remedy::Repair(_))) {
        repair()
    } else if let Some(fix) = certificate_fix(view, &diagnosis.causes.iter().collect::<Vec<_>>()) {
        Some(fix)
    } else if diagnosis.repairs().next().is_some() {
        repair()
    } else {
        needs(Remedy::Start).then(|| fixes::start(view, vec![diagnosis.member.clone()]))
    };
    Finding { cause: diagnosis.causes.first().map(|cause| cause.kind), ..finding.with_fix(fix) }
}

fn certificate_fix(view: &ClusterView, causes: &[&Cause]) -> Option<OperationParams> {
    let needs = |remedy: Remedy| causes.iter().any(|cause| cause.remedy == remedy);
    if needs(Remedy::RotateCa) {
        Some(fixes::rotate_ca(view))
    } else {
        needs(Remedy::Renew).then(|| fixes::renew_certificates(view))
    }
}

/// Adds the causes to an outage finding. Offers quorum recovery only if no other fix can restore quorum.
pub(super) fn diagnosed_outage_finding(
    summary: &Finding,
    observed: &ClusterObservation<'_>,
    diagnosis: &Diagnosis,
) -> Finding {
    let view = observed.view;
    let voters = view.members.iter().filter(|member| member.role == MemberRole::Voter);
    let voters: Vec<&MemberDiagnosis> = voters.filter_map(|member| diagnosis.member(&member_name(member))).collect();
    if voters.iter().all(|voter| !voter.problem.is_empty()) && diagnosis.console.is_none() {
        return with_quorum_recovery_fix(summary.clone(), view, &voters);
    }
    let mut causes: Vec<&Cause> = voters.iter().flat_map(|voter| &voter.causes).chain(&diagnosis.console).collect();
    causes.sort_by_key(|cause| {
        (
            !cause.prevents_start(),
            cause.kind == CauseKind::Unverified,
            cause.kind == CauseKind::Unknown,
            cause.kind == CauseKind::SlowStart,
        )
    });
    // A running member without a fault is only waiting for quorum, so it is not reported unless all voters are running.
    let all_up = voters.iter().all(|voter| voter.is_up());
    let is_quorum_up = voters.iter().filter(|voter| voter.is_up()).count() >= view.tolerance.quorum;
    let is_waiting = |voter: &MemberDiagnosis| {
        voter
            .causes
            .iter()
            .all(|cause| matches!(cause.kind, CauseKind::Unknown | CauseKind::Unverified | CauseKind::SlowStart))
            && !(is_quorum_up && voter.exceeds_start_timeout())
    };
    let mut evidence = vec![summary.evidence.clone()];
    evidence.extend(diagnosis.console.iter().map(|cause| format_causes("The console cannot connect", &[cause])));
    for voter in voters.iter().filter(|voter| all_up || !voter.running || !is_waiting(voter)) {
        evidence
            .extend(describe_causes(voter).or_else(|| (!voter.problem.is_empty()).then(|| describe_problem(voter))));
    }
    let cause = causes.first().map(|cause| cause.kind);
    let finding = Finding { evidence: evidence.join(" "), cause, ..summary.clone() };

    let has_quorum_of = |predicate: &dyn Fn(&MemberDiagnosis) -> bool| {
        voters.iter().filter(|voter| predicate(voter)).count() >= view.tolerance.quorum
    };
    let has_data =
        |voter: &MemberDiagnosis| voter.problem.is_empty() && !voter.causes.iter().any(Cause::rules_out_data);
    let startable = |voter: &MemberDiagnosis| voter.problem.is_empty() && voter.blockers().next().is_none();
    let repairable = |voter: &MemberDiagnosis| {
        voter.can_start_after_repair() || voter.repairs().any(|repair| *repair == Repair::Unmask)
    };

    // No fix starts a locked member, so the others must form the quorum.
    let locked: Vec<String> = observed.excused_members().into_iter().map(member_name).collect();
    let is_unlocked = |voter: &MemberDiagnosis| !locked.contains(&voter.member);
    let needs_repair = !has_quorum_of(&|voter| voter.is_up() || (is_unlocked(voter) && startable(voter)))
        && has_quorum_of(&|voter| voter.is_up() || (is_unlocked(voter) && repairable(voter)));

    // A CA rotation also issues a new client certificate for the console.
    let is_fixed_by_ca_rotation = |cause: &Cause| {
        cause.kind == CauseKind::CertificateExpired && causes.iter().any(|cause| cause.remedy == Remedy::RotateCa)
    };
    if diagnosis.console.as_ref().is_some_and(|cause| cause.remedy == Remedy::Manual && !is_fixed_by_ca_rotation(cause))
    {
        finding
    } else if !has_quorum_of(&|voter| has_data(voter) && !voter.has(CauseKind::Address)) {
        // Without quorum, only a recovery can change the members' URLs.
        with_quorum_recovery_fix(finding, view, &voters)
    } else if let Some(fix) = certificate_fix(view, &causes).filter(|_| !has_quorum_of(&startable) || all_up) {
        finding.with_fix(fix)
    } else if is_quorum_up {
        let is_interrupted = voters.iter().any(|voter| voter.exceeds_start_timeout());
        finding.with_fix(is_interrupted.then(|| fixes::repair(view, Vec::new())))
    } else if !needs_repair && has_quorum_of(&|voter| voter.is_up() || startable(voter)) {
        let stopped = voters.iter().filter(|voter| !voter.running && startable(voter)).map(|voter| &voter.member);
        finding.with_fix(fixes::start(view, stopped.cloned().collect()))
    } else if has_quorum_of(&|voter| voter.is_up() || repairable(voter)) {
        finding.with_fix(fixes::repair(view, Vec::new()))
    } else {
        finding
    }
}

/// Offers a recovery if a reachable member or enough hosts confirm the loss of quorum.
fn with_quorum_recovery_fix(mut finding: Finding, view: &ClusterView, voters: &[&MemberDiagnosis]) -> Finding {
    let confirmed_down =
        voters.iter().filter(|voter| voter.is_confirmed_down() || voter.has(CauseKind::Address)).count();
    let is_confirmed = finding.code == Code::NoQuorum || confirmed_down + view.tolerance.quorum > view.tolerance.voters;
    if !is_confirmed || view.leader.is_some() {
        return finding;
    }

    // The console cannot stop a member that it cannot inspect.
    if voters.len() < view.tolerance.voters || voters.iter().any(|voter| !voter.problem.is_empty()) {
        finding.add_sentence(
            "Recover only if you have confirmed that the unreachable hosts are powered off and cannot be brought back.",
        );
        return finding.with_fix_needing_input(Kind::RescueCluster);
    }
    finding.with_fix(fixes::recover(view))
}

pub(super) fn describe_problem(diagnosis: &MemberDiagnosis) -> String {
    format!("{} cannot be inspected: {}.", diagnosis.member, diagnosis.problem.trim_end_matches('.'))
}

/// The causes of a member that is down, in full sentences.
fn describe_causes(diagnosis: &MemberDiagnosis) -> Option<String> {
    let cannot_start = !diagnosis.running && diagnosis.causes.first()?.prevents_start();
    let state = match (diagnosis.running, cannot_start) {
        (true, _) => "is running but unavailable",
        (false, true) => "cannot start",
        (false, false) => "is down",
    };
    let opening_clause = format!("{} {state}", diagnosis.member);
    (!diagnosis.causes.is_empty()).then(|| format_causes(&opening_clause, &diagnosis.causes.iter().collect::<Vec<_>>()))
}

fn format_causes(opening_clause: &str, causes: &[&Cause]) -> String {
    let evidence: Vec<&str> = causes.iter().map(|cause| cause.evidence.trim_end_matches('.')).collect();
    let advice = causes.iter().filter(|cause| !cause.advice.is_empty()).map(|cause| format!(" {}.", cause.advice));
    let mut advice: Vec<String> = advice.collect();
    advice.dedup();
    format!("{opening_clause}: {}.{}", evidence.join("; "), advice.concat())
}
