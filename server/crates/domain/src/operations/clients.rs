//! The clients that closing plain HTTP, or enabling authentication, would cut off.

use super::acceptance::PLAIN_HTTP_CLIENTS;
use super::plan::Check;
use crate::Timestamp;
use crate::auth::private::NamesKeys;
use crate::clusters::patroni::PatroniCluster;
use crate::keys::Key;
use crate::redaction::HIDDEN;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most clients that one message names.
const MAX_NAMES: usize = 20;

/// Whether a client is ready for the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClientStatus {
    /// The client would lose access, or is a Patroni node of which no restart is visible.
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
    /// Fails if a client counts as not moved.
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
