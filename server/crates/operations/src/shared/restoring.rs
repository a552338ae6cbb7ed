//! Planning shared by restores and quorum recovery: snapshot and version checks, disk space and the revision bump.
//! Anything that prevents a restore becomes a failed check.

mod alarms;
mod auth;
pub(crate) mod etcdutl;
pub(crate) mod inspect;
pub(crate) mod logins;
mod member_checks;
pub(crate) mod settings;
pub(crate) mod source;
mod steps;
mod v2;
mod watchers;

pub(crate) use crate::plan::config::settings::smallest_quota;
pub(crate) use crate::shared::membership::disk::WAL_BYTES;
pub(crate) use alarms::InheritedAlarms;
pub(crate) use auth::{RestoredAuth, load_access};
pub(crate) use member_checks::{member_list_check, unregistered_host_check, unusable_config_check};
pub(crate) use steps::{MemberRestore, RestorePlanBuilder, content_guard, ports};
pub(crate) use v2::{V2Carry, v2_loss_check};

use crate::error::PlanError;
use crate::plan::Warning;
use crate::plan::effect::{AuthChange, SnapshotRef};
use crate::planner::Planner;
use quorate_domain::backups::snapshots::{Snapshot, V2_DATA_WARNING, calculate_bump};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::format_thousands;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::restore::RevisionBump;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, SecretId, SnapshotId};
use quorate_remote::STAGING_DIR;
use quorate_rules::backups::restore_history::RestoreHistory;

/// The revision bump when the writes since the snapshot cannot be estimated.
const FALLBACK_BUMP: JsonU64 = JsonU64(1_000_000_000);

pub(crate) async fn load_snapshot(planner: &Planner, id: &SnapshotId) -> Result<Snapshot, PlanError> {
    let snapshot = planner.snapshots.snapshot(id).await?;
    snapshot.ok_or_else(|| PlanError::field("snapshot", format!("Snapshot {id} not found")))
}

/// Validates the revision bump, and calculates it if it is automatic. `live_revision` is the cluster's current
/// revision, if known.
pub(crate) async fn resolve_revision_bump(
    planner: &Planner,
    bump: &mut RevisionBump,
    snapshot_revision: Option<JsonU64>,
    cluster: Option<&ClusterId>,
    live_revision: Option<JsonU64>,
) -> Result<(), PlanError> {
    if let Some(reason) = bump.validation_error() {
        return Err(PlanError::field("bump", reason));
    }
    if *bump != RevisionBump::Calculated {
        return Ok(());
    }
    let number = match (cluster, snapshot_revision) {
        (Some(cluster), Some(revision)) => {
            let revision_samples = planner.clusters.revision_samples(cluster).await?;
            calculate_bump(&revision_samples, live_revision, revision, planner.environment.now())
        }
        _ => FALLBACK_BUMP,
    };
    *bump = RevisionBump::Revisions { number };
    Ok(())
}

/// The snapshot checks that do not depend on the hosts.
pub(crate) fn snapshot_checks(snapshot: &Snapshot) -> Vec<Check> {
    let name = &snapshot.name;
    let usable = match snapshot.unusable_reason() {
        None => Check::new(CheckKind::Snapshot, name, Verdict::Pass, format!("intact, {} bytes", snapshot.bytes), ""),
        Some(reason) => {
            Check::new(CheckKind::Snapshot, name, Verdict::Fail, reason, "Fix this problem, or choose another snapshot")
        }
    };
    let checksum = match snapshot.etcd_checksum_valid {
        Some(true) => Check::new(CheckKind::EtcdDigest, name, Verdict::Pass, "etcd checksum is valid", ""),
        Some(false) => {
            Check::new(CheckKind::EtcdDigest, name, Verdict::Fail, "etcd checksum mismatch", "Choose another snapshot")
        }
        None => Check::new(
            CheckKind::EtcdDigest,
            name,
            Verdict::Warn,
            "no etcd checksum, which is normal for a copied database file",
            "Only the console's checksum confirms that the file is unchanged since it was stored",
        ),
    };
    let content = match &snapshot.content {
        Some(content) => {
            let keys = pluralize(content.keys.0, "live key");
            Check::new(CheckKind::Content, name, Verdict::Pass, format!("verified: {keys}"), "")
        }
        None => Check::new(
            CheckKind::Content,
            name,
            Verdict::Warn,
            "content not verified",
            "After the restore, the console checks only that the members agree on a leader. Verify the \
             snapshot first to have every key compared",
        ),
    };
    let advice = "Restart the clients that own leased keys after the restore, so that they write the keys again";
    let leases =
        snapshot.guessed_ttl_warning().map(|text| Check::new(CheckKind::LeaseTtls, name, Verdict::Warn, text, advice));
    let advice = "Make sure that the control plane has the key that it used when the snapshot was taken";
    let keys = snapshot
        .required_keys
        .iter()
        .map(|key| Check::new(CheckKind::RequiredKey, name, Verdict::Warn, key.warning(), advice));
    let discarded = snapshot.discarded.then(|| {
        let advice = "Continue only if you want that data back";
        Check::new(
            CheckKind::Discarded,
            name,
            Verdict::Warn,
            "an earlier restore discarded this snapshot's data",
            advice,
        )
    });
    [usable, checksum, content].into_iter().chain(discarded).chain(leases).chain(keys).collect()
}

