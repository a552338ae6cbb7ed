//! Compares etcd's own member list with the console's inventory, for a cluster without quorum.

use crate::inspection::survivor;
use crate::planner::Planner;
use crate::shared::restoring::inspect::MemberHost;
use quorate_domain::backups::snapshots::{MembershipDifference, Survivor};
use quorate_domain::clusters::ClusterRecord;
use quorate_etcd::{ListedMember, MemberList};

/// Compares etcd's member list with the inventory. Uses `live_list` if a member responded, and otherwise the list in
/// the database of the highest-ranked survivor.
pub(super) async fn difference(
    planner: &Planner,
    record: &ClusterRecord,
    live_list: Option<MemberList>,
    survivors: &[Survivor],
    member_hosts: &[MemberHost],
) -> MembershipDifference {
    let listed = match live_list {
        Some(list) => list.members,
        None => stored_members(planner, record, survivors, member_hosts).await.unwrap_or_default(),
    };
    let is_voter = |url: &String| listed.iter().any(|m| !m.is_learner && m.peer_urls.contains(url));
    // No list could be read, or it belongs to another cluster.
    if !record.members.iter().any(|member| is_voter(&member.peer_url)) {
        return MembershipDifference { is_unverified: true, ..Default::default() };
    }
    let unrecorded_voters = listed.iter().filter(|m| !m.is_learner && !is_in_inventory(record, &m.peer_urls));
    MembershipDifference {
        non_voters: record.members.iter().filter(|m| !is_voter(&m.peer_url)).map(|m| m.name.clone()).collect(),
        other_voters: unrecorded_voters.map(|m| m.peer_urls.join(",")).collect(),
        is_unverified: false,
    }
}

async fn stored_members(
    planner: &Planner,
    record: &ClusterRecord,
    survivors: &[Survivor],
    member_hosts: &[MemberHost],
) -> Option<Vec<ListedMember>> {
    let best = survivors.iter().find(|s| s.data.as_ref().is_some_and(|data| data.db_problem.is_empty()))?;
    let member_host = member_hosts.iter().find(|member_host| member_host.member.name == best.member)?;
    let host = planner.connect(&member_host.host.id, &member_host.host.name).await.ok()?;
    let mut members = survivor::stored_members(&host, &member_host.member.data_dir).await.ok()?;
    // The database can still mark a promoted member as a learner. The console promotes every member that it adds, so a
    // member in the inventory counts as a voter.
    members.iter_mut().for_each(|member| member.is_learner &= !is_in_inventory(record, &member.peer_urls));
    Some(members)
}

fn is_in_inventory(record: &ClusterRecord, peer_urls: &[String]) -> bool {
    record.members.iter().any(|member| peer_urls.contains(&member.peer_url))
}
