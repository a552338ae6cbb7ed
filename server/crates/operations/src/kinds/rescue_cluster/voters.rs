//! Compares etcd's own member list with the console's inventory, for a cluster without quorum.

use crate::{context::Planner, kinds::restore_in_place::look::Site, survivor};
use quorate_domain::{
    cluster::ClusterRecord,
    snapshots::{MembershipDifference, Survivor},
};
use quorate_etcd::MemberList;

/// A member of etcd's list.
struct Listed {
    peer_urls: Vec<String>,
    votes: bool,
}

/// Uses `live` if a member responded, and otherwise the database of the best of the ranked `survivors`.
pub(super) async fn difference(
    planner: &Planner,
    record: &ClusterRecord,
    live: Option<MemberList>,
    survivors: &[Survivor],
    sites: &[Site],
) -> MembershipDifference {
    let listed = match live {
        Some(list) => {
            list.members.into_iter().map(|m| Listed { peer_urls: m.peer_urls, votes: !m.is_learner }).collect()
        }
        None => stored(planner, record, survivors, sites).await.unwrap_or_default(),
    };
    let is_voter = |url: &String| listed.iter().any(|m| m.votes && m.peer_urls.contains(url));
    // No list could be read, or it belongs to another cluster.
    if !record.members.iter().any(|member| is_voter(&member.peer_url)) {
        return MembershipDifference::default();
    }
    let others = listed.iter().filter(|m| m.votes && !is_recorded(record, &m.peer_urls));
    MembershipDifference {
        non_voters: record.members.iter().filter(|m| !is_voter(&m.peer_url)).map(|m| m.name.clone()).collect(),
        other_voters: others.map(|m| m.peer_urls.join(",")).collect(),
    }
}

async fn stored(
    planner: &Planner,
    record: &ClusterRecord,
    survivors: &[Survivor],
    sites: &[Site],
) -> Option<Vec<Listed>> {
    let best = survivors.iter().find(|s| s.remains.as_ref().is_some_and(|remains| remains.db_problem.is_empty()))?;
    let site = sites.iter().find(|site| site.member.name == best.member)?;
    let host = planner.connect(&site.host.id, &site.host.name).await.ok()?;
    let members = survivor::members(&host, &site.member.data_dir).await.ok()?;
    // The database can still mark a promoted member as a learner, and the console promotes all that it adds.
    let listed = members
        .into_iter()
        .map(|m| Listed { votes: !m.learner || is_recorded(record, &m.peer_urls), peer_urls: m.peer_urls });
    Some(listed.collect())
}

fn is_recorded(record: &ClusterRecord, peer_urls: &[String]) -> bool {
    record.members.iter().any(|member| peer_urls.contains(&member.peer_url))
}
