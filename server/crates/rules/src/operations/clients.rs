//! The clients that closing plain HTTP, or enabling authentication, would cut off. A client is called moved only on
//! evidence. Patroni's primary is at stake, so a Patroni node also needs evidence to pass before plain HTTP closes.

#[cfg(test)]
mod tests;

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

/// Judges the clients of a migration to TLS. `has_restarted` says whether a node's process is younger than the
/// migration, or `None` if the process is not visible.
pub fn before_closing_http(
    connections: &[ClientConnection],
    patroni: &[PatroniCluster],
    has_restarted: impl Fn(&PatroniNode) -> Option<bool>,
) -> Vec<SurveyedClient> {
    let has_plain_patroni = connections.iter().any(|connection| connection.traffic == Traffic::PlainPatroni);
    // Such a node can be behind NAT, and Patroni's traffic from any other address can then be its own.
    let mut nodes = patroni.iter().flat_map(|cluster| &cluster.nodes);
    let has_unconnected_node = nodes.any(|node| !connections.iter().any(|connection| connection.may_belong_to(node)));

    judge(connections, patroni, |client| match client.node {
        Some((_, node)) => client.node_transport(has_restarted(node), has_plain_patroni),
        None if client.count(Traffic::PlainPatroni) > 0 && !has_unconnected_node => {
            (ClientStatus::NotMoved, "Plain traffic of a Patroni node that the console has not found in etcd.".into())
        }
        None => client.transport(),
    })
}

/// Judges the clients while authentication is off. No v3 client is known to have moved: etcd checks no login then,
/// and a restart proves nothing, because Patroni also takes a login at a reload.
pub fn before_authentication(
    connections: &[ClientConnection],
    patroni: &[PatroniCluster],
    auth: &EtcdAuth,
) -> Vec<SurveyedClient> {
    let has_user = auth.users.iter().any(|user| Some(&user.name) != auth.console_user.as_ref());
    judge(connections, patroni, |client| {
        if client.node.is_some_and(|(scope, _)| scope.uses_v2_api) {
            (ClientStatus::Moved, "It uses the v2 API, to which this authentication does not apply.".into())
        } else if client.node.map_or(has_user, |(scope, _)| !auth.writers(&Key::raw(&scope.prefix())).is_empty()) {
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
    /// members served it.
    fn node_transport(&self, has_restarted: Option<bool>, has_plain_patroni: bool) -> (ClientStatus, String) {
        if self.uses_only_tls() && !has_plain_patroni {
            return self.transport();
        }
        let (status, reason) = match has_restarted {
            Some(true) => (
                ClientStatus::Unknown,
                "It has restarted. Its TLS settings are not visible, because Patroni uses the advertised HTTP URLs \
                 until they close.",
            ),
            Some(false) => (ClientStatus::NotMoved, "It has not restarted since the operation began."),
            None => (
                ClientStatus::NotMoved,
                "No restart is visible, because no registered host shows its process. If you have restarted it with \
                 TLS settings, register its host or accept the check.",
            ),
        };
        (status, reason.to_owned())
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
