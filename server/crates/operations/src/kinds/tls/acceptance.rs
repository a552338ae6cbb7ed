//! Checks that new connections work with a replaced certificate.

use super::Node;
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, MemberTarget, Run};
use crate::plan::steps::files::backup_path;

const PEERS_ACCEPT_SCRIPT: &str = include_str!("peers_accept.sh");
const PEERS_TIMEOUT_SECONDS: u32 = 120;
/// Short, because the member was healthy, and rejects new clients until the rollback.
const CLIENT_WAIT_SECONDS: u32 = 15;

pub fn new_client_check(cluster: &ClusterTarget, member: &MemberTarget) -> Action {
    let condition = Condition::AcceptsClient { cluster: cluster.clone(), member: member.clone() };
    Effect::Wait { condition, deadline_seconds: CLIENT_WAIT_SECONDS }.into()
}

/// Presents the peer certificate of `node` to the members that are not `down`; `None` if there is nothing to check.
/// It runs on the member's host, because etcd compares the certificate's names with the source address.
pub fn peer_check(node: &Node, cluster: &ClusterTarget, down: &[String], token: &str) -> Option<Action> {
    let pair = |certificate: &str, key: &str| node.config.path(certificate).zip(node.config.path(key));
    let (certificate, key) =
        pair("peer-client-cert-file", "peer-client-key-file").or_else(|| pair("peer-cert-file", "peer-key-file"))?;
    let previous = [backup_path(&certificate, token), backup_path(&key, token)];

    let peers = cluster.members.iter().filter(|peer| peer.name != node.name() && !down.contains(&peer.name));
    let urls: Vec<&str> = peers.map(|peer| peer.peer_url.as_str()).filter(|url| url.starts_with("https:")).collect();
    if urls.is_empty() {
        return None;
    }

    let command =
        ["/bin/sh", "-c", PEERS_ACCEPT_SCRIPT, "peers-accept", &certificate, &key, &previous[0], &previous[1]];
    Some(Run::new(command.into_iter().chain(urls)).with_timeout(PEERS_TIMEOUT_SECONDS).into())
}
