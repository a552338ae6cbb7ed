//! Finds the clients whose endpoints lack a new member. Their configuration is not visible, so the only evidence is a
//! client that connects to each of several old members, and not to the new one.

#[cfg(test)]
mod tests;

use crate::operations::clients::ClientConnection;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::monitoring::findings::{Detail, Finding, FindingCode};
use quorate_domain::plural::join_with_and;
use quorate_domain::{Severity, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// gRPC waits up to 144 seconds before it dials a failed endpoint again.
const RECONNECT_MILLIS: u64 = 150_000;
/// How long the connections are read after a change of members.
const WATCH_MILLIS: u64 = 300_000;
/// kube-apiserver has a connection to each member for each type of resource, which makes about 60.
const MIN_API_SERVER_CONNECTIONS: usize = 20;
/// A member with less than a tenth of the usual connections has those of other programs at the same address.
const UNUSED_RATIO: usize = 10;
/// A watch and a connection for requests, to one member at a time.
const PATRONI_CONNECTIONS: usize = 2;

/// Whether a client of a cluster that serves Kubernetes is an API server. `program` is empty if it is unknown.
pub fn is_api_server(program: &str, connections_to_one_member: usize) -> bool {
    program == "kube-apiserver" || (program.is_empty() && connections_to_one_member >= MIN_API_SERVER_CONNECTIONS)
}

/// The name of each voter, by its peer address. A restore changes the IDs, and `enable_tls` the schemes.
pub type Voters = BTreeMap<String, String>;

pub fn voters_of(view: &ClusterView) -> Voters {
    let address = |urls: &[String]| Some(urls.first()?.split_once("://")?.1.to_owned());
    view.voters().filter_map(|member| Some((address(&member.peer_urls)?, member.name.clone()))).collect()
}

/// What the console knows about the endpoints of one cluster's clients.
#[derive(Default)]
pub struct EndpointUse {
    voters: Voters,
    /// The names of the voters that have joined recently.
    new_members: BTreeSet<String>,
    changed_at: Timestamp,
    /// Since when each client has avoided a new member.
    suspects: BTreeMap<String, Timestamp>,
    findings: Vec<Finding>,
}

/// The connections of one program, or of all unknown programs at one address.
struct Client<'a> {
    first: &'a ClientConnection,
    /// By the member's name.
    counts: BTreeMap<&'a str, usize>,
}

