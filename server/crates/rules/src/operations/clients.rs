//! The clients that closing plain HTTP, or enabling authentication, would cut off. A client is called moved or not
//! moved only on evidence.

#[cfg(test)]
mod tests;

use crate::clusters::patroni::leases::NodeLeases;
use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::etcd::auth::EtcdAuth;
use quorate_domain::keys::Key;
use quorate_domain::operations::clients::{ClientStatus, SurveyedClient};
use quorate_domain::plural::pluralize;
use std::collections::{BTreeMap, BTreeSet};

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
