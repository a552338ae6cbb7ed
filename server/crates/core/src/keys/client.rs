//! Which member is asked for keys, and what a person is told when it did not do. Invariant: a member is asked by its own
//! client; one that was silent is not asked again before another one was tried; what was dialled is kept, because a way
//! through SSH costs a second.

use super::edit::read::KeyReadError;
use crate::{
    context::OpenedSnapshots,
    error::CoreError,
    keys::Keys,
    live::{EndpointResolver, MemberAddress},
};
use quorate_domain::{
    ClusterId, MemberId, Problem, ProblemKind,
    cluster::{ClusterRecord, ClusterView, MemberRole, MemberView},
};
use quorate_etcd::{EtcdError, MemberClient};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;

/// How long a member has to prove that it is there, before it is chosen.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an election is given before another member is asked.
pub(super) const ELECTION_WAIT: Duration = Duration::from_millis(600);
/// How many members are tried for one choice.
const MAX_ATTEMPTS: usize = 3;

/// The client of one member, as it is used for keys. Clones are the same.
#[derive(Clone)]
pub(crate) struct KeyClient {
    client: MemberClient,
    unreachable: Arc<AtomicBool>,
}

impl KeyClient {
    /// Of a member that is not one of a cluster's.
    pub(crate) fn new(client: MemberClient) -> Self {
        Self { client, unreachable: Arc::default() }
    }

    /// The member.
    pub(crate) fn member(&self) -> &MemberClient {
        &self.client
    }

    /// Says that it did not answer: another member is chosen next, and this one is dialled anew.
    pub(crate) fn mark_unreachable(&self) {
        self.unreachable.store(true, Ordering::Relaxed);
    }

    fn is_unreachable(&self) -> bool {
        self.unreachable.load(Ordering::Relaxed)
    }
}

/// What was dialled, and which member each cluster's keys come from.
#[derive(Default)]
pub(super) struct KeyClientCache(Mutex<BTreeMap<ClusterId, ClusterConnections>>);

#[derive(Default)]
struct ClusterConnections {
    /// With the URL that was dialled.
    connected: BTreeMap<MemberId, (String, KeyClient)>,
    selected: Option<MemberId>,
}

impl KeyClientCache {
    pub(super) fn evict_cluster(&self, cluster: &ClusterId) {
        self.lock().remove(cluster);
    }