pub(crate) fn v2_check(subject: &str, finding: &str) -> Check {
    Check::new(CheckKind::V2Data, subject, Verdict::Warn, finding, V2_DATA_WARNING)
}

/// Returns a message if the snapshot is from a newer minor version than `etcd`. `None` if it is compatible or its
/// version is unknown.
pub(crate) fn snapshot_too_new_message(snapshot: &Snapshot, etcd: Version) -> Option<String> {
    snapshot.is_too_new_for(etcd).then(|| version_message(snapshot, etcd))
}

fn version_message(snapshot: &Snapshot, etcd: Version) -> String {
    format!("snapshot is from etcd {}; target version is {etcd}", snapshot.version_label().unwrap_or_default())
}

pub(crate) fn version_check(subject: &str, snapshot: &Snapshot, etcd: Version, bump: RevisionBump) -> Check {
    let newer = snapshot.version.filter(|snapshot_version| *snapshot_version > etcd);
    let (verdict, message, advice) = match (snapshot.version, newer) {
        _ if snapshot_too_new_message(snapshot, etcd).is_some() => {
            (Verdict::Fail, version_message(snapshot, etcd), "Install the snapshot's etcd version or a later one")
        }
        _ if etcd < Version::FIRST_WITH_REVISION_BUMP && bump != RevisionBump::Disabled => (
            Verdict::Fail,
            format!(
                "etcd {etcd} does not support a revision bump; {} or later is required",
                Version::FIRST_WITH_REVISION_BUMP
            ),
            "Restore without a revision bump, and restart all clients that watch keys",
        ),
        (_, Some(_)) => (
            Verdict::Warn,
            version_message(snapshot, etcd),
            "Patch releases of the same minor version can read each other's data, but the target version lacks \
             later fixes",
        ),
        (None, None) => (
            Verdict::Warn,
            format!("the snapshot's etcd version is unknown; target version is {etcd}"),
            "etcd cannot start from a snapshot of a newer minor version",
        ),
        (Some(_), None) => (Verdict::Pass, version_message(snapshot, etcd), ""),
    };
    Check::new(CheckKind::Version, subject, verdict, message, advice)
}

/// Checks that the data directory has space for the uploaded snapshot and the restored database, next to the existing
/// data.
pub(crate) fn disk_check(subject: &str, snapshot: &Snapshot, free: Option<u64>) -> Check {
    let needed = (snapshot.bytes.0.saturating_mul(5) / 2).saturating_add(WAL_BYTES);
    data_dir_space_check(subject, needed, free)
}

pub(crate) fn data_dir_space_check(subject: &str, needed: u64, free: Option<u64>) -> Check {
    let (verdict, message) = evaluate_space(needed, free, "the data directory");
    Check::new(
        CheckKind::Disk,
        subject,
        verdict,
        message,
        "Free some disk space: the existing data is kept next to the restored data",
    )
}

pub(crate) fn staging_space_check(subject: &str, bytes: u64, free: Option<u64>) -> Check {
    let (verdict, message) = evaluate_space(bytes, free, STAGING_DIR);
    Check::new(
        CheckKind::StagingDisk,
        subject,
        verdict,
        message,
        "Free disk space: files are uploaded to this directory first",
    )
}

