//! The clients that closing plain HTTP, or enabling authentication, would cut off. A client is called moved or not
//! moved only on evidence.

#[cfg(test)]
mod tests;

use super::acceptance::PLAIN_HTTP_CLIENTS;
use super::plan::Check;
use crate::Timestamp;
use crate::clusters::patroni::leases::NodeLeases;
use crate::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use crate::etcd::auth::EtcdAuth;
use crate::keys::{Key, NamesKeys};
use crate::plural::pluralize;
use crate::redaction::HIDDEN;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most clients that one message names.
const MAX_NAMES: usize = 20;

/// What a sample of a connection's packets has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    Tls,
    Plain,
    /// Plain requests of Patroni, which follows the advertised HTTP URLs even if it has TLS settings.
    PlainPatroni,
    Idle,
    NotSampled,
}

/// A connection to a member's client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConnection {
    pub address: String,
    /// The registered host at the address; empty if there is none.
    pub host: String,
    /// The address and all others of that host, in lowercase.
    pub host_addresses: BTreeSet<String>,
    /// Empty unless the client runs on a member's host.
    pub program: String,
    pub traffic: Traffic,
}

/// Whether a client is ready for the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    /// The client would lose access.
    NotMoved,
    /// The console has no evidence.
    Unknown,
    /// The client keeps its access.
    Moved,
}

/// A Patroni node, or the connections of one program or address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SurveyedClient {
    /// All that is known about the client, such as `coredns on db2 (10.0.0.2)`.
    pub name: String,
    /// The address that the client connects from; empty if no connection of a Patroni node was found.
    pub address: String,
    /// The name of the Patroni node; null for any other client.
    pub patroni_node: Option<String>,
    /// Whether the client is ready.
    pub status: ClientStatus,
    /// The evidence, or why there is none.
    pub reason: String,
}

/// The clients of a cluster that serves HTTP and HTTPS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClientSurvey {
    /// The clients, those that have not moved first.
    pub clients: Vec<SurveyedClient>,
    /// The checks that failed, each as a sentence. Clients can be missing then.
    pub gaps: Vec<String>,
    /// The Patroni clusters, which must be paused while their nodes restart.
    pub patroni: Vec<PatroniCluster>,
    /// When the check began.
    pub checked_at: Timestamp,
}

impl ClientStatus {
    pub fn label(self) -> &'static str {
        match self {
            Self::NotMoved => "Not moved",
            Self::Unknown => "Cannot be determined",
            Self::Moved => "Moved",
        }
    }
}

impl ClientSurvey {
    /// Fails if a client is known not to have moved.
    pub fn check(&self) -> Option<Check> {
        let names = list_names(self.clients.iter().filter(|client| client.status == ClientStatus::NotMoved))?;
        let message = format!("These clients still use plain HTTP, and would lose access: {names}");
        Some(PLAIN_HTTP_CLIENTS.failure("", message, "Switch them to HTTPS and restart them first"))
    }
}

impl NamesKeys for ClientSurvey {
    fn hide_names(&mut self, is_visible: &dyn Fn(&Key) -> bool) {
        let hidden = self.patroni.extract_if(.., |cluster| !is_visible(&Key::raw(&cluster.scope.prefix())));
        let nodes: BTreeSet<String> = hidden.flat_map(|cluster| cluster.nodes).map(|node| node.name).collect();
        for client in &mut self.clients {
            if client.patroni_node.as_ref().is_some_and(|node| nodes.contains(node)) {
                (client.name, client.patroni_node) = (format!("Patroni node {HIDDEN}"), Some(HIDDEN.into()));
            }
        }
    }
}

