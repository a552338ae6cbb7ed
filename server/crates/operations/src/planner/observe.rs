//! Observes the current membership and health of a cluster, for planners and for every membership step.
//!
//! A member list is accepted only if a majority confirmed it and all returned lists agree. Health is never cached.
//! `domain::quorum` decides which changes are safe.

mod member_call;

use crate::error::{CallError, OperationError};
use crate::inspection::{Inspection, Part};
use crate::plan::effect::{ClusterTarget, MemberRef, MemberTarget};
use crate::planner::Planner;
use crate::planner::{open_clients, route};
use futures::future::{join_all, select_ok};
use quorate_domain::clusters::quorum::{MemberState, Roster};
use quorate_domain::clusters::{ClusterMemberRecord, ConnectionMode, Layout, MemberRole, client_url};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_domain::problem::with_subject;
use quorate_domain::{HostId, MemberId};
use quorate_etcd::{
    Access, Consistency, EtcdError, ListedMember, MemberClient, MemberEndpoint, MemberList, StatusReply,
};
use quorate_store::StoreError;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for connecting to one member, so that an unreachable host does not delay the other members' results.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The listen address of a member that is closed to clients.
pub(crate) const LOOPBACK: &str = "127.0.0.1";

#[derive(Clone, Debug)]
pub struct Observation {
    pub list: MemberList,
    pub statuses: BTreeMap<MemberId, StatusReply>,
    pub roster: Roster,
    pub errors: BTreeMap<MemberId, String>,
    /// The address at which each responding member was reached.
    pub targets: BTreeMap<MemberId, MemberTarget>,
}

impl Observation {
    pub fn find(&self, member: &MemberRef) -> Option<&ListedMember> {
        self.list.members.iter().find(|listed| match member.id {
            Some(id) => listed.id == id,
            None => listed.peer_urls.contains(&member.peer_url),
        })
    }

    pub fn leader_status(&self) -> Option<&StatusReply> {
        self.statuses.get(&self.roster.leader?)
    }

    /// Whether a learner stays a learner when its peer URL is updated. Every member applies the update itself, so all
    /// versions must be known and safe.
    pub fn can_update_learner_peer_url(&self) -> bool {
        let safe =
            |s: &StatusReply| s.status.version.parse::<Version>().is_ok_and(Version::can_update_learner_peer_url);
        self.list.members.iter().all(|m| self.statuses.get(&m.id).is_some_and(safe))
    }

    /// Returns how many Raft entries the member has yet to apply, and the leader's Raft index. `None` if either did not
    /// respond.
    pub fn lag(&self, id: MemberId) -> Option<(u64, u64)> {
        let leader = self.leader_status()?.status.raft_index.0;
        let applied = self.statuses.get(&id)?.status.raft_applied.0;
        Some((leader.saturating_sub(applied), leader))
    }
}

struct MemberResponse {
    status: Result<StatusReply, CallError>,
    list: Result<MemberList, CallError>,
    wrong_password: bool,
}

#[quorate_macros::boxed_futures]
impl Planner {
    pub async fn client(&self, cluster: &ClusterTarget, member: &MemberTarget) -> Result<MemberClient, CallError> {
        if let Some(client) = open_clients::get(cluster, member) {
            return Ok(client);
        }

        let url = member.client_url.clone();
        let (connection_mode, dial_url) = match member.loopback {
            true => (ConnectionMode::Ssh, format!("http://{LOOPBACK}:{}", split_url(&url)?.1)),
            false => (cluster.reach, url.clone()),
        };
        let host = member.host.clone();
        let host = host.map(|id| async move { self.connect(&id, &member.name).await.map_err(CallError::from) });
        // Boxed, because the SSH login would otherwise be part of the future of every caller.
        let via = Box::pin(route::transport(connection_mode, &dial_url, member.container.as_deref(), host)).await?;
        let access = match &cluster.access {
            Some(id) => self.secrets.credentials(id).await?,
            None => Access::default(),
        };
        let endpoint = MemberEndpoint { url, via, access };
        let client = MemberClient::connect(&endpoint)?;

        // For a nearby host, this would only delay the result when the host has just died.
        let allowance = self.pool.distance_allowance(member.host.as_ref());
        if member.container.is_some() || !allowance.is_zero() {
            client.open_tunnel().await;
        }

        open_clients::keep(cluster, member, &client);
        Ok(client)
    }

