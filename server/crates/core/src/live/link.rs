//! The connection to one member, kept open between ticks.
//!
//! At most one connection attempt runs at a time. It continues after a tick times out, so that a slow tunnel is ready
//! for a later tick.

use super::{EndpointResolver, MemberAddress};
use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use quorate_domain::MemberId;
use quorate_domain::clusters::{CONNECTING, ClusterRecord};
use quorate_etcd::{Consistency, EtcdError, LOGIN_TIMEOUT, MemberClient, MemberEndpoint, MemberList, StatusReply};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

type SharedConnectFuture = Shared<BoxFuture<'static, Result<MemberClient, String>>>;

pub(super) struct MemberLink {
    pub address: MemberAddress,
    record: Arc<ClusterRecord>,
    endpoints: Arc<dyn EndpointResolver>,
    connection: Mutex<Option<SharedConnectFuture>>,
    last_probe: Mutex<Instant>,
    /// Whether the last request over TLS timed out.
    tls_timed_out: AtomicBool,
}

#[quorate_macros::boxed_futures]
impl MemberLink {
    pub fn new(address: MemberAddress, record: Arc<ClusterRecord>, endpoints: Arc<dyn EndpointResolver>) -> Self {
        Self {
            address,
            record,
            endpoints,
            connection: Mutex::default(),
            last_probe: Mutex::new(Instant::now()),
            tls_timed_out: AtomicBool::new(false),
        }
    }

    /// Returns the member's status. `deadline` covers connecting and the request, but not a slow login.
    /// With etcd authentication enabled, a learner cannot authenticate clients, so the login goes through `voter`.
    /// A member without a leader cannot either, so its status comes from [`Self::metrics`] with `id` and `listener`.
    pub async fn status(
        &self,
        deadline: Duration,
        voter: Option<Arc<Self>>,
        id: Option<MemberId>,
        listener: Option<String>,
        probe_interval: Duration,
    ) -> Result<StatusReply, String> {
        // A distant member needs time for the handshakes too. It already shows as unreachable, so no alert is later.
        let deadline = if self.tls_timed_out.load(Ordering::Relaxed) { deadline * 3 } else { deadline };
        self.request(deadline, async |client| {
            let from_listener = Box::pin(self.listener_metrics(id, listener, deadline));
            let result = client.status_or_metrics(deadline, from_listener).await;
            if result.is_ok() {
                self.probe_new_connection_if_due(&client, probe_interval);
            }
            let needs_voter = result.as_ref().is_err_and(EtcdError::is_unsupported_by_learner);
            let Some(voter) = voter.filter(|_| needs_voter) else { return result };
            match timeout(deadline, voter.connect()).await {
                Ok(Ok(voter)) => client.learner_status(&voter, deadline).await,
                _ => result,
            }
        })
        .await
    }

    async fn listener_metrics(&self, id: Option<MemberId>, url: Option<String>, deadline: Duration) -> Option<String> {
        let url = url?;
        self.metrics(id, Some(url.as_str()), deadline).await.ok()
    }

    /// Tests that a new connection can be opened. An existing connection keeps working after a certificate expires or a
    /// firewall rule changes, and would hide the problem.
    fn probe_new_connection_if_due(&self, client: &MemberClient, interval: Duration) {
        let mut last_probe = self.last_probe.lock().unwrap_or_else(PoisonError::into_inner);
        if last_probe.elapsed() >= interval {
            *last_probe = Instant::now();
            let client = client.clone();
            tokio::spawn(async move { client.probe_new_connection().await });
        }
    }

    /// Returns the member list from this member's local state.
    pub async fn members(&self, deadline: Duration) -> Result<MemberList, String> {
        self.request(deadline, async |client| client.members(Consistency::Serializable, deadline).await).await
    }

    /// Returns the member's `/metrics`, from `listener` or else from its client URL. A failure does not reset the
    /// connection, which status requests also use. If `id` is known, the metrics of another member are an error.
    pub async fn metrics(
        &self,
        id: Option<MemberId>,
        listener: Option<&str>,
        deadline: Duration,
    ) -> Result<String, String> {
        let request = async {
            let client = match listener {
                Some(listener) => {
                    let endpoint = self.endpoints.metrics_endpoint(&self.record, &self.address, listener).await?;
                    MemberClient::connect(&endpoint).map_err(|e| e.to_string())?
                }
                None => self.connect().await?,
            };
            let text = match id {
                Some(id) => client.metrics_of_member(id, deadline).await,
                None => client.metrics(deadline).await,
            };
            text.map_err(|e| format!("{}: {e}", client.endpoint().url))
        };
        timeout(deadline, request).await.unwrap_or_else(|_| Err(EtcdError::Deadline { deadline }.to_string()))
    }

    async fn request<T>(
        &self,
        deadline: Duration,
        call: impl AsyncFnOnce(MemberClient) -> Result<T, EtcdError>,
    ) -> Result<T, String> {
        let connection = self.connect();
        let mut until = Instant::now() + deadline;
        let connected = timeout_at(until, connection.clone()).await.map_err(|_| CONNECTING.to_owned())?;
        let client = connected.inspect_err(|_| self.reset(&connection))?;
        if client.login_user().is_some() {
            // The client ends each request at its deadline, and waits longer only for a slow password check.
            until += LOGIN_TIMEOUT;
        }
        let uses_tls = client.endpoint().url.starts_with("https:");
        let result = timeout_at(until, call(client)).await.unwrap_or(Err(EtcdError::Deadline { deadline }));
        self.tls_timed_out.store(uses_tls && matches!(result, Err(EtcdError::Deadline { .. })), Ordering::Relaxed);
        if result.as_ref().is_err_and(EtcdError::is_unresponsive) {
            self.reset(&connection);
        }
        result.map_err(|e| e.to_string())
    }

    /// The client of the open connection, if there is one.
    pub fn client(&self) -> Option<MemberClient> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.peek()?.clone().ok()
    }

    fn connect(&self) -> SharedConnectFuture {
        let mut slot = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        slot.get_or_insert_with(|| {
            let (endpoints, record, address) = (self.endpoints.clone(), self.record.clone(), self.address.clone());
            let task = tokio::spawn(async move {
                let endpoint = endpoints.endpoint(&record, &address).await?;
                let client = MemberClient::connect(&endpoint).map_err(|e| e.to_string())?;
                client.open_tunnel().await;
                Ok(client)
            });
            let joined = async move { task.await.unwrap_or_else(|e| Err(format!("the connection task failed: {e}"))) };
            joined.boxed().shared()
        })
        .clone()
    }

    /// Makes the next request reconnect, unless another request has already replaced `failed_connection`.
    fn reset(&self, failed_connection: &SharedConnectFuture) {
        let mut slot = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        if slot.as_ref().is_some_and(|current| current.ptr_eq(failed_connection)) {
            *slot = None;
        }
    }
}

/// Connects directly to a member's recorded client URL, or to its first advertised URL if it is not recorded.
#[derive(Clone, Copy, Debug, Default)]
pub struct DirectEndpoints;

#[async_trait]
impl EndpointResolver for DirectEndpoints {
    async fn endpoint(&self, cluster: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String> {
        let recorded = cluster.members.iter().find(|m| match &member.host {
            Some(host) => m.host.as_ref() == Some(host) && m.name == member.name,
            None => m.name == member.name,
        });
        recorded
            .map(|m| &m.client_url)
            .or(member.client_urls.first())
            .map(MemberEndpoint::direct)
            .ok_or_else(|| "the member has not started yet".to_owned())
    }
}
