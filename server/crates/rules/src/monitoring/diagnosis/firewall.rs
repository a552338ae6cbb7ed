//! The command that opens a member's ports in the firewall of its host.

use super::HostCommand;
use quorate_domain::monitoring::diagnosis::{Firewall, FirewallTool};
use quorate_domain::shell::quote;
use std::net::IpAddr;

/// Admits only `peers`, which are addresses or names, and the console. etcd may have no authentication, so a port is
/// never opened to everybody.
pub fn open_ports_command(firewall: &Firewall, peers: &[String]) -> HostCommand {
    let Firewall { client_port, peer_port, .. } = *firewall;
    let peers = Vec::from_iter(peers.iter().filter_map(|peer| source(firewall, peer)));
    let console = firewall.console.and_then(|address| source(firewall, &address.to_string()));
    let clients = Vec::from_iter(peers.iter().cloned().chain(console.filter(|console| !peers.contains(console))));

    let rules = [(peer_port, peers), (client_port, clients)].into_iter().filter(|(_, sources)| !sources.is_empty());
    let lines =
        rules.map(|(port, sources)| format!("for ip in {}; do {}; done", sources.join(" "), rule(firewall, port)));

    let (tool, saving) = match firewall.tool {
        FirewallTool::Ufw => ("ufw", ""),
        FirewallTool::Firewalld { .. } => ("firewalld", ""),
        FirewallTool::Nftables(_) => ("nftables", ", and save the rules afterwards"),
        FirewallTool::Iptables => ("iptables", ", and save the rules afterwards"),
    };
    let purpose = format!(
        "open the ports {peer_port} and {client_port} in {tool}. Add your clients' addresses to the line for \
         {client_port}{saving}"
    );
    HostCommand { purpose, command: Vec::from_iter(lines).join("\n"), ..HostCommand::default() }
}

fn source(firewall: &Firewall, host: &str) -> Option<String> {
    let database = if firewall.is_ipv6 { "ahostsv6" } else { "ahostsv4" };
    match host.parse::<IpAddr>() {
        Ok(address) => (address.is_ipv6() == firewall.is_ipv6).then(|| address.to_string()),
        Err(_) => Some(format!("$(getent {database} -- {} | cut -d' ' -f1 | sort -u)", quote(host))),
    }
}

/// The rule goes before any rule that drops the packet.
fn rule(firewall: &Firewall, port: u16) -> String {
    let (family, protocol, iptables) =
        if firewall.is_ipv6 { ("ipv6", "ip6", "ip6tables") } else { ("ipv4", "ip", "iptables") };
    match &firewall.tool {
        FirewallTool::Ufw => format!("sudo ufw prepend allow from $ip to any port {port} proto tcp"),
        FirewallTool::Firewalld { zone } => {
            // A reload would discard the host's other runtime rules.
            let rule = format!("rule family={family} source address=$ip port port={port} protocol=tcp accept");
            let add = format!("sudo firewall-cmd $scope --zone={} --add-rich-rule=\"{rule}\"", quote(zone));
            format!("for scope in '' --permanent; do {add}; done")
        }
        FirewallTool::Nftables(chains) => {
            let insert = |chain: &[String; 3]| {
                let chain = chain.each_ref().map(|word| quote(word)).join(" ");
                format!("sudo nft insert rule {chain} {protocol} saddr $ip tcp dport {port} accept")
            };
            Vec::from_iter(chains.iter().map(insert)).join("; ")
        }
        FirewallTool::Iptables => format!("sudo {iptables} -I INPUT -s $ip -p tcp --dport {port} -j ACCEPT"),
    }
}

#[test]
fn both_ports_are_opened_only_to_the_peers_and_the_console() {
    let command = |tool, peer: &str| {
        let console = "10.0.0.9".parse().ok();
        open_ports_command(
            &Firewall { tool, client_port: 2379, peer_port: 2380, is_ipv6: false, console },
            &[peer.into()],
        )
        .command
    };
    assert_eq!(
        command(FirewallTool::Ufw, "10.0.0.2"),
        "for ip in 10.0.0.2; do sudo ufw prepend allow from $ip to any port 2380 proto tcp; done\n\
         for ip in 10.0.0.2 10.0.0.9; do sudo ufw prepend allow from $ip to any port 2379 proto tcp; done"
    );

    let chain = ["inet", "filter", "input"].map(str::to_owned);
    for (tool, rule) in [
        (FirewallTool::Firewalld { zone: "a b".into() }, "--zone='a b' --add-rich-rule=\"rule family=ipv4 source"),
        (FirewallTool::Nftables(vec![chain]), "nft insert rule inet filter input ip saddr $ip tcp dport 2379 accept"),
        (FirewallTool::Iptables, "iptables -I INPUT -s $ip -p tcp --dport 2380 -j ACCEPT"),
    ] {
        let command = command(tool, "db2;id");
        assert!(command.contains(rule) && command.contains("getent ahostsv4 -- 'db2;id' |"), "{command}");
    }
}
