//! Findings about what a cluster lacks, compared with its record in `clusters::expected`.

use super::{ClusterObservation, Finding, FindingCode as Code, Severity, fixes};
use crate::clusters::expected::{
    BackupsBeforeLoss, ComparisonFailure, DataLoss, DataLossKind, EssentialResource, ExpectedTolerance, VolumeChange,
};
use crate::monitoring::diagnosis::Data;
use quorate_domain::Timestamp;
use quorate_domain::clusters::MemberRole;
use quorate_domain::operations::membership::MemberParams;
use quorate_domain::operations::{OperationKind, OperationParams};
use quorate_domain::plural::{format_count, join_with_and, pluralize, pluralize_grouped};

const FAILING_MILLIS: u64 = 5 * 60_000;

pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    let losses = observed.losses;
    let failure = losses.failure.as_ref().filter(|failure| failure.until.since(failure.since) >= FAILING_MILLIS);

    let mut findings = Vec::from_iter(losses.data_losses.iter().map(|(loss, kept)| data_finding(loss, kept, observed)));
    findings.extend(failure.map(failure_finding));
    findings.extend(losses.tolerance.as_ref().map(|tolerance| tolerance_finding(tolerance, observed)));
    findings.extend(losses.volumes.iter().map(|(member, change)| volume_finding(member, change)));
    findings
}

pub(super) fn minute(at: Timestamp) -> String {
    format!("{} UTC", &at.to_utc_text()[..16])
}

fn data_finding(loss: &DataLoss, backups: &BackupsBeforeLoss, observed: &ClusterObservation<'_>) -> Finding {
    let finding = match loss.kind {
        DataLossKind::Deleted => deletion_finding(loss),
        DataLossKind::Replaced => Finding::new(Code::DataLost, Severity::Critical, replacement_evidence(loss)),
    };

    let mut finding = with_backups(finding.with_subject(loss.subject()), loss, backups, observed);
    if has_missing_volume(observed) {
        finding.withhold_fix("Mount the missing data disk first, because it probably has the data.");
    }
    finding
}

fn deletion_finding(loss: &DataLoss) -> Finding {
    let DataLoss { folder, before, after, .. } = loss;
    let severity = if folder.is_empty() { Severity::Critical } else { Severity::Warning };
    let mut finding = Finding::new(Code::KeysDeleted, severity, "");

    if let Some(resource) = loss.resource {
        finding.explain(&format!("Nearly all {} of Kubernetes were deleted.", resource.label()));
    }
    let place = if folder.is_empty() { "the cluster".to_owned() } else { finding.quote(folder) };
    let (had, left, at) = (pluralize_grouped(before.keys, "key"), format_count(after.keys), minute(after.at));
    finding.explain(&format!("Of {had} without a lease in {place}, {left} remained at {at}."));
    finding
}

fn replacement_evidence(loss: &DataLoss) -> String {
    let DataLoss { before, after, .. } = loss;
    let (from, to) = (format_count(before.revision), format_count(after.revision));
    let sign = match after.revision < before.revision {
        true => format!("its revision had gone back from {from} to {to}"),
        false => format!("its history up to revision {from} had been replaced"),
    };

    let (had, left) = (pluralize_grouped(before.keys, "key"), format_count(after.keys));
    let keys =
        if after.keys < before.keys { format!(" Of {had} without a lease, it had {left}.") } else { String::new() };
    format!("The cluster no longer has its data: at {}, {sign}.{keys}", minute(after.at))
}

