//! Ranks the survivors of a lost quorum, and decides whether a majority can restart without a quorum recovery.

use quorate_domain::backups::snapshots::{MembershipDifference, SurvivingData, Survivor, SurvivorState};
use quorate_domain::clusters::quorum::quorum;
use quorate_domain::ids::HostId;

mod recovery_options;
mod returned;

pub use recovery_options::{backups_ahead, recovery_options};
pub use returned::{ReturnedMember, SourceLog};

/// Sorts members with the most up-to-date first: by usable data, then last WAL entry, then applied index.
pub fn rank_survivors(members: &mut [Survivor]) {
    let freshness = |member: &Survivor| {
        let data = member.data.as_ref();
        let has_usable_data = data.is_some_and(SurvivingData::is_usable);
        (has_usable_data, data.and_then(|r| r.last), data.and_then(|r| r.consistent_index))
    };
    members.sort_by(|a, b| freshness(b).cmp(&freshness(a)).then_with(|| a.member.cmp(&b.member)));
}

/// Returns advice for restoring a majority without a quorum recovery, or `None` if the reachable members cannot form
/// one. Hosts that are `excluded` because of a missing disk do not count.
pub fn restart_advice(members: &[Survivor], membership: &MembershipDifference, excluded: &[HostId]) -> Option<String> {
    let inventory_voters = members.iter().filter(|member| !membership.non_voters.contains(&member.member));
    let voters = inventory_voters.clone().count() + membership.other_voters.len();
    let available: Vec<&Survivor> =
        inventory_voters.filter(|member| member.can_rejoin() && !member.is_excluded(excluded)).collect();
    if available.len() < quorum(voters) {
        return None;
    }
    let count_text = format!("{} of {voters} members", available.len());
    if let Some(advice) = mount_advice(&available, &count_text) {
        return Some(advice);
    }
    let stopped = available.iter().filter(|member| member.state == SurvivorState::Stopped);
    let names: Vec<&str> = stopped.map(|member| member.host_name.as_str()).collect();
    let read_errors: Vec<String> =
        available.iter().filter(|m| m.read_error().is_some()).filter_map(|m| m.unknown_data_reason()).collect();
    if !read_errors.is_empty() {
        let action = match names.as_slice() {
            [] => "Check the peer ports and logs of the running members".to_owned(),
            names => format!("Start etcd on {}", names.join(" and ")),
        };
        return Some(format!(
            "{action}: {count_text} may still have their data, which is a majority. {}; if etcd cannot read it either, \
             etcd exits and quorum recovery becomes available",
            read_errors.join(". ")
        ));
    }
    Some(match names.as_slice() {
        [] => format!(
            "{count_text} are running with their data and will elect a leader once they can reach each other. Check \
             their peer ports and logs"
        ),
        names => format!(
            "Start etcd on {}: {count_text} have their data, which is a majority. No data will be lost",
            names.join(" and ")
        ),
    })
}

/// Returns advice if any data disk is not mounted. The disk must be mounted first: an etcd that starts on the empty
/// directory has lost its committed entries but still votes.
fn mount_advice(available: &[&Survivor], count_text: &str) -> Option<String> {
    let is_unmounted = |member: &&&Survivor| !member.unmounted.is_empty();
    let mounts: Vec<String> =
        available.iter().filter(is_unmounted).map(|m| format!("{} on {}", m.unmounted, m.host_name)).collect();
    if mounts.is_empty() {
        return None;
    }
    let to_restart = available.iter().filter(|member| is_unmounted(member) || member.state == SurvivorState::Stopped);
    let to_restart: Vec<&str> = to_restart.map(|member| member.host_name.as_str()).collect();
    Some(format!(
        "Mount {} first, then restart etcd on {}: with those disks, {count_text} may still have their data, which is a \
         majority. If a disk is permanently lost, exclude its host to make quorum recovery available",
        mounts.join(" and "),
        to_restart.join(" and ")
    ))
}

#[cfg(test)]
mod tests;