    /// The one to go on with, and the one not to begin with.
    fn selection(&self, view: &ClusterView) -> (Option<KeyClient>, Option<MemberId>) {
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

/// Whom to try, best first: voters that answer, those that do not lead before the one that does, and `avoid` last.
fn candidates(view: &ClusterView, avoid: Option<MemberId>) -> Vec<&MemberView> {
    let mut voters: Vec<&MemberView> = view.members.iter().filter(|m| m.role == MemberRole::Voter).collect();
    voters.sort_by_key(|m| (Some(m.id) == avoid, !m.is_healthy(), m.poll_failed(), Some(m.id) == view.leader));
    voters
}

impl Keys {
    /// What keys come from is called: a cluster, or an opened snapshot.
    pub(super) async fn key_source_name(&self, cluster: &ClusterId) -> Result<String, CoreError> {
        match self.opened.source(cluster) {
            Some((name, _)) => Ok(name),
            None => Ok(self.clusters.record_of(cluster).await?.name),
        }
    }

    /// The member that the keys of `cluster` come from; another one after it was [`KeyClient::silent`].
    ///
    /// # Errors
    /// `NotFound`; `Unreachable` when no voter answers.
    pub(crate) async fn key_client(&self, cluster: &ClusterId) -> Result<KeyClient, CoreError> {
        if let Some(client) = self.opened.client(cluster) {
            return client;
        }
        let view = self.clusters.view_of(cluster)?;
        let clients = &self.caches.clients;
        let (selected, avoid) = clients.selection(&view);
        if let Some(client) = selected {
            return Ok(client);
        }
        let record = self.clusters.record_of(cluster).await?;
        let mut problems = Vec::new();
        for member in candidates(&view, avoid).into_iter().take(MAX_ATTEMPTS) {
            let problem = match self.member_key_client(&record, member).await {
                Ok(client) => match client.member().status(PROBE_TIMEOUT).await {
                    Err(error) if error.is_unresponsive() => {
                        client.mark_unreachable();
                        error.to_string()
                    }
                    // Whoever refuses is there; what it is asked next says more.
                    _ => {
                        clients.select(cluster, member.id);
                        return Ok(client);
                    }
                },
                Err(reason) => reason,
            };
            problems.push(format!("{}: {problem}", member.name));
        }
        Err(Problem::new(ProblemKind::Unreachable, format!("No member of {} is reachable", view.name))
            .with_detail(problems.join("; "))
            .into())
    }

    /// The client of one member, dialled once.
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
        // Whoever asks may give up: the way is opened all the same, and is there the next time.
        let connect_task = tokio::spawn(async move {
            service.clusters.endpoint(&owned_record, &MemberAddress { name, host, client_urls }).await
        });
        let endpoint = connect_task.await.map_err(|e| format!("the connection task failed: {e}"))??;
        let client = MemberClient::connect(&endpoint).map_err(|e| e.to_string())?;
        let client = KeyClient::new(client);
        clients.insert(&record.id, member.id, url, &client);
        Ok(client)
    }

    /// Asks for something that changes nothing, and another member when one is silent or follows no leader.
    pub(super) async fn read_with_failover<T>(
        &self,
        cluster: &ClusterId,
        request: impl AsyncFnOnce(MemberClient) -> Result<T, EtcdError> + Clone,
    ) -> Result<T, CoreError> {
        Ok(self.try_read_with_failover(cluster, request).await?)
    }

    /// The same, for whoever wants to know what etcd said.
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

/// What a person is told when a member did not do what was asked about keys.
pub(crate) fn key_problem(error: EtcdError) -> CoreError {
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
    } else if error.is_too_large() {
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
            EtcdError::Refused { .. } | EtcdError::Malformed(_) => {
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
    use quorate_domain::{Timestamp, cluster::Reachability};
    use tonic::{Code, Status};

    fn member(id: u64, role: MemberRole, is_reachable: bool) -> MemberView {
        let unreachable = Reachability::Unreachable { since: Timestamp(1), reason: "connection refused".into() };
        MemberView {
            role,
            reachability: if is_reachable { Reachability::Answering } else { unreachable },
            last_seen: None,
            ..fixtures::member(id, 10_000)
        }
    }

    fn order(view: &ClusterView, avoid: Option<u64>) -> Vec<u64> {
        candidates(view, avoid.map(MemberId)).iter().map(|m| m.id.0).collect()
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
        assert_eq!(order(&cluster, None), [3, 1, 2]);
        assert_eq!(order(&cluster, Some(3)), [1, 2, 3], "whoever was silent just now comes last");
    }

    #[tokio::test]
    async fn selection_lasts_until_the_member_is_unreachable_or_its_url_changes() {
        let (clients, cluster) = (KeyClientCache::default(), view(vec![member(2, MemberRole::Voter, true)]));
        let endpoint = quorate_etcd::MemberEndpoint::direct("http://127.0.0.1:1");
        let client = KeyClient::new(MemberClient::connect(&endpoint).expect("a URL"));
        assert!(clients.selection(&cluster).0.is_none());
        clients.insert(&cluster.id, MemberId(2), "http://10.0.0.2:2379".into(), &client);
        clients.select(&cluster.id, MemberId(2));
        assert!(clients.selection(&cluster).0.is_some());
        let mut moved = cluster.clone();
        moved.members[0].client_urls = vec!["http://10.0.0.9:2379".into()];
        assert!(clients.selection(&moved).0.is_none());
        client.mark_unreachable();
        let (selected, avoid) = clients.selection(&cluster);
        assert!(selected.is_none() && avoid == Some(MemberId(2)));
    }

    fn problem_for(code: Code, message: &str) -> Problem {
        match key_problem(EtcdError::from(Status::new(code, message))) {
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