/// Compares the needed and the free space. Unknown free space is only a warning, so that it cannot block a restore in
/// an outage.
fn evaluate_space(needed: u64, free: Option<u64>, location: &str) -> (Verdict, String) {
    let needed_mib = needed.div_ceil(1 << 20);
    let Some(free) = free else {
        return (Verdict::Warn, format!("cannot measure the free space in {location}; {needed_mib} MiB needed"));
    };
    let verdict = if free >= needed { Verdict::Pass } else { Verdict::Fail };
    (verdict, format!("{} MiB free in {location}, {needed_mib} MiB needed", free >> 20))
}

/// Patroni gets a warning of its own where it is detected.
pub(crate) fn clients_warning(record: &ClusterRecord) -> Warning {
    let stop = match record.members.iter().any(|member| member.layout.is_static_pod()) {
        true => "The Kubernetes control plane on these hosts stops too. ",
        false => "",
    };
    Warning::Cost(format!(
        "{stop}Leases and locks go back with the data. The console checks the applications afterwards."
    ))
}

pub(crate) fn bump_note(bump: RevisionBump) -> Option<String> {
    bump.number().map(|number| {
        format!(
            "The revision is bumped by {} above that of the restored data, so that watchers resynchronize.",
            format_thousands(number.0)
        )
    })
}

pub(crate) fn bump_warning(bump: RevisionBump) -> Option<Warning> {
    bump.number().is_none().then(|| {
        Warning::Risk(
            "No revision bump: the cluster continues from the revision of the restored data. Restart all clients that \
             watch keys, or they will silently miss changes."
                .to_owned(),
        )
    })
}

pub(crate) fn data_loss_warning(
    snapshot: &Snapshot,
    live_revision: Option<JsonU64>,
    history: &RestoreHistory,
) -> String {
    let loss_period = snapshot.describe_data_loss_period();
    match (snapshot.revision, live_revision) {
        (Some(snapshot_revision), Some(live_revision)) if live_revision > snapshot_revision => format!(
            "Everything written {loss_period} is lost: {}. The snapshot is at revision {snapshot_revision}; the cluster is at {live_revision}.",
            pluralize(history.writes_between(snapshot_revision.0, live_revision.0), "revision")
        ),
        _ => format!("Everything written {loss_period} is lost."),
    }
}

/// The first revision of the restored cluster, if the snapshot's revision is known. Earlier revisions are marked as
/// compacted, but this one stays readable until the next compaction.
pub(crate) fn initial_revision(snapshot: &Snapshot, bump: RevisionBump) -> Option<JsonU64> {
    Some(JsonU64(snapshot.revision?.0.saturating_add(bump.number().map_or(0, |number| number.0))))
}