impl EndpointUse {
    /// Continues with the findings that were open before the console restarted.
    pub fn resume(findings: Vec<Finding>) -> Self {
        Self { findings, ..Self::default() }
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Ends the findings. The next change of members is checked again.
    pub fn dismiss(&mut self) {
        *self = Self { voters: std::mem::take(&mut self.voters), ..Self::default() };
    }

    /// Notes the current voters, and returns whether the connections must be read.
    pub fn follow(&mut self, voters: Voters, is_at_rest: bool, now: Timestamp) -> bool {
        if self.voters.is_empty() {
            self.voters.clone_from(&voters);
        }
        // Clients reconnect after each restart of a member, so the time starts again.
        if !is_at_rest || voters.is_empty() {
            self.suspects.clear();
            self.changed_at = now;
            return false;
        }

        for (_, name) in voters.iter().filter(|(address, _)| !self.voters.contains_key(*address)) {
            self.new_members.insert(name.clone());
            self.suspects.clear();
            self.changed_at = now;
        }
        self.voters = voters;
        if now.since(self.changed_at) > WATCH_MILLIS {
            self.new_members.clear();
        }
        !self.new_members.is_empty() || !self.findings.is_empty()
    }

    /// Updates the findings. `connections` are those of all members, each with the member's name.
    pub fn judge(&mut self, connections: &[(String, ClientConnection)], known: &ApplicationList, now: Timestamp) {
        let (suspects, open) = (std::mem::take(&mut self.suspects), std::mem::take(&mut self.findings));
        for (subject, client) in clients(connections) {
            let finding = open.iter().find(|finding| finding.subject == subject);
            let reported = finding.and_then(|finding| finding.details.first()).map_or(&[][..], |line| &line.members);
            let (new, old): (Vec<&String>, Vec<&String>) =
                self.voters.values().partition(|name| self.new_members.contains(*name) || reported.contains(name));

            let Some(usual) = old.iter().map(|name| client.count(name)).filter(|count| *count > 0).min() else {
                continue;
            };
            let unused =
                Vec::from_iter(new.into_iter().filter(|name| client.count(name) * UNUSED_RATIO < usual).cloned());
            let explained = client.patroni_nodes(known) * PATRONI_CONNECTIONS;
            let uses_all_old = old.len() > 1 && old.iter().all(|name| client.count(name) > explained);
            if unused.is_empty() || (finding.is_none() && !uses_all_old) {
                continue;
            }

            let since = suspects.get(&subject).copied().unwrap_or(now);
            if finding.is_some() || now.since(since) >= RECONNECT_MILLIS {
                self.findings.push(client.finding(subject, unused, known));
            } else {
                self.suspects.insert(subject, since);
            }
        }
    }
}

fn clients(connections: &[(String, ClientConnection)]) -> BTreeMap<String, Client<'_>> {
    let mut clients = BTreeMap::new();
    for (member, connection) in connections {
        let name = match connection.program.as_str() {
            "" => connection.address.clone(),
            program => format!("{program} on {}", connection.address),
        };
        let client = clients.entry(name).or_insert_with(|| Client { first: connection, counts: BTreeMap::new() });
        *client.counts.entry(member.as_str()).or_default() += 1;
    }
    clients
}

impl Client<'_> {
    fn count(&self, member: &str) -> usize {
        self.counts.get(member).copied().unwrap_or_default()
    }

    /// The number of Patroni nodes that can own some of the connections.
    fn patroni_nodes(&self, known: &ApplicationList) -> usize {
        let ClientConnection { program, host_addresses, .. } = self.first;
        if !(program.is_empty() || program.starts_with("patroni") || program.starts_with("python")) {
            return 0;
        }
        let nodes = known.patroni.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter(|node| node.addresses.iter().any(|it| host_addresses.contains(&it.to_ascii_lowercase()))).count()
    }

    fn finding(&self, subject: String, unused: Vec<String>, known: &ApplicationList) -> Finding {
        let (program, names) = (self.first.program.as_str(), join_with_and(&unused));
        let most = self.counts.values().copied().max().unwrap_or_default();
        let advice = match program {
            "kube-apiserver" => "Set --etcd-servers to the current members, and restart it.",
            _ if !known.kubernetes.is_empty() && is_api_server(program, most) => {
                "It is probably kube-apiserver: set --etcd-servers to the current members, and restart it."
            }
            "etcd proxy" => "Set its --endpoints to the current members, and restart it.",
            _ => "Check that its endpoints are the current members.",
        };
        let problem = format!("This client uses older members, but not {names}.");
        let mut finding = Finding::new(FindingCode::StaleEndpoints, Severity::Warning, problem)
            .with_subject(subject)
            .with_impact("It may lose etcd when the older members fail or leave.")
            .with_advice(advice);

        // `judge` reads the members from the first line, which an alert keeps through a restart of the console.
        finding.add_detail(Detail { members: unused, text: "new, and not used".into(), ..Detail::default() });
        let counts = Vec::from_iter(self.counts.iter().map(|(member, count)| format!("{count} to {member}")));
        finding.add_sentence(&format!("Connections: {}.", join_with_and(&counts)));
        if self.patroni_nodes(known) > 0 {
            finding.add_sentence(
                "Patroni on that host refreshes its members by itself, unless it has use_proxies or a proxy. Check \
                 that proxy and the host's other programs.",
            );
        }
        finding
    }
}
