//! Checks whether a cluster has quorum, with a short timeout for members that the user declared powered off or
//! isolated.

use crate::context::Planner;
use crate::effect::{ClusterTarget, MemberTarget};
use futures::future::join_all;
use quorate_domain::clusters::quorum::quorum;
use quorate_etcd::{Consistency, EtcdError, MemberClient, MemberList, StatusReply};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for a member or host that the user declared powered off or isolated. It is still probed, because the
/// user can be wrong.
pub(crate) const DECLARED_OFF_TIMEOUT: Duration = Duration::from_secs(1);
const CONTACT_TIMEOUT: Duration = Duration::from_secs(7);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct QuorumProbe {
    /// A message that describes the responding majority; `None` if there is no quorum.
    pub majority: Option<String>,
    /// The member list of the most up-to-date member that responds.
    pub members: Option<MemberList>,
    /// The members that each run a cluster of their own, if there are several.
    pub standalone: Vec<String>,
}

struct MemberResponse {
    member: MemberTarget,
    client: MemberClient,
    status: Result<StatusReply, EtcdError>,
}

impl Planner {
    /// Probes all members of `cluster`. `declared_off` names the members that the user declared powered off or isolated.
    pub(crate) async fn probe_quorum(&self, cluster: &ClusterTarget, declared_off: &[String]) -> QuorumProbe {
        let contact = async |member: &MemberTarget| {
            let client = self.client(cluster, member).await.ok()?;
            let status = client.status_without_quorum(REQUEST_TIMEOUT).await;
            let responded = !status.as_ref().is_err_and(EtcdError::is_unresponsive);
            responded.then(|| MemberResponse { member: member.clone(), client, status })
        };
        let contact_timeout = |member: &MemberTarget| {
            if declared_off.contains(&member.name) { DECLARED_OFF_TIMEOUT } else { CONTACT_TIMEOUT }
        };
        let responses =
            join_all(cluster.members.iter().map(|member| timeout(contact_timeout(member), contact(member)))).await;
        let mut responses: Vec<MemberResponse> = responses.into_iter().flatten().flatten().collect();
        let standalone = standalone_members(&responses).await;
        responses.retain(|response| !standalone.contains(&response.member.name));

        let newest = responses.iter().filter_map(|r| Some((r.status.as_ref().ok()?, &r.client)));
        let newest = newest.filter(|(s, _)| !s.is_learner).max_by_key(|(s, _)| s.status.raft_applied);
        let members = match newest {
            Some((_, client)) => client.members(Consistency::Serializable, REQUEST_TIMEOUT).await.ok(),
            None => None,
        };
        // Skip the linearizable request for a leaderless minority, because it could only time out.
        let leaderless = |r: &MemberResponse| r.status.as_ref().is_ok_and(|s| s.status.leader.is_none());
        if responses.len() < quorum(cluster.members.len()) && responses.iter().all(leaderless) {
            return QuorumProbe { majority: None, members, standalone };
        }
        let responding =
            ClusterTarget { members: responses.into_iter().map(|r| r.member).collect(), ..cluster.clone() };
        let majority = match self.try_observe(&responding).await {
            Ok(observation) => {
                let healthy = observation.roster.members.iter().filter(|member| member.healthy).count();
                Some(format!(
                    "{} has quorum: {healthy} of {} members are healthy",
                    cluster.name,
                    observation.roster.members.len()
                ))
            }
            Err(error) => {
                error.has_quorum.then(|| format!("a majority of the members is still responding: {}", error.message))
            }
        };
        QuorumProbe { majority, members, standalone }
    }
}

/// Finds members that were restored separately. Each has quorum alone, which is not the quorum of their common cluster.
/// A single such member may be the result of a manual recovery, so it counts as the cluster.
async fn standalone_members(responses: &[MemberResponse]) -> Vec<String> {
    let mut names = Vec::new();
    for MemberResponse { member, client, status } in responses {
        if status.as_ref().is_ok_and(|reply| reply.status.leader == Some(reply.member_id))
            && client
                .members(Consistency::Serializable, REQUEST_TIMEOUT)
                .await
                .is_ok_and(|list| list.members.len() == 1)
        {
            names.push(member.name.clone());
        }
    }
    if names.len() > 1 { names } else { Vec::new() }
}
