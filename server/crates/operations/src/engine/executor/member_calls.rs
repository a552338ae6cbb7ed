//! Changes membership and leadership.
//!
//! Each request is preceded by a fresh observation and a quorum check, so a request with a lost response is never
//! repeated blindly. A change is complete when the confirmed member list shows it.

use super::{REPORT_INTERVAL, StepExecutor};
use crate::error::{CallError, OperationError};
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberCall, MemberRef, MemberTarget};
use crate::planner::observe::{Observation, advertised_target};
use crate::shared::shutdowns::{self, Schedules};
use quorate_domain::MemberId;
use quorate_domain::clusters::MemberRole;
use quorate_domain::clusters::quorum::{MemberState, MembershipChange};
use quorate_domain::clusters::verdict::VerdictState;
use quorate_domain::problem::with_subject;
use quorate_etcd::{EtcdError, ListedMember, MemberClient};
use quorate_rules::backups::snapshots::SourceLog;
use std::time::{Duration, Instant};

/// The timeout for one request. Adding and removing a member wait for a majority.
const DEADLINE: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl StepExecutor {
    /// Applies `call` unless it is already applied.
    pub(super) async fn run_member_call(
        &self,
        location: &LaneLocation,
        cluster: &ClusterTarget,
        call: &MemberCall,
        timeout: Duration,
    ) -> Result<(), OperationError> {
        let started = Instant::now();
        let (mut sent, mut reported_at) = (false, None::<Instant>);
        loop {
            let stopped = (!sent && matches!(call, MemberCall::Remove(_))).then(|| call.member());
            let last_reason = match Box::pin(self.planner.observe_with_schedules(cluster, stopped)).await {
                Err(reason) => reason,
                Ok((observation, schedules)) => {
                    let all_healthy = observation.roster.members.iter().all(|member| member.healthy);
                    let to_error = if all_healthy { OperationError::Call } else { OperationError::MemberDown };
                    let Some(change) = call.change(&observation).map_err(|reason| to_error(reason.into()))? else {
                        let outcome = if sent { "done" } else { "already done" };
                        self.print(location, format!("{outcome}: {}", call.etcdctl_args()));
                        return Ok(());
                    };
                    let verdict = observation.roster.evaluate(&change);
                    let message = verdict.summary();
                    if let Some(reason) = verdict.refused.filter(|_| !call.outage_accepted(&observation)) {
                        return Err(to_error(reason.into()));
                    }
                    Box::pin(self.check_shutdowns(&observation, &change, schedules))
                        .await
                        .map_err(OperationError::MemberDown)?;
                    if !sent {
                        self.print(location, format!("$ etcdctl {}", call.etcdctl_args()));
                        self.print(location, message);
                    }
                    sent = true;
                    match self.send_member_request(cluster, &observation, call, &change).await {
                        Ok(()) if started.elapsed() < timeout => continue,
                        Ok(()) => "etcd accepted the request, but does not show the change".to_owned().into(),
                        Err(error) if error.is_transient() => error.into(),
                        Err(error) => return Err(OperationError::Verify(explain_etcd_error(call, &error))),
                    }
                }
            };
            if started.elapsed() >= timeout {
                return Err(OperationError::Timeout {
                    seconds: timeout.as_secs().try_into().unwrap_or(u32::MAX),
                    last_reason: last_reason.into(),
                });
            }
            if reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                self.print(location, format!("waiting: {last_reason}"));
                reported_at = Some(Instant::now());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn send_member_request(
        &self,
        cluster: &ClusterTarget,
        observation: &Observation,
        call: &MemberCall,
        change: &MembershipChange,
    ) -> Result<(), EtcdError> {
        let client = self.client_for_change(cluster, observation, change).await?;
        match (change, call) {
            (MembershipChange::AddLearner, _) => client.add_learner(&call.member().peer_url, DEADLINE).await,
            (MembershipChange::Promote(id), _) => client.promote(*id, DEADLINE).await,
            (MembershipChange::Remove(id), _) => client.remove(*id, DEADLINE).await,
            (MembershipChange::MoveLeader(id), _) => client.move_leader(*id, DEADLINE).await,
            (MembershipChange::Restart(id), MemberCall::UpdatePeer { to, .. }) => {
                client.update_peer_url(*id, to, DEADLINE).await
            }
            // A restart is a host command and needs no etcd request.
            (MembershipChange::Restart(_), _) => Ok(()),
        }
    }

    /// Prefers the leader: only it can promote a learner or transfer leadership, and it sees changes first. Uses
    /// another voter to remove the leader.
    async fn client_for_change(
        &self,
        cluster: &ClusterTarget,
        observation: &Observation,
        change: &MembershipChange,
    ) -> Result<MemberClient, EtcdError> {
        let is_being_removed = |id: MemberId| *change == MembershipChange::Remove(id);
        let healthy = observation
            .roster
            .members
            .iter()
            .filter(|m| m.role == MemberRole::Voter && m.healthy && !is_being_removed(m.id));
        let chosen = healthy.max_by_key(|m| Some(m.id) == observation.roster.leader);
        let listed =
            chosen.and_then(|m| observation.list.members.iter().find(|l| l.id == m.id)).ok_or(EtcdError::NoLeader)?;
        let target =
            observation.targets.get(&listed.id).cloned().unwrap_or_else(|| listed_member_target(cluster, listed));
        let client = self.planner.client(cluster, &target).await;
        client.map_err(|reason| EtcdError::BadUrl { url: target.client_url, reason: reason.into() })
    }

    /// Checks that `member` has nearly caught up with the leader's log. The error reports the lag.
    pub(super) async fn check_caught_up(
        &self,
        cluster: &ClusterTarget,
        member: &MemberRef,
        max_lag_entries: u64,
    ) -> Result<(), CallError> {
        let observation = self.planner.observe(cluster).await?;
        let listed = observation.find(member).ok_or_else(|| format!("{} is not in the cluster", member.name))?;
        if !listed.is_learner {
            return Ok(());
        }
        let Some((behind, total)) = observation.lag(listed.id) else {
            let reason = observation.errors.get(&listed.id).map_or("no known leader", String::as_str);
            return Err(with_subject(&member.name, reason).into());
        };
        // etcd rejects a promotion below 90%.
        if behind <= max_lag_entries && behind <= total / 10 {
            return Ok(());
        }
        let percent = (total - behind) * 100 / total.max(1);
        Err(format!("{} has replicated {percent}% of the leader's {total} raft entries ({behind} behind)", member.name)
            .into())
    }

    pub(super) async fn check_still_down(
        &self,
        cluster: &ClusterTarget,
        member: &MemberRef,
    ) -> Result<Result<(), CallError>, OperationError> {
        let id = self
            .task
            .cluster
            .as_ref()
            .ok_or_else(|| OperationError::Verify("the operation has no cluster ID".into()))?;
        let (observation, verdicts) = tokio::join!(self.planner.observe(cluster), self.planner.clusters.verdicts(id));
        let observation = observation.map_err(OperationError::MemberDown)?;

        let is_working = |state: &MemberState| {
            state.healthy
                || verdicts.get(&state.id).is_some_and(|verdict| verdict.state == VerdictState::WorkingUnreachable)
        };
        let is_back = observation.roster.members.iter().any(|state| Some(state.id) == member.id && is_working(state));
        Ok(if is_back { Err(format!("{} follows the leader", member.name).into()) } else { Ok(()) })
    }

    pub(super) async fn check_no_newer_data(
        &self,
        names: &[String],
        source: Option<&SourceLog>,
    ) -> Result<Result<(), CallError>, OperationError> {
        let cluster = self.task.cluster.as_ref().ok_or_else(|| CallError::from("the operation has no cluster ID"))?;
        let objections = self.planner.objections_to_opening(&self.task.operation, cluster, names, source).await?;
        Ok(if objections.is_empty() { Ok(()) } else { Err(objections.join("; ").into()) })
    }

    /// Checks that the other members keep quorum while `member` is down.
    pub(super) async fn check_can_stop(&self, cluster: &ClusterTarget, member: &MemberRef) -> Result<(), CallError> {
        let (observation, schedules) = Box::pin(self.planner.observe_with_schedules(cluster, Some(member))).await?;
        let Some(listed) = observation.find(member) else { return Ok(()) };

        let change = MembershipChange::Restart(listed.id);
        match observation.roster.evaluate(&change).refused {
            Some(reason) => {
                let unhealthy = observation.roster.members.iter().filter(|other| !other.healthy);
                let notes: Vec<String> = unhealthy.map(|other| format!("; {} is not healthy", other.name)).collect();
                Err(format!("{}{}", reason.trim_end_matches('.'), notes.concat()).into())
            }
            None => Box::pin(self.check_shutdowns(&observation, &change, schedules)).await,
        }
    }

    async fn check_shutdowns(
        &self,
        observation: &Observation,
        change: &MembershipChange,
        schedules: Option<Schedules>,
    ) -> Result<(), CallError> {
        let Some(stopped) = change.stopped_member() else { return Ok(()) };
        let schedules = match schedules {
            Some(schedules) => schedules,
            None => self.planner.shutdown_schedules(&shutdowns::remaining(observation, stopped)).await,
        };

        let (shutdowns, warnings) = schedules.of_responding(observation);
        warnings.into_iter().for_each(|warning| self.print(&LaneLocation::Console, warning));
        observation.roster.shutdown_refusal(change, &shutdowns).map_or(Ok(()), |reason| Err(reason.into()))
    }
}

/// The planned address of a listed member, or its advertised address if it is not in the plan.
fn listed_member_target(cluster: &ClusterTarget, listed: &ListedMember) -> MemberTarget {
    let planned = cluster.members.iter().find(|m| listed.peer_urls.contains(&m.peer_url));
    planned.cloned().unwrap_or_else(|| advertised_target(listed))
}

fn explain_etcd_error(call: &MemberCall, error: &EtcdError) -> String {
    let text = error.to_string();
    let name = &call.member().name;
    if text.contains("too many learner members") {
        return format!("The cluster already has a learner. Promote or remove it first ({text})");
    }
    if text.contains("re-configuration failed due to not enough started members") {
        return format!("Too few members have started to add or remove {name} safely ({text})");
    }
    if text.contains("Peer URLs already exists") {
        return format!(
            "Another member uses this peer URL. Roll back and choose a different peer URL for {name} ({text})"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::membership::sample::{cluster_target, member_target};

    #[test]
    fn member_target_uses_the_planned_client_url_unless_the_peer_url_changed() {
        let planned = member_target(1, "http://10.0.0.1:2380", "http://planned:2379");
        let cluster = cluster_target(vec![planned.clone()]);
        let listed = |peer: &str| ListedMember {
            id: MemberId(1),
            name: "x".into(),
            peer_urls: vec![peer.into()],
            client_urls: vec!["http://own:2379".into()],
            is_learner: false,
        };
        assert_eq!(listed_member_target(&cluster, &listed("http://10.0.0.1:2380")), planned);
        assert_eq!(listed_member_target(&cluster, &listed("http://10.0.0.9:2380")).client_url, "http://own:2379");
    }
}