fn with_backups(
    mut finding: Finding,
    loss: &DataLoss,
    backups: &BackupsBeforeLoss,
    observed: &ClusterObservation<'_>,
) -> Finding {
    let BackupsBeforeLoss { snapshot, threat, recorded_revision, can_undo } = backups;
    let is_deletion = loss.kind == DataLossKind::Deleted;
    let has_lost_contents = loss.resource.is_some_and(EssentialResource::has_contents);
    if has_lost_contents {
        finding.advise("On the Backups tab, restore each one under “Deleted in Kubernetes”, or restore the cluster.");
    }
    if *can_undo {
        finding.advise("The continuous backup can undo the deletion.");
    } else if let Some(revision) = recorded_revision.filter(|_| !is_deletion) {
        finding.advise(&format!("The continuous backup has the writes up to revision {}.", format_count(revision)));
    } else if let Some(snapshot) = snapshot {
        let keys =
            snapshot.content.as_ref().map(|content| format!(" with {}", pluralize_grouped(content.keys.0, "key")));
        let (keys, at) = (keys.unwrap_or_default(), minute(snapshot.at));
        finding.advise(&format!("The last snapshot from before, of {at}{keys}, is kept."));
    } else if is_deletion {
        finding.advise("The console has no backup from before. Restore the keys before etcd compacts its history.");
    } else {
        finding.advise("The console has no snapshot from before. Upload one, or import the keys.");
    }
    threat.iter().for_each(|threat| finding.advise(threat));

    match snapshot {
        // An undo of the folder would bring back none of the objects that Kubernetes has deleted with its keys.
        _ if has_lost_contents => finding,
        _ if is_deletion => finding.with_fix(fixes::undo(observed.view, loss)),
        // The plan builds the log's snapshot.
        _ if recorded_revision.is_some() => finding.with_fix(fixes::restore(observed.view, None, Some(loss.number))),
        Some(snapshot) => finding.with_fix(fixes::restore(observed.view, Some(snapshot.id.clone()), None)),
        None => finding,
    }
}

fn failure_finding(failure: &ComparisonFailure) -> Finding {
    let ComparisonFailure { since, error, .. } = failure;
    let problem = format!("The console has been unable to read the keys since {}: {error}.", minute(*since));
    Finding::new(Code::LossDetectionFailed, Severity::Warning, problem)
        .with_impact("A loss of keys can go unreported.")
        .with_advice("Check the members' load, and the permissions of the console's etcd user.")
}

fn has_missing_volume(observed: &ClusterObservation<'_>) -> bool {
    let inspected = observed.diagnosis.iter().flat_map(|diagnosis| &diagnosis.members);
    let mut data = inspected.filter_map(|member| member.input.as_ref()?.inspection.data.as_ref());
    let has_lost_all = observed.losses.volumes.len() >= observed.view.members.len();

    has_lost_all || data.any(|data| matches!(data, Data::OtherVolume(change) if change.is_missing))
}

fn tolerance_finding(tolerance: &ExpectedTolerance, observed: &ClusterObservation<'_>) -> Finding {
    let (view, missing) = (observed.view, tolerance.missing_voters(observed.view));
    let (severity, tolerates) = match tolerance.lasting {
        0 => (Severity::Warning, "no failure".to_owned()),
        failures => (Severity::Advice, pluralize(failures as u64, "failure")),
    };
    let evidence = format!(
        "The cluster has {} and tolerates {tolerates}, but it should tolerate {}.",
        pluralize(view.voters().count() as u64, "voter"),
        tolerance.expected
    );
    let mut finding = Finding::new(Code::ToleranceLost, severity, evidence);
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(|voter| voter.name.clone()).collect();
        finding.explain(&format!("Missing: {}.", join_with_and(&names)));
    }

    // etcd adds no member while it has a learner.
    let learners = view.members.iter().filter(|member| member.role == MemberRole::Learner);
    if let Some(learner) = learners.max_by_key(|learner| learner.is_healthy()) {
        finding.explain(&format!("{} is still a learner.", super::rules::member_name(learner)));
        let params = MemberParams { cluster: view.id.clone(), member: Some(learner.id) };
        return match learner.is_healthy() {
            true => finding.with_fix(OperationParams::PromoteMember(params)),
            false => finding.with_advice("Start the learner and promote it, or remove it and add a member."),
        };
    }

    // A host that still waits for its cleanup cannot take a member.
    let is_free = |host: &_| {
        observed.tasks.iter().all(|task| task.host != *host)
            && view.members.iter().all(|member| member.host.as_ref() != Some(host))
    };
    let needed = tolerance.voters_needed(view);
    let hosts: Vec<_> = missing.iter().filter_map(|voter| voter.host.clone()).filter(is_free).take(needed).collect();
    match hosts.len() == needed {
        true => finding.with_fix(fixes::add_members(view, hosts)),
        false => finding.with_fix_needing_input(OperationKind::AddMember),
    }
}

fn volume_finding(member: &str, change: &VolumeChange) -> Finding {
    Finding::new(Code::VolumeLost, Severity::Warning, format!("{member} works, but {}.", change.evidence()))
        .with_subject(member)
        .with_advice("Mount the disk as the manual shows, because the data on it is outdated.")
}
