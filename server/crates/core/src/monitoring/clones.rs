//! Finds a second machine that runs as a member, such as a cloned VM. An unknown address alone can be NAT or a port
//! monitor, so two processes must also compete for the member's Raft streams, or its peers must hear it while it is down.

use super::Monitoring;
use crate::error::CoreError;
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView};
use quorate_domain::monitoring::findings::{ClonedMember, Inspection};
use quorate_domain::names::split_url;
use quorate_remote::JournalStart;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// etcd logs this when a new connection takes over an open stream.
const TAKEOVERS: JournalStart =
    JournalStart::Matching { pattern: "closed (an existing )?TCP streaming connection", seconds: 20, lines: 100 };
/// A reconnecting member causes two. Competitors cause several each second.
const MIN_TAKEOVERS: usize = 20;
/// By then, the peers' metrics no longer include the last messages of the original.
const MIN_DOWN_MILLIS: u64 = 15_000;

/// The addresses in the output of `host_figures.sh`.
pub(super) fn peer_addresses(output: &str) -> Vec<String> {
    let addresses =
        output.lines().filter_map(|line| line.strip_prefix("peer=")?.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    addresses
        .map(|address| address.to_canonical())
        .filter(|address| !address.is_loopback())
        .map(|address| address.to_string())
        .collect()
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// `peers` has the sources of each member's peer connections, if they could be read.
    pub(super) async fn find_clone(
        &self,
        record: &ClusterRecord,
        view: &ClusterView,
        peers: Vec<Option<Vec<String>>>,
        result: &mut Inspection,
        is_full_inspection: bool,
    ) -> Result<(), CoreError> {
        if peers.iter().all(Option::is_none) {
            return Ok(());
        }
        let unknown = self.unknown_addresses(view, peers.iter().flatten().flatten().cloned().collect()).await?;
        let sees_unknown =
            |sources: &Option<Vec<String>>| sources.iter().flatten().any(|source| unknown.contains(source));
        let Some(witness) = peers.iter().position(sees_unknown) else {
            (result.unknown_peers, result.cloned_member) = (Vec::new(), None);
            return Ok(());
        };

        // The competition often ends with a crash of the original.
        let is_heard_while_stopped = |member: &&MemberView| {
            let has_lasted =
                member.verdict.down_since.is_some_and(|since| view.taken_at.since(since) >= MIN_DOWN_MILLIS);
            has_lasted && member.is_stopped(view.taken_at) && !member.verdict.witnesses.is_empty()
        };
        if let Some(member) = view.members.iter().find(is_heard_while_stopped) {
            result.cloned_member = Some(ClonedMember { member: member.name.clone(), addresses: unknown });
            return Ok(());
        }

        // Reading the log needs sudo, which hosts record. An address stays new until its takeovers could have shown.
        if unknown == result.unknown_peers && result.cloned_member.is_none() && !is_full_inspection {
            return Ok(());
        }
        let Ok(entries) = self.clusters.read_journal_entries(&record.members[witness], &TAKEOVERS).await else {
            return Ok(());
        };
        let takeovers = |id: String| {
            let mentions = [format!("\"remote-peer-id\":\"{id}\""), format!("with peer {id}")];
            entries.iter().filter(|entry| mentions.iter().any(|text| entry.message.contains(text))).count()
        };
        let cloned = view.members.iter().find(|member| takeovers(member.id.to_string()) >= MIN_TAKEOVERS);

        result.cloned_member =
            cloned.map(|member| ClonedMember { member: member.name.clone(), addresses: unknown.clone() });
        result.unknown_peers = if entries.is_empty() { unknown } else { Vec::new() };
        Ok(())
    }

    async fn unknown_addresses(
        &self,
        view: &ClusterView,
        mut addresses: BTreeSet<String>,
    ) -> Result<Vec<String>, CoreError> {
        for (address, _) in
            view.members.iter().flat_map(|member| &member.peer_urls).filter_map(|url| split_url(url).ok())
        {
            addresses.remove(&address);
        }
        for member in &view.members {
            if let Some(id) = member.host.as_ref().filter(|_| !addresses.is_empty())
                && let Some(facts) = self.store.host(id).await?.and_then(|host| host.facts)
            {
                addresses.retain(|address| !facts.addresses.contains(address));
            }
        }
        Ok(addresses.into_iter().collect())
    }
}
