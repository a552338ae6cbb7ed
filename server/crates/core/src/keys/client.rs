//! Chooses the member that serves key requests, and converts etcd errors to user-facing problems.
//!
//! Each member has its own client. An unreachable member is retried only after another member has been tried.
//! Connections are cached, because opening an SSH tunnel takes about a second.

use super::edit::read::KeyReadError;
use crate::context::OpenedSnapshots;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::live::{EndpointResolver, MemberAddress};
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberRole, MemberView};
use quorate_domain::{ClusterId, MemberId, OperationId, Problem, ProblemKind};
use quorate_etcd::{EtcdError, MemberClient};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::sleep;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a leader election before trying another member.
pub(super) const ELECTION_WAIT: Duration = Duration::from_millis(600);
const MAX_ATTEMPTS: usize = 3;

/// The client of one member for key requests. Clones share their state.
#[derive(Clone)]
pub(crate) struct KeyClient {
    client: MemberClient,
    unreachable: Arc<AtomicBool>,
}

impl KeyClient {
    pub(crate) fn new(client: MemberClient) -> Self {
        Self { client, unreachable: Arc::default() }
    }

    pub(crate) fn member(&self) -> &MemberClient {
        &self.client
    }

    /// Marks the member as unreachable. The next request chooses another member, and this member is reconnected before
    /// reuse.
    pub(crate) fn mark_unreachable(&self) {
        self.unreachable.store(true, Ordering::Relaxed);
    }

