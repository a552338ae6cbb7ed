//! Keeps the connections to members open during one plan or one run of an operation.
//!
//! A new connection also tests the certificates, the login and the firewall. So the executor closes a connection when it
//! runs a command on the member's host or changes the credentials. The state is task-local, so callers pass nothing down.

use crate::plan::effect::{ClusterTarget, MemberTarget};
use quorate_domain::SecretId;
use quorate_domain::clusters::ConnectionMode;
use quorate_etcd::MemberClient;
use std::cell::RefCell;
use std::time::{Duration, Instant};

/// After a longer pause, the member's host may have rebooted unnoticed.
const MAX_IDLE: Duration = Duration::from_secs(10);

type Key = (MemberTarget, ConnectionMode, Option<SecretId>);

struct OpenClient {
    key: Key,
    client: MemberClient,
    used_at: Instant,
}

tokio::task_local! {
    static CLIENTS: RefCell<Vec<OpenClient>>;
}

pub(crate) fn scope<F: Future>(work: F) -> impl Future<Output = F::Output> {
    CLIENTS.scope(RefCell::default(), work)
}

fn key(cluster: &ClusterTarget, member: &MemberTarget) -> Key {
    (member.clone(), cluster.reach, cluster.access.clone())
}

fn with_clients<T>(access: impl FnOnce(&mut Vec<OpenClient>) -> T) -> Option<T> {
    CLIENTS.try_with(|clients| access(&mut clients.borrow_mut())).ok()
}

pub(crate) fn get(cluster: &ClusterTarget, member: &MemberTarget) -> Option<MemberClient> {
    let key = key(cluster, member);
    with_clients(|clients| {
        clients.retain(|open| open.used_at.elapsed() < MAX_IDLE);
        let open = clients.iter_mut().find(|open| open.key == key)?;
        open.used_at = Instant::now();
        Some(open.client.clone())
    })?
}

pub(crate) fn keep(cluster: &ClusterTarget, member: &MemberTarget, client: &MemberClient) {
    with_clients(|clients| {
        clients.push(OpenClient { key: key(cluster, member), client: client.clone(), used_at: Instant::now() })
    });
}

pub(crate) fn close(is_affected: impl Fn(&MemberTarget) -> bool) {
    with_clients(|clients| clients.retain(|open| !is_affected(&open.key.0)));
}