    /// A member's host, or `None` if it is not registered.
    pub async fn host_of(&self, member: &ClusterMemberRecord) -> Result<Option<HostSummary>, StoreError> {
        match &member.host {
            Some(host) => self.hosts.host(host).await,
            None => Ok(None),
        }
    }

    /// Connects to a host, and reports a changed host key to the inventory.
    pub async fn connect(
        &self,
        id: &HostId,
        name: &str,
    ) -> Result<std::sync::Arc<quorate_remote::Host>, OperationError> {
        let target = self.hosts.target(id).await;
        let target = target.map_err(|source| OperationError::Inventory { host: name.to_owned(), source })?;
        self.pool.host(&target).await.map_err(|source| {
            if source.is_host_key_changed() {
                self.hosts.report_host_key_change(id);
            }
            OperationError::Host { host: name.to_owned(), source }
        })
    }

    /// Connects to a member's host, and reads these parts of the member.
    pub(crate) async fn inspect(&self, host: Option<HostSummary>, layout: &Layout, parts: &[Part]) -> Inspection {
        let connection = match &host {
            Some(host) => self.connect(&host.id, &host.name).await.map_err(CallError::from),
            None => Err("host not registered".into()),
        };
        Inspection::read(host, connection, layout, parts).await
    }

    /// Queries every member for its status and a linearizable member list. Fails if no member can confirm a list, or if
    /// the lists differ.
    pub async fn observe(&self, cluster: &ClusterTarget) -> Result<Observation, CallError> {
        Ok(self.try_observe(cluster).await.map_err(|unconfirmed| unconfirmed.message)?)
    }

    pub(crate) async fn try_observe(&self, cluster: &ClusterTarget) -> Result<Observation, UnconfirmedMembership> {
        let mut responses = join_all(cluster.members.iter().map(|member| self.query_member(cluster, member))).await;
        reject_other_clusters(&mut responses);
        let list = agreed_member_list(cluster, &responses)?;
        let mut by_id = responses_by_member(cluster, &list, responses);
        let (mut listed_responses, mut targets) = (Vec::new(), BTreeMap::new());
        for listed in &list.members {
            let (target, response) = match by_id.remove(&listed.id) {
                Some(entry) => entry,
                None => (advertised_target(listed), self.query_unregistered(cluster, listed).await),
            };
            if response.status.is_ok() {
                targets.insert(listed.id, target);
            }
            listed_responses.push((listed.clone(), response));
        }
        Ok(Observation { targets, ..build_observation(list, listed_responses) })
    }

    async fn query_member(&self, cluster: &ClusterTarget, member: &MemberTarget) -> MemberResponse {
        let client = match self.client_with_timeout(cluster, member).await {
            Ok(client) => client,
            Err(reason) => {
                return MemberResponse { wrong_password: false, status: Err(reason.clone()), list: Err(reason) };
            }
        };
        let limit = self.first_request_timeout(member);
        let (status, list) =
            tokio::join!(client.status_without_quorum(limit), client.members(Consistency::Linearizable, limit));
        let status = match status {
            Err(error) if error.is_unsupported_by_learner() => {
                Box::pin(self.query_learner(cluster, member, &client)).await
            }
            response => response.map_err(CallError::from),
        };
        let leaderless = status.as_ref().is_ok_and(|reply| reply.status.leader.is_none());
        let list =
            list.map_err(|error| if leaderless && error.is_unresponsive() { EtcdError::NoLeader } else { error });
        if status.is_err() {
            // The tunnel may have to be set up again too.
            open_clients::close(|open| open == member);
        }
        let wrong_password = list.as_ref().is_err_and(EtcdError::is_wrong_password);
        MemberResponse { wrong_password, status, list: list.map_err(CallError::from) }
    }

    /// A direct connection opens with its first request, so TCP, TLS and the request each take a round trip.
    pub(crate) fn first_request_timeout(&self, member: &MemberTarget) -> Duration {
        let round_trip = member.host.as_ref().and_then(|host| self.pool.last_round_trip(host));
        REQUEST_TIMEOUT + 3 * round_trip.unwrap_or_default().min(Duration::from_secs(1))
    }