    fn is_unreachable(&self) -> bool {
        self.unreachable.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(super) struct KeyClientCache(Mutex<BTreeMap<ClusterId, ClusterConnections>>);

#[derive(Default)]
struct ClusterConnections {
    /// Each client, with the URL that it is connected to.
    connected: BTreeMap<MemberId, (String, KeyClient)>,
    selected: Option<MemberId>,
    /// The client of the members that this operation keeps closed.
    closed: Option<(OperationId, KeyClient)>,
}

impl KeyClientCache {
    pub(super) fn evict_cluster(&self, cluster: &ClusterId) {
        self.lock().remove(cluster);
    }

    /// Returns the selected member's client if it is still usable. Otherwise returns the ID of that member, which
    /// should be tried last.
    fn selected_client_or_failed_member(&self, view: &ClusterView) -> (Option<KeyClient>, Option<MemberId>) {
        let connections = self.lock();
        let Some((connections, id)) =
            connections.get(&view.id).and_then(|connections| Some((connections, connections.selected?)))
        else {
            return (None, None);
        };
        let any_healthy_voter = view.members.iter().any(|m| m.role == MemberRole::Voter && m.is_healthy());
        let is_still_eligible =
            |m: &&MemberView| m.id == id && m.role == MemberRole::Voter && (m.is_healthy() || !any_healthy_voter);
        let client = view.members.iter().find(is_still_eligible).and_then(|member| connections.usable_client(member));
        let avoid = if client.is_none() { Some(id) } else { None };
        (client, avoid)
    }

    fn usable_client(&self, cluster: &ClusterId, member: &MemberView) -> Option<KeyClient> {
        self.lock().get(cluster)?.usable_client(member)
    }

    fn insert(&self, cluster: &ClusterId, member: MemberId, url: String, client: &KeyClient) {
        self.lock().entry(cluster.clone()).or_default().connected.insert(member, (url, client.clone()));
    }

    pub(super) fn closed_client(&self, cluster: &ClusterId, operation: &OperationId) -> Option<KeyClient> {
        let (known, client) = self.lock().get(cluster)?.closed.clone()?;
        (known == *operation && !client.is_unreachable()).then_some(client)
    }

    pub(super) fn set_closed_client(&self, cluster: &ClusterId, operation: OperationId, client: &KeyClient) {
        self.lock().entry(cluster.clone()).or_default().closed = Some((operation, client.clone()));
    }

    fn select(&self, cluster: &ClusterId, member: MemberId) {
        self.lock().entry(cluster.clone()).or_default().selected = Some(member);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterId, ClusterConnections>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClusterConnections {
    fn usable_client(&self, member: &MemberView) -> Option<KeyClient> {
        let (url, client) = self.connected.get(&member.id)?;
        (member.client_urls.first() == Some(url) && !client.is_unreachable()).then(|| client.clone())
    }
}

/// Returns the voters in order of preference: healthy before unhealthy, followers before the leader, and `avoid` last.
fn voters_by_preference(view: &ClusterView, avoid: Option<MemberId>) -> Vec<&MemberView> {
    let mut voters: Vec<&MemberView> = view.members.iter().filter(|m| m.role == MemberRole::Voter).collect();
    voters.sort_by_key(|m| (Some(m.id) == avoid, !m.is_healthy(), m.poll_failed(), Some(m.id) == view.leader));
    voters
}

#[quorate_macros::boxed_futures]
impl Keys {
    pub(super) async fn key_source_name(&self, cluster: &ClusterId) -> Result<String, CoreError> {
        match self.opened.source(cluster) {
            Some((name, _)) => Ok(name),
            None => Ok(self.clusters.load_cluster_record(cluster).await?.name),
        }
    }

    /// Returns the client of the member that serves key requests for `cluster`. Chooses another member after
    /// [`KeyClient::mark_unreachable`]. Fails with `Unreachable` if no voter responds.
    pub(crate) async fn key_client(&self, cluster: &ClusterId) -> Result<KeyClient, CoreError> {
        if let Some(client) = self.opened.client(cluster) {
            return client;
        }
        if let Some(client) = self.closed_key_client(cluster).await? {
            return Ok(client);
        }
        let view = self.clusters.latest_view(cluster)?;
        let clients = &self.caches.clients;
        let (selected, avoid) = clients.selected_client_or_failed_member(&view);
        if let Some(client) = selected {
            return Ok(client);
        }
        let record = self.clusters.load_cluster_record(cluster).await?;
        let mut problems = Vec::new();
        for member in voters_by_preference(&view, avoid).into_iter().take(MAX_ATTEMPTS) {
            let problem = match self.member_key_client(&record, member).await {
                Ok(client) => {
                    client.member().open_tunnel().await;
                    match client.member().status(PROBE_TIMEOUT).await {
                        Err(error) if error.is_unresponsive() => {
                            client.mark_unreachable();
                            error.to_string()
                        }
                        // A member that returns an error is reachable. The next request reports the real problem.
                        _ => {
                            clients.select(cluster, member.id);
                            return Ok(client);
                        }
                    }
                }
                Err(reason) => reason,
            };
            problems.push(format!("{}: {problem}", member.name));
        }
        Err(Problem::new(ProblemKind::Unreachable, format!("No member of {} is reachable", view.name))
            .with_detail(problems.join("; "))
            .into())
    }

    pub(super) async fn member_key_client(
        &self,
        record: &ClusterRecord,
        member: &MemberView,
    ) -> Result<KeyClient, String> {
        let clients = &self.caches.clients;
        if let Some(client) = clients.usable_client(&record.id, member) {
            return Ok(client);
        }
        let (name, host, client_urls) = (member.name.clone(), member.host.clone(), member.client_urls.clone());
        let url = client_urls.first().cloned().ok_or("the member has not started yet and has no client URL")?;
        let (service, owned_record) = (self.clone(), record.clone());
        // Spawned, so that the tunnel is opened and available next time even if the caller cancels.
        let connect_task = tokio::spawn(async move {
            service.clusters.endpoint(&owned_record, &MemberAddress { name, host, client_urls }).await
        });
        let endpoint = connect_task.await.map_err(|e| format!("the connection task failed: {e}"))??;
        let client = MemberClient::connect(&endpoint).map_err(|e| e.to_string())?;
        let client = KeyClient::new(client);
        clients.insert(&record.id, member.id, url, &client);
        Ok(client)
    }

    /// Runs a read-only request. Retries on another member if the member is unreachable or has no leader.
    pub(super) async fn read_with_failover<T>(
        &self,
        cluster: &ClusterId,
        request: impl AsyncFnOnce(MemberClient) -> Result<T, EtcdError> + Clone,
    ) -> Result<T, CoreError> {
        Ok(self.try_read_with_failover(cluster, request).await?)
    }

    /// Like [`Self::read_with_failover`], but preserves the etcd error.
    pub(super) async fn try_read_with_failover<T>(
        &self,
        cluster: &ClusterId,
        request: impl AsyncFnOnce(MemberClient) -> Result<T, EtcdError> + Clone,
    ) -> Result<T, KeyReadError> {
        let mut attempt = 1;
        loop {
            let client = self.key_client(cluster).await.map_err(KeyReadError::Console)?;
            match request.clone()(client.member().clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    let should_fail_over = error.is_unresponsive() || matches!(error, EtcdError::NoLeader);
                    if should_fail_over {
                        client.mark_unreachable();
                    }
                    if !should_fail_over || attempt == MAX_ATTEMPTS {
                        return Err(KeyReadError::Etcd(error));
                    }
                    if matches!(error, EtcdError::NoLeader) {
                        sleep(ELECTION_WAIT).await;
                    }
                    attempt += 1;
                }
            }
        }
    }
}

pub(crate) fn etcd_error_to_problem(error: EtcdError) -> CoreError {
    use ProblemKind::{Conflict, Forbidden, Invalid, Unreachable};
    let message = error.to_string();
    let problem = |kind, title: &str, detail: &str| Problem::new(kind, title).with_detail(detail);
    let problem = if error.is_compacted() {
        problem(Conflict, "The required revision has been compacted", "View the current value or a newer revision.")
    } else if error.is_out_of_space() {
        problem(
            Conflict,
            "Database space exceeded: etcd rejects all writes except deletes until space is freed",
            "Compact, defragment every member, and clear the NOSPACE alarm; or raise the quota.",
        )
    } else if error.is_denied() {
        problem(
            Forbidden,
            "Permission denied: the console's etcd user cannot access these keys",
            "Grant the key range to one of that user's etcd roles, or choose keys that the user can access.",
        )
    } else if error.is_request_too_large() {
        problem(
            Invalid,
            "etcd rejected the request: request is too large for its --max-request-bytes (1.5 MiB by default)",
            "Nothing was changed. Raise the limit on all members, or store a smaller value.",
        )
    } else if error.is_lease_not_found() {
        problem(
            Conflict,
            "Lease not found: choose another lease, or none",
            "Nothing was changed. If the lease expired or was revoked, its keys were deleted.",
        )
    } else if error.is_future_revision() {
        Problem::field("revision", "This is a future revision: the cluster has not reached it yet")
    } else {
        match error {
            EtcdError::NoLeader | EtcdError::NoMajority { .. } => problem(
                Unreachable,
                "The cluster has no leader or has lost quorum: reads and writes are unavailable",
                &format!(
                    "Retry in a few seconds. If the error persists, check which members are reachable ({message})."
                ),
            ),
            EtcdError::Unreachable { .. } | EtcdError::Deadline { .. } | EtcdError::BadUrl { .. } => {
                problem(Unreachable, "The member is unreachable", &format!("{message}. Try again."))
            }
            EtcdError::Refused { .. } | EtcdError::Malformed(_) | EtcdError::GrpcProxy => {
                problem(Unreachable, "The etcd request failed", &message)
            }
        }
    };
    problem.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::fixtures::{self, view};
    use quorate_domain::Timestamp;
    use quorate_domain::clusters::Reachability;
    use tonic::{Code, Status};

    fn member(id: u64, role: MemberRole, is_reachable: bool) -> MemberView {
        let unreachable = Reachability::Unreachable { since: Timestamp(1), reason: "connection refused".into() };
        MemberView {
            role,
            reachability: if is_reachable { Reachability::Answering } else { unreachable },
            last_seen: None,
            verdict: Default::default(),
            ..fixtures::member(id, 10_000)
        }
    }

    fn preferred_ids(view: &ClusterView, avoid: Option<u64>) -> Vec<u64> {
        voters_by_preference(view, avoid.map(MemberId)).iter().map(|m| m.id.0).collect()
    }

    #[test]
    fn prefers_healthy_followers_and_excludes_learners() {
        use MemberRole::{Learner, Voter};
        let cluster = view(vec![
            member(1, Voter, true),
            member(2, Voter, false),
            member(3, Voter, true),
            member(4, Learner, true),
        ]);
        assert_eq!(preferred_ids(&cluster, None), [3, 1, 2]);
        assert_eq!(preferred_ids(&cluster, Some(3)), [1, 2, 3], "unresponsive members come last");
    }

    #[tokio::test]
    async fn selected_member_client_is_reused_until_the_member_is_unreachable_or_its_url_changes() {
        let (clients, cluster) = (KeyClientCache::default(), view(vec![member(2, MemberRole::Voter, true)]));
        let endpoint = quorate_etcd::MemberEndpoint::direct("http://127.0.0.1:1");
        let client = KeyClient::new(MemberClient::connect(&endpoint).expect("a URL"));
        assert!(clients.selected_client_or_failed_member(&cluster).0.is_none());
        clients.insert(&cluster.id, MemberId(2), "http://10.0.0.2:2379".into(), &client);
        clients.select(&cluster.id, MemberId(2));
        assert!(clients.selected_client_or_failed_member(&cluster).0.is_some());
        let mut moved = cluster.clone();
        moved.members[0].client_urls = vec!["http://10.0.0.9:2379".into()];
        assert!(clients.selected_client_or_failed_member(&moved).0.is_none());
        client.mark_unreachable();
        let (selected, avoid) = clients.selected_client_or_failed_member(&cluster);
        assert!(selected.is_none() && avoid == Some(MemberId(2)));
    }

    fn problem_for(code: Code, message: &str) -> Problem {
        match etcd_error_to_problem(EtcdError::from(Status::new(code, message))) {
            CoreError::Problem(problem) => problem,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn maps_etcd_errors_to_actionable_problems() {
        let compacted = problem_for(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
        assert_eq!(compacted.kind, ProblemKind::Conflict);
        let full = problem_for(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
        assert!(full.kind == ProblemKind::Conflict && full.title.contains("except deletes"), "{full:?}");
        assert_eq!(problem_for(Code::PermissionDenied, "etcdserver: permission denied").kind, ProblemKind::Forbidden);
        assert_eq!(problem_for(Code::InvalidArgument, "etcdserver: request is too large").kind, ProblemKind::Invalid);
        assert_eq!(problem_for(Code::NotFound, "etcdserver: requested lease not found").kind, ProblemKind::Conflict);
        assert!(
            problem_for(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
                .message_for("revision")
                .is_some()
        );
        assert_eq!(problem_for(Code::Unavailable, "etcdserver: no leader").kind, ProblemKind::Unreachable);
    }
}
