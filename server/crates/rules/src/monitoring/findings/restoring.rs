//! Findings during a restore or a quorum recovery. These change the cluster ID and the listeners before they update the
//! cluster's record, so a diagnosis mistakes their work for faults. Only its facts about stopped members are used.

use super::{ClusterObservation, Finding, FindingCode as Code, Severity, causes};
use crate::monitoring::diagnosis::MemberDiagnosis;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::monitoring::findings::has_old_quorum_returned;
use quorate_domain::operations::{OperationKind as Kind, OperationSummary};

pub(super) fn outdates_record(operation: &OperationSummary) -> bool {
    matches!(Kind::parse(&operation.kind), Some(Kind::RestoreInPlace | Kind::RescueCluster | Kind::ReturnFromRestore))
}

pub(super) fn explain(findings: &mut [Finding], restore: &OperationSummary, observed: &ClusterObservation<'_>) {
    // An earlier inspection can show the operation's own stops.
    let diagnosis = observed.diagnosis.filter(|diagnosis| diagnosis.taken_at >= restore.updated_at);
    let members = diagnosis.iter().flat_map(|diagnosis| &diagnosis.members);
    let faults: Vec<String> = members.filter_map(|member| describe_fault(member, restore)).collect();

    for finding in findings {
        match finding.code {
            Code::NoQuorum | Code::Unreachable | Code::MemberDown | Code::MemberUnreachable => {
                let subject = if finding.subject.is_empty() { "The cluster" } else { finding.subject.as_str() };
                finding.rewrite(&format!("{subject} is unavailable, and “{}” is unfinished.", restore.title));
                finding.withhold_fix("Restored members are closed to clients until that operation opens them.");
                faults.iter().for_each(|fault| finding.advise(fault));
            }
            Code::OperationPaused if has_old_quorum_returned(restore, observed.view) => {
                finding.severity = Severity::Critical;
                finding.impact = "The old members accept writes.".into();
                finding.rewrite(&format!("The members that “{}” excludes have quorum again.", restore.title));
                finding.advise("Roll back the recovery to keep all data.");
            }
            Code::OperationPaused => faults.iter().for_each(|fault| finding.advise(fault)),
            _ if finding.offers(Kind::RepairDrift) => {
                finding.withhold_fix(&format!("Finish “{}” first, because it changes settings.", restore.title));
            }
            _ => {}
        }
    }
}

fn describe_fault(member: &MemberDiagnosis, restore: &OperationSummary) -> Option<String> {
    if !member.problem.is_empty() {
        return Some(causes::describe_problem(member));
    }
    if member.running {
        return None;
    }

    let name = &member.member;
    let blockers =
        member.blockers().filter(|cause| !matches!(cause.kind, CauseKind::OtherCluster | CauseKind::Stopped));
    let evidence: Vec<&str> = blockers.map(|cause| cause.evidence.trim_end_matches('.')).collect();
    if !evidence.is_empty() {
        return Some(format!("{name} cannot start: {}.", evidence.join("; ")));
    }

    let state = member.exit.map_or_else(|| format!("etcd is not running on {name}"), |exit| exit.message(name));
    // The record still lists the members that a recovery leaves out, and their data is stale.
    let is_recovery = Kind::parse(&restore.kind) == Some(Kind::RescueCluster);
    let start = if is_recovery { "Unless the recovery leaves this member out, start" } else { "Start" };
    Some(format!("{state}. {start} etcd on its host before you continue or retry the operation."))
}