/// `None` if there are no clients.
pub fn list_names<'a>(clients: impl Iterator<Item = &'a SurveyedClient>) -> Option<String> {
    let mut names = Vec::from_iter(clients.map(|client| client.name.clone()));
    if names.len() > MAX_NAMES {
        let more = names.split_off(MAX_NAMES).len();
        names.push(format!("and {more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// Judges the clients of a migration to TLS that began at `started_at`.
pub fn before_closing_http(
    connections: &[ClientConnection],
    patroni: &[PatroniCluster],
    leases: &NodeLeases,
    started_at: Timestamp,
) -> Vec<SurveyedClient> {
    let has_plain_patroni = connections.iter().any(|connection| connection.traffic == Traffic::PlainPatroni);
    judge(connections, patroni, |client| match client.node {
        Some((scope, node)) => client.node_transport(leases.has_restarted(scope, node, started_at), has_plain_patroni),
        None => client.transport(),
    })
}

/// Judges the clients while authentication is off. None is known to have moved: etcd checks no login then, and a
/// restart proves nothing, because Patroni also takes a login at a reload.
pub fn before_authentication(
    connections: &[ClientConnection],
    patroni: &[PatroniCluster],
    auth: &EtcdAuth,
) -> Vec<SurveyedClient> {
    let has_user = auth.users.iter().any(|user| Some(&user.name) != auth.console_user.as_ref());
    judge(connections, patroni, |client| {
        if client.node.map_or(has_user, |(scope, _)| !auth.writers(&Key::raw(&scope.prefix())).is_empty()) {
            (ClientStatus::Unknown, "etcd checks no login while authentication is off.".into())
        } else {
            (ClientStatus::NotMoved, "No etcd user would give it access.".into())
        }
    })
}

struct Client<'a> {
    node: Option<(&'a PatroniScope, &'a PatroniNode)>,
    connections: Vec<&'a ClientConnection>,
}

fn judge(
    connections: &[ClientConnection],
    patroni: &[PatroniCluster],
    verdict: impl Fn(&Client<'_>) -> (ClientStatus, String),
) -> Vec<SurveyedClient> {
    let nodes = Vec::from_iter(patroni.iter().flat_map(|it| it.nodes.iter().map(move |node| (&it.scope, node))));
    let mut others = BTreeMap::<(&str, &str), Vec<&ClientConnection>>::new();
    for connection in connections.iter().filter(|it| !nodes.iter().any(|(_, node)| it.may_belong_to(node))) {
        others.entry((connection.address.as_str(), connection.program_name())).or_default().push(connection);
    }

    let mut clients = Vec::new();
    for (scope, node) in nodes {
        let connections = connections.iter().filter(|connection| connection.may_belong_to(node)).collect();
        clients.push(Client { node: Some((scope, node)), connections });
    }
    clients.extend(others.into_values().map(|connections| Client { node: None, connections }));

    let mut judged = Vec::from_iter(clients.iter().map(|client| client.with(verdict(client))));
    judged.sort_by_key(|client| client.status);
    judged
}

impl ClientConnection {
    fn program_name(&self) -> &str {
        if self.program.is_empty() && self.traffic == Traffic::PlainPatroni { "patroni" } else { &self.program }
    }

    fn may_belong_to(&self, node: &PatroniNode) -> bool {
        let program = self.program.as_str();
        self.traffic != Traffic::Plain
            && (program.is_empty() || program.starts_with("patroni") || program.starts_with("python"))
            && node.addresses.iter().any(|address| self.host_addresses.contains(&address.to_ascii_lowercase()))
    }

    fn source(&self) -> String {
        let Self { address, host, .. } = self;
        let place = if host.is_empty() { address.clone() } else { format!("{host} ({address})") };
        match self.program_name() {
            "" => place,
            program => format!("{program} on {place}"),
        }
    }
}

impl Client<'_> {
    fn count(&self, traffic: Traffic) -> usize {
        self.connections.iter().filter(|connection| connection.traffic == traffic).count()
    }

    fn uses_only_tls(&self) -> bool {
        !self.connections.is_empty() && self.count(Traffic::Tls) == self.connections.len()
    }

    fn transport(&self) -> (ClientStatus, String) {
        let all = pluralize(self.connections.len() as u64, "connection");
        let (plain, tls) = (self.count(Traffic::Plain), self.count(Traffic::Tls));
        if plain > 0 {
            return (ClientStatus::NotMoved, format!("Plain traffic on {plain} of {all}."));
        }
        if self.uses_only_tls() {
            return (ClientStatus::Moved, format!("TLS on {tls} of {all}."));
        }

        let reason = if self.count(Traffic::PlainPatroni) > 0 {
            "Patroni uses the advertised HTTP URLs even if it has TLS settings.".to_owned()
        } else if self.count(Traffic::NotSampled) > 0 {
            format!("The traffic of {} of {all} could not be sampled.", self.count(Traffic::NotSampled))
        } else if tls > 0 {
            format!("TLS on {tls} of {all}, and no traffic on the rest.")
        } else {
            format!("No traffic on {all} during the check.")
        };
        (ClientStatus::Unknown, reason)
    }

    /// Patroni reads its endpoints and certificates only at its start, and cannot have started with HTTPS before the
    /// members served it. Only a proxy in between could have moved without a restart.
    fn node_transport(&self, has_restarted: Option<bool>, has_plain_patroni: bool) -> (ClientStatus, String) {
        let is_direct = if self.connections.is_empty() {
            has_plain_patroni
        } else {
            self.count(Traffic::PlainPatroni) > 0 || self.count(Traffic::Tls) == 0
        };
        let unknown = |reason: &str| (ClientStatus::Unknown, reason.to_owned());

        match has_restarted {
            Some(false) if is_direct => {
                (ClientStatus::NotMoved, "It has not restarted since the operation began.".to_owned())
            }
            _ if self.uses_only_tls() && !has_plain_patroni => self.transport(),
            Some(false) => unknown("It has not restarted since the operation began, but it may use a proxy."),
            Some(true) => unknown(
                "It has restarted. Its TLS settings are not visible, because Patroni uses the advertised HTTP URLs \
                 until they close.",
            ),
            None => {
                unknown("The console did not know this node when the operation began, so a restart is not visible.")
            }
        }
    }

    fn with(&self, (status, reason): (ClientStatus, String)) -> SurveyedClient {
        let first = self.connections.first();
        let name = match self.node {
            Some((scope, node)) => {
                let unidentified = self.connections.iter().find(|connection| connection.program_name().is_empty());
                let others =
                    unidentified.map(|connection| format!(" and any other program on {}", connection.source()));
                format!("Patroni node {} of {}{}", node.name, scope.name(), others.unwrap_or_default())
            }
            None => first.map(|connection| connection.source()).unwrap_or_default(),
        };
        let address = first.map(|connection| connection.address.clone()).unwrap_or_default();
        SurveyedClient { name, address, patroni_node: self.node.map(|(_, node)| node.name.clone()), status, reason }
    }
}
