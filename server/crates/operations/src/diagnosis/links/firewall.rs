//! Finds the active firewall on a member's host, so that a finding can give the command that opens etcd's ports.

use crate::inspection::host::HostInventory;
use crate::planner::Planner;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::monitoring::diagnosis::{Firewall, FirewallTool};
use quorate_domain::names::split_url;
use quorate_remote::{Command, Host};
use quorate_rules::hosts::firewall::Ruleset;

#[quorate_macros::boxed_futures]
impl Planner {
    pub async fn active_firewall(&self, member: &ClusterMemberRecord) -> Option<Firewall> {
        let host = self.usable_host(member.host.as_ref()?).await.ok()?;
        read(&host, member, None).await
    }
}

/// `None` if the host has no firewall, or if it cannot be read. `known` has the kernel's rules, if they were just read.
pub(in crate::diagnosis) async fn read(
    host: &Host,
    member: &ClusterMemberRecord,
    known: Option<Ruleset>,
) -> Option<Firewall> {
    // The ports of a container that needs a route do not pass the host's input rules.
    let (address, peer_port) = split_url(&member.peer_url).ok().filter(|_| member.layout.route.is_none())?;
    let (_, client_port) = split_url(&member.client_url).ok()?;
    let is_ipv6 = address.contains(':');

    let manager = quorate_remote::firewall::detect(host, &address).await.ok()?;
    let tool = match manager.strip_prefix("firewalld ") {
        Some(zone) => FirewallTool::Firewalld { zone: zone.to_owned() },
        None if manager == "ufw" => FirewallTool::Ufw,
        None => {
            let rules = match known {
                Some(rules) => rules,
                None => HostInventory::read_kernel_rules(host, super::DEADLINE).await?,
            };
            rules.dropping_tool(if is_ipv6 { "ip6" } else { "ip" })?
        }
    };

    let connection = host.run(Command::new(["printenv", "SSH_CONNECTION"]).deadline(super::DEADLINE)).await.ok()?;
    let console = connection.text().split(' ').next().and_then(|address| address.parse().ok());
    Some(Firewall { tool, client_port, peer_port, is_ipv6, console })
}
