//! Rules for data that exists in several versions: on diverged, cloned or fenced members.

use super::evidence::Evidence;
use super::{ClusterObservation, Finding, FindingCode as Code, Severity, fixes};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::clusters::consistency::ConsistencyReport;
use quorate_domain::monitoring::findings::ClonedMember;
use quorate_domain::operations::OperationKind;
use quorate_domain::plural::pluralize;

/// The result of a hash comparison, or the reason why it decided nothing.
pub type Comparison = Result<ConsistencyReport, String>;

pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    let snapshots =
        observed.fenced_snapshots.iter().filter(|snapshot| snapshot.cluster.as_ref() == Some(&observed.view.id));
    let clone = observed.inspection.and_then(|inspection| inspection.cloned_member.as_ref());
    snapshots
        .filter_map(split_brain_finding)
        .chain(divergence_finding(observed))
        .chain(clone.map(clone_finding))
        .collect()
}

fn divergence_finding(observed: &ClusterObservation<'_>) -> Option<Finding> {
    let report = match observed.comparison? {
        Ok(report) => report.has_difference().then_some(report)?,
        Err(reason) => {
            let evidence = format!("The members' data could not be compared. {reason}.");
            return Some(Finding::new(Code::ConsistencyUnverified, Severity::Advice, evidence));
        }
    };

    let current = report.as_of(observed.view);
    let summary = if current.has_difference() { current.summary() } else { report.summary() };
    let mut finding = Finding::new(Code::DataDivergence, Severity::Critical, format!("{summary}."))
        .with_impact("The result of a read depends on the member.");
    if !observed.view.tolerance.has_quorum() {
        finding.advise("A repair is possible once the console can reach a quorum.");
        return Some(finding);
    }
    if !observed.may_copy_wrong_data() {
        finding.advise("The running members agree. Replace the member that differs, or start it and then repair it.");
        return Some(finding);
    }

    // The plan requires every member that it keeps to confirm the majority's hash.
    let rebuilt: Vec<String> = current.diverged_members().map(|member| member.name.clone()).collect();
    if report.trusts_majority() && current.trusts_majority() && current.majority_agrees_without(&rebuilt) {
        return Some(finding.with_fix(fixes::repair_corruption(observed.view)));
    }
    finding.advise("No majority is known to have all writes. Choose the member whose data is kept (source).");
    Some(finding.with_fix_needing_input(OperationKind::RepairCorruption))
}

fn split_brain_finding(snapshot: &Snapshot) -> Option<Finding> {
    let SnapshotOrigin::Fenced { recovery, revisions } = &snapshot.origin else { return None };
    let evidence = format!(
        "The members that a quorum recovery excluded had {} that the recovered cluster lacks. The snapshot {} has the \
         data of {}.",
        pluralize(revisions.0, "revision"),
        snapshot.name,
        snapshot.member
    );
    Some(
        Finding::new(Code::SplitBrain, Severity::Critical, evidence)
            .with_subject(recovery.as_str())
            .with_advice("Copy the keys that you need from it, then unprotect the snapshot to end this finding."),
    )
}

fn clone_finding(ClonedMember { member, addresses }: &ClonedMember) -> Finding {
    let addresses = addresses.join(" or ");
    let evidence = format!(
        "{addresses} is not a member, but makes peer connections and takes the Raft streams of {member}. It is probably \
         a clone of that host."
    );
    Finding::new(Code::ClonedMember, Severity::Critical, evidence)
        .with_subject(member)
        .with_impact("The cluster can lose writes.")
        .with_advice(&format!("Stop and disable etcd on {addresses}."))
}