    async fn client_with_timeout(
        &self,
        cluster: &ClusterTarget,
        member: &MemberTarget,
    ) -> Result<MemberClient, CallError> {
        let limit = CONNECT_TIMEOUT + self.pool.distance_allowance(member.host.as_ref());
        let result = timeout(limit, self.client(cluster, member)).await;
        result.unwrap_or_else(|_| Err(format!("connection to the host timed out after {} s", limit.as_secs()).into()))
    }

    /// Queries a learner's status when authentication is enabled. A learner cannot authenticate clients, so the console
    /// authenticates through the first voter that responds.
    async fn query_learner(
        &self,
        cluster: &ClusterTarget,
        member: &MemberTarget,
        learner: &MemberClient,
    ) -> Result<StatusReply, CallError> {
        let others = cluster.members.iter().filter(|other| other.peer_url != member.peer_url);
        let queries: Vec<_> = others.map(|voter| Box::pin(self.query_learner_via(cluster, voter, learner))).collect();
        if queries.is_empty() {
            return Err("a learner cannot authenticate clients, and no voting member is known".into());
        }
        select_ok(queries).await.map(|(status, _)| status)
    }

    async fn query_learner_via(
        &self,
        cluster: &ClusterTarget,
        voter: &MemberTarget,
        learner: &MemberClient,
    ) -> Result<StatusReply, CallError> {
        let voter = self.client_with_timeout(cluster, voter).await?;
        learner.learner_status(&voter, REQUEST_TIMEOUT).await.map_err(CallError::from)
    }