/// The plan's reference to a snapshot, and whether it has an etcd checksum that etcdutl can verify.
pub(crate) fn snapshot_ref(
    snapshot: &Snapshot,
    login: Option<&SecretId>,
    auth: Option<&AuthChange>,
) -> (SnapshotRef, bool) {
    (
        SnapshotRef { login: login.cloned(), auth: auth.cloned().map(Box::new), ..snapshot.into() },
        snapshot.etcd_checksum_valid == Some(true),
    )
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use quorate_domain::backups::snapshots::{ContentSummary, SnapshotState};
    use quorate_domain::{Timestamp, VaultId};

    /// A verified snapshot from etcd 3.5.16 at revision 1000.
    pub(crate) fn sample() -> Snapshot {
        Snapshot {
            id: SnapshotId::from_random([5; 10]),
            vault: VaultId::from_random([6; 10]),
            cluster: Some(ClusterId::from_random([9; 10])),
            name: "20261123-181702-demo-etcd-backup.db".into(),
            at: Timestamp(1_795_000_000_000),
            actor: "ada".into(),
            member: "lab1".into(),
            etcd_cluster: "7".into(),
            version: Some(Version::new(3, 5, 16)),
            revision: Some(JsonU64(1000)),
            bytes: JsonU64(1 << 30),
            expected: JsonU64(1 << 30),
            sha256: "ab".into(),
            content: Some(ContentSummary { keys: JsonU64(7), digest: "cd".into() }),
            ..quorate_domain::fixtures::snapshot()
        }
    }

    #[test]
    fn restore_rejects_a_snapshot_from_a_newer_minor_version_and_a_revision_bump_on_old_etcd() {
        let verdict = |etcd, bump| version_check("lab1", &sample(), etcd, bump).verdict;
        let bump = RevisionBump::Revisions { number: JsonU64(5) };
        assert_eq!(verdict(Version::new(3, 5, 16), bump), Verdict::Pass);
        assert_eq!(verdict(Version::new(3, 6, 0), bump), Verdict::Pass);
        assert_eq!(verdict(Version::new(3, 5, 12), bump), Verdict::Warn);
        assert_eq!(verdict(Version::new(3, 4, 30), RevisionBump::Disabled), Verdict::Fail);
        let old = Snapshot { version: Some(Version::new(3, 5, 1)), ..sample() };
        assert_eq!(version_check("lab1", &old, Version::new(3, 5, 9), bump).verdict, Verdict::Fail);
        assert_eq!(version_check("lab1", &old, Version::new(3, 5, 9), RevisionBump::Disabled).verdict, Verdict::Pass);
        // An uploaded file records only its minor version.
        let uploaded = |minor| Snapshot { version: Some(Version::new(3, minor, 0)), ..sample() };
        let check = version_check("lab1", &uploaded(6), Version::new(3, 5, 30), bump);
        let actual = (check.verdict, check.message.as_str());
        assert_eq!(actual, (Verdict::Fail, "snapshot is from etcd 3.6; target version is 3.5.30"));
        assert_eq!(version_check("lab1", &uploaded(5), Version::new(3, 5, 16), bump).verdict, Verdict::Pass);
    }

    #[test]
    fn snapshot_checks_fail_for_an_unusable_snapshot_and_warn_for_an_unverified_snapshot() {
        let verdicts = |snapshot: &Snapshot| snapshot_checks(snapshot).iter().map(|c| c.verdict).collect::<Vec<_>>();
        assert_eq!(verdicts(&sample()), [Verdict::Pass; 3]);
        let truncated = Snapshot { state: SnapshotState::Failed, problem: "cut off".into(), ..sample() };
        assert_eq!(verdicts(&truncated)[0], Verdict::Fail);
        let locked = Snapshot { encrypted: true, locked: true, ..sample() };
        let refused = Snapshot { rejected_by_etcd: true, problem: "etcd does not start with it".into(), ..sample() };
        for (snapshot, reason) in [(locked, "no identity to decrypt it"), (refused, "etcd does not start with it")] {
            let check = snapshot_checks(&snapshot).remove(0);
            assert!(check.verdict == Verdict::Fail && check.message.contains(reason), "{check:?}");
        }
        let copied = Snapshot { etcd_checksum_valid: None, content: None, ..sample() };
        assert_eq!(verdicts(&copied), [Verdict::Pass, Verdict::Warn, Verdict::Warn]);
    }

    #[test]
    fn clients_are_not_told_to_stop_or_restart() {
        let warning = clients_warning(&quorate_domain::fixtures::cluster_record());
        let expected = "Leases and locks go back with the data. The console checks the applications afterwards.";
        assert!(matches!(&warning, Warning::Cost(text) if text == expected), "{warning:?}");
    }

    #[test]
    fn disk_check_warns_if_free_space_is_unknown_and_fails_if_it_is_zero() {
        let check = disk_check("lab1", &sample(), None);
        assert!(check.verdict == Verdict::Warn && check.message.starts_with("cannot measure"), "{check:?}");
        assert_eq!(disk_check("lab1", &sample(), Some(0)).verdict, Verdict::Fail);
    }

    #[test]
    fn data_loss_counts_revisions_if_the_live_revision_is_known() {
        let warning = |live: Option<u64>| data_loss_warning(&sample(), live.map(JsonU64), &RestoreHistory::default());
        assert!(warning(Some(1500)).contains("500 revisions"));
        assert!(warning(Some(1001)).contains("is lost: 1 revision. The snapshot is at"));
        assert!(!warning(None).contains("revisions"));
    }
}
