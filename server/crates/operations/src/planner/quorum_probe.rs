//! Checks whether a cluster has quorum, and whether a host that the user declared powered off or isolated responds.

pub(crate) use crate::planner::host_watch::PLAN_SILENCE;

use crate::error::OperationError;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use crate::planner::host_watch::{Endpoints, Probe};
use crate::planner::route;
use futures::FutureExt;
use futures::future::{join_all, select_ok};
use quorate_domain::clusters::quorum::quorum;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_etcd::{Consistency, EtcdError, MemberClient, MemberList, StatusReply};
use quorate_remote::{Command, RemoteError};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Several steps repeat the test during the outage, which makes up for a lost SYN.
pub(crate) const GUARD_SILENCE: Duration = Duration::from_secs(1);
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
    /// Describes any response from the member's host, including a refusal. Gives up when the host has been silent for
    /// `silence`, which can have begun before this call.
    pub(crate) async fn sign_of_life(&self, member: &MemberTarget, silence: Duration) -> Option<String> {
        let (host, endpoints) = self.host_and_endpoints(member).await;
        let Some(endpoints) = endpoints else { return self.clone().login_response(host).await.ok() };
        let round_trip = match &host {
            Some(host) => self.handshake_duration(host).await,
            None => None,
        };

        let probe = self.host_probe(host, endpoints.clone());
        match round_trip {
            Some(round_trip) => self.watches.response(endpoints, probe, silence, round_trip).await,
            // The host may be distant, so the probe needs all of the time.
            None => timeout(silence, probe(true)).await.ok().flatten(),
        }
    }

    /// Like [`Self::sign_of_life`], but starts no watch and avoids a login, so that it can be repeated for days.
    pub(crate) async fn probe_once(&self, member: &MemberTarget) -> Option<String> {
        let (host, endpoints) = self.host_and_endpoints(member).await;
        let Some(endpoints) = endpoints else { return self.clone().login_response(host).await.ok() };
        timeout(PLAN_SILENCE, self.host_probe(host, endpoints)(false)).await.ok().flatten()
    }

    /// A host behind a jump host has no endpoints, because its addresses can belong to other machines in the console's
    /// network.
    async fn host_and_endpoints(&self, member: &MemberTarget) -> (Option<HostSummary>, Option<Endpoints>) {
        let host = match &member.host {
            Some(id) => self.hosts.host(id).await.ok().flatten(),
            None => None,
        };
        if host.as_ref().is_some_and(|host| host.jump.is_some()) {
            return (host, None);
        }

        let urls = [&member.client_url, &member.peer_url].into_iter().filter_map(|url| split_url(url).ok());
        let mut endpoints: Endpoints = urls.collect();
        if let Some(host) = &host {
            endpoints.iter_mut().for_each(|(address, _)| address.clone_from(&host.address));
            endpoints.push((host.address.clone(), host.port));
        }
        (host, Some(endpoints))
    }

    /// How long the host would take to respond, including the lookup of its name.
    async fn handshake_duration(&self, host: &HostSummary) -> Option<Duration> {
        let (round_trip, started) = (self.pool.last_round_trip(&host.id)?, Instant::now());
        route::is_resolvable(&host.address).await.then(|| round_trip + started.elapsed())
    }

    fn host_probe(&self, host: Option<HostSummary>, endpoints: Endpoints) -> Probe {
        let planner = self.clone();
        Arc::new(move |with_login: bool| {
            let mut attempts = vec![planner.clone().login_response(host.clone().filter(|_| with_login)).boxed()];
            attempts.extend(endpoints.iter().map(|endpoint| handshake(endpoint.clone()).boxed()));
            select_ok(attempts).map(|result| Some(result.ok()?.0)).boxed()
        })
    }

    async fn login_response(self, host: Option<HostSummary>) -> Result<String, ()> {
        let host = host.ok_or(())?;
        let result = match self.connect(&host.id, &host.name).await {
            Ok(connection) => connection.run(Command::new(["true"]).deadline(CONTACT_TIMEOUT)).await,
            Err(OperationError::Host { source, .. }) => Err(source),
            Err(_) => return Err(()),
        };
        match result {
            Ok(_) => Ok("it accepts an SSH login".to_owned()),
            Err(
                error @ (RemoteError::ConnectionRefused { .. }
                | RemoteError::AuthRefused { .. }
                | RemoteError::HostKeyChanged { .. }
                | RemoteError::NoShell { .. }),
            ) => Ok(error.message_without_host(&host.name)),
            Err(_) => Err(()),
        }
    }

    /// Probes all members of `cluster`. `declared_off` names the members that the user declared powered off or isolated.
    /// They are skipped if their hosts have been silent for `silence`.
    pub(crate) async fn probe_quorum(
        &self,
        cluster: &ClusterTarget,
        declared_off: &[String],
        silence: Duration,
    ) -> QuorumProbe {
        // The statuses are read after this wait. A survivor reports a lost leader for up to two election timeouts, and
        // that status would cost a linearizable request that can only time out.
        let unless_silent = async |member: &MemberTarget| {
            if declared_off.contains(&member.name) {
                Box::pin(self.sign_of_life(member, silence)).await?;
            }
            Some(member.clone())
        };
        let candidates = join_all(cluster.members.iter().map(unless_silent)).await;
        let candidates: Vec<MemberTarget> = candidates.into_iter().flatten().collect();

        let contact = async |member: &MemberTarget| {
            let client = self.client(cluster, member).await.ok()?;
            let status = client.status_without_quorum(self.first_request_timeout(member)).await;
            let responded = !status.as_ref().is_err_and(EtcdError::is_unresponsive);
            responded.then(|| MemberResponse { member: member.clone(), client, status })
        };
        let probe = async |member: &MemberTarget| {
            timeout(CONTACT_TIMEOUT + self.pool.distance_allowance(member.host.as_ref()), contact(member)).await.ok()
        };
        let responses = join_all(candidates.iter().map(probe)).await;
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

async fn handshake((address, port): (String, u16)) -> Result<String, ()> {
    match TcpStream::connect((address.as_str(), port)).await {
        Ok(_) => Ok(format!("{address} accepts connections on port {port}")),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            Ok(format!("{address} refuses connections on port {port}, which only a running machine can do"))
        }
        Err(_) => Err(()),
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