    /// Queries a member that was added outside the console at its advertised URL, if that is directly reachable.
    async fn query_unregistered(&self, cluster: &ClusterTarget, listed: &ListedMember) -> MemberResponse {
        let reason = match (cluster.reach, listed.client_urls.first()) {
            (ConnectionMode::Direct, Some(_)) => return self.query_member(cluster, &advertised_target(listed)).await,
            (_, None) => "member not started yet",
            (ConnectionMode::Ssh, _) => "no registered host for the SSH tunnel",
        };
        MemberResponse { wrong_password: false, status: Err(reason.into()), list: Err(reason.into()) }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnconfirmedMembership {
    pub message: String,
    /// Whether a majority responded, although no member list was confirmed.
    pub has_quorum: bool,
}

/// Assigns responses to members by the reported member ID, or by peer URL if the request failed. A member whose URL is
/// changing can have two targets; the target that responds is used.
fn responses_by_member(
    cluster: &ClusterTarget,
    list: &MemberList,
    responses: Vec<MemberResponse>,
) -> BTreeMap<MemberId, (MemberTarget, MemberResponse)> {
    let mut by_id = BTreeMap::new();
    for (member, response) in cluster.members.iter().zip(responses) {
        let reported_id = response.status.as_ref().ok().map(|status| status.member_id);
        let listed = list.members.iter().find(|m| Some(m.id) == reported_id);
        let listed = listed.or_else(|| list.members.iter().find(|m| m.peer_urls.contains(&member.peer_url)));
        let Some(listed) = listed else { continue };
        if response.status.is_ok() || !by_id.contains_key(&listed.id) {
            by_id.insert(listed.id, (member.clone(), response));
        }
    }
    by_id
}

/// A target at the advertised URLs of a member whose host is unknown. Usable only with direct connections.
pub(crate) fn advertised_target(listed: &ListedMember) -> MemberTarget {
    MemberTarget {
        name: listed.name.clone(),
        host: None,
        client_url: client_url(&listed.client_urls, &listed.peer_urls, None).unwrap_or_default(),
        peer_url: listed.peer_urls.first().cloned().unwrap_or_default(),
        loopback: false,
        container: None,
    }
}

/// If more than half of the members report the same cluster ID, treats members that report another ID as down.
fn reject_other_clusters(responses: &mut [MemberResponse]) {
    let id_of = |response: &MemberResponse| response.list.as_ref().ok().map(|list| list.cluster_id);
    let ids: Vec<u64> = responses.iter().filter_map(id_of).collect();
    let is_majority = |id: &&u64| 2 * ids.iter().filter(|other| other == id).count() > responses.len();
    let Some(&expected) = ids.iter().find(is_majority) else { return };
    for response in responses {
        if let Some(id) = id_of(response).filter(|id| *id != expected) {
            let error = CallError::from(format!("cluster ID mismatch: the endpoint belongs to cluster {id:x}"));
            (response.status, response.list) = (Err(error.clone()), Err(error));
        }
    }
}

/// The member list, if all returned lists agree.
fn agreed_member_list(
    cluster: &ClusterTarget,
    responses: &[MemberResponse],
) -> Result<MemberList, UnconfirmedMembership> {
    let mut lists = cluster.members.iter().zip(responses).filter_map(|(m, a)| Some((m, a.list.as_ref().ok()?)));
    let Some((first, list)) = lists.next() else {
        let errors = cluster.members.iter().zip(responses).filter_map(|(m, a)| Some((m, a.list.as_ref().err()?)));
        let errors: Vec<String> = errors.map(|(m, error)| with_subject(&m.name, error)).collect();
        let message =
            format!("No member can confirm the member list, so no changes are possible ({})", errors.join("; "));
        // A wrong password proves quorum, because etcd checks a password only after a linearizable read.
        return Err(UnconfirmedMembership {
            message,
            has_quorum: responses.iter().any(|response| response.wrong_password),
        });
    };
    match lists.find(|(_, other)| !list.same_membership(other)) {
        None => Ok(list.clone()),
        Some((other, _)) => Err(UnconfirmedMembership {
            message: format!(
                "{} and {} report different member lists. Wait for them to agree; if they do not, check their \
                 clocks and logs",
                first.name, other.name
            ),
            has_quorum: true,
        }),
    }
}

fn build_observation(list: MemberList, responses: Vec<(ListedMember, MemberResponse)>) -> Observation {
    // Use the leader of the highest reported term.
    let replies = responses.iter().filter_map(|(_, a)| a.status.as_ref().ok());
    let leader = replies
        .filter(|s| s.cluster_id == list.cluster_id)
        .filter_map(|s| Some((s.status.raft_term.0, s.status.leader?)))
        .max()
        .map(|(_, leader)| leader);
    let mut roster = Roster { members: Vec::new(), leader, member_add_requires_all_voters: false };
    let (mut statuses, mut errors) = (BTreeMap::new(), BTreeMap::new());
    for (listed, response) in responses {
        let role = if listed.is_learner { MemberRole::Learner } else { MemberRole::Voter };
        // Learners do not serve the member list. A voter that cannot confirm it is partitioned from the majority.
        let confirms_member_list = response.list.is_ok() || listed.is_learner;
        let healthy = confirms_member_list
            && response.status.as_ref().is_ok_and(|s| {
                s.cluster_id == list.cluster_id
                    && s.member_id == listed.id
                    && leader.is_some()
                    && s.status.leader == leader
            });
        roster.members.push(MemberState { id: listed.id, name: listed.name, role, healthy });
        match response.status {
            Ok(status) => {
                let needs_all_voters =
                    status.status.version.parse::<Version>().is_ok_and(Version::member_add_requires_all_voters);
                roster.member_add_requires_all_voters |= needs_all_voters;
                statuses.insert(listed.id, status);
            }
            Err(reason) => {
                errors.insert(listed.id, reason.to_string());
            }
        }
    }
    Observation { list, statuses, roster, errors, targets: BTreeMap::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::membership::sample::{cluster_target, member_target};
    use quorate_domain::clusters::MemberStatus;
    use quorate_domain::json_u64::JsonU64;

    fn listed(id: u64, learner: bool) -> ListedMember {
        ListedMember {
            id: MemberId(id),
            name: format!("m{id}"),
            peer_urls: vec![format!("http://10.0.0.{id}:2380")],
            client_urls: Vec::new(),
            is_learner: learner,
        }
    }

    fn status(id: u64, leader: u64, term: u64, applied: u64) -> StatusReply {
        StatusReply {
            member_id: MemberId(id),
            cluster_id: 7,
            is_learner: false,
            status: MemberStatus {
                leader: Some(MemberId(leader)),
                raft_term: JsonU64(term),
                raft_index: JsonU64(applied),
                raft_applied: JsonU64(applied),
                ..quorate_domain::fixtures::member_status()
            },
            quota: None,
        }
    }

    fn list(members: Vec<ListedMember>) -> MemberList {
        MemberList { cluster_id: 7, members }
    }

    #[test]
    fn member_is_healthy_only_if_it_returns_the_member_list_and_follows_the_leader() {
        let full_list = list(vec![listed(1, false), listed(2, false), listed(3, false), listed(4, true)]);
        let response = |status, confirms_member_list: bool| MemberResponse {
            wrong_password: false,
            status: Ok(status),
            list: if confirms_member_list { Ok(full_list.clone()) } else { Err("no answer within 2 s".into()) },
        };
        let observation = vec![
            (listed(1, false), response(status(1, 1, 5, 900), true)),
            (listed(2, false), response(status(2, 1, 5, 900), true)),
            // Partitioned: responds with an old term and cannot confirm the list.
            (listed(3, false), response(status(3, 3, 4, 200), false)),
            (listed(4, true), response(status(4, 1, 5, 700), false)),
        ];
        let observation = build_observation(full_list, observation);
        let healthy: Vec<bool> = observation.roster.members.iter().map(|m| m.healthy).collect();
        assert_eq!(healthy, [true, true, false, true]);
        assert_eq!(
            (observation.roster.leader, observation.roster.member_add_requires_all_voters),
            (Some(MemberId(1)), true)
        );
        assert_eq!(observation.lag(MemberId(4)), Some((200, 900)));
        let member_ref =
            |id, url: &str| MemberRef { name: String::new(), id, peer_url: url.into(), client_url: String::new() };
        assert_eq!(observation.find(&member_ref(None, "http://10.0.0.4:2380")).map(|m| m.id), Some(MemberId(4)));
        assert_eq!(observation.find(&member_ref(Some(MemberId(9)), "http://10.0.0.4:2380")), None, "the ID wins");
    }

    #[test]
    fn member_list_query_fails_if_members_disagree_or_no_member_responds() {
        let member = |n: u8| member_target(n, &format!("http://10.0.0.{n}:2380"), "");
        let cluster = cluster_target(vec![member(1), member(2)]);
        let response = |list: Result<MemberList, &str>| MemberResponse {
            wrong_password: false,
            status: Err(String::new().into()),
            list: list.map_err(CallError::from),
        };
        let two_members = list(vec![listed(1, false), listed(2, false)]);
        let differing = [response(Ok(two_members.clone())), response(Ok(list(vec![listed(1, false)])))];
        let error = agreed_member_list(&cluster, &differing).expect_err("differ");
        assert!(error.message.contains("m1 and m2 report different member lists") && error.has_quorum, "{error:?}");
        let one_responds = [response(Err("no route to the host")), response(Ok(two_members.clone()))];
        assert_eq!(agreed_member_list(&cluster, &one_responds).as_ref(), Ok(&two_members));
        let none_respond = [response(Err("a")), response(Err("b"))];
        let error = agreed_member_list(&cluster, &none_respond).expect_err("no member responds");
        assert!(error.message.contains("m1: a; m2: b") && !error.has_quorum, "{error:?}");
    }

    #[test]
    fn responses_are_matched_by_member_id_or_else_by_peer_url() {
        let member = |peer: &str, client: &str| member_target(1, peer, client);
        let (old, new) = (member("http://10.0.0.1:2380", "old"), member("http://10.0.0.1:2390", "new"));
        let cluster = |members: [&MemberTarget; 2]| ClusterTarget {
            reach: ConnectionMode::Ssh,
            ..cluster_target(members.into_iter().cloned().collect())
        };
        let list = list(vec![listed(1, false), listed(2, false)]);
        let up = || MemberResponse { wrong_password: false, status: Ok(status(1, 1, 5, 9)), list: Ok(list.clone()) };
        let down =
            || MemberResponse { wrong_password: false, status: Err("refused".into()), list: Err("refused".into()) };
        let resolve = |members: [&MemberTarget; 2], responses: [MemberResponse; 2]| -> Option<(String, bool)> {
            let matched = responses_by_member(&cluster(members), &list, responses.into_iter().collect());
            assert!(!matched.contains_key(&MemberId(2)));
            matched.get(&MemberId(1)).map(|(target, response)| (target.client_url.clone(), response.status.is_ok()))
        };
        assert_eq!(resolve([&old, &new], [up(), down()]), Some(("old".into(), true)));
        assert_eq!(resolve([&old, &new], [down(), up()]), Some(("new".into(), true)), "matched by ID");
        assert_eq!(resolve([&new, &old], [up(), down()]), Some(("new".into(), true)));
        assert_eq!(resolve([&old, &new], [down(), down()]), Some(("old".into(), false)));
        assert_eq!(resolve([&new, &new], [down(), down()]), None);
    }
}
