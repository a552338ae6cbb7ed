use super::*;

const DOCKER: &str =
    ":INPUT ACCEPT [0:0]\n:FORWARD DROP [0:0]\n-A DOCKER -d 172.17.0.2/32 -p tcp --dport 2379 -j ACCEPT
    table ip filter {\nchain FORWARD {\ntype filter hook forward priority filter; policy drop;\n}\n}\n";
const CLIENT: &str = "ip saddr 10.0.0.9 tcp dport 2379 accept";

fn nft(rules: &str) -> String {
    format!(
        "table inet f {{ chain input {{ type filter hook input priority 0; policy drop;
         ct state established,related accept; iif \"lo\" accept; tcp dport 22 accept\n{rules}\n}}; }}\n"
    )
}

fn access(rules: &str) -> PortAccess {
    Ruleset::parse(rules).access(2379, &["10.0.0.2"])
}

#[test]
fn rule_for_a_client_is_understood_in_every_syntax() {
    for rules in [
        nft(CLIENT),
        nft("ip saddr { 10.0.0.1,\n 10.0.0.9, } tcp dport { 2379, 2380 } counter packets 7 bytes 9 accept"),
        nft("ip saddr 10.0.0.9 tcp dport 2379-2380 accept comment \"#7: do not drop; {\" # udp"),
        format!(
            "define app = 10.0.0.9\ndefine ports = {{ 2379 }}\n{}",
            nft("ip saddr $app \\\n tcp dport $ports accept")
        ),
        nft(
            "}\nset apps { type ipv4_addr\nelements = { 10.0.0.1,\n10.0.0.9 }\n}\nchain c { ip saddr @apps tcp dport 2379 accept",
        ),
        nft("") + "add rule inet f input " + CLIENT,
        "ip saddr != { 10.0.0.9 } tcp dport 2379 reject with icmp port-unreachable".into(),
        ":INPUT DROP [0:0]\n-A INPUT -s 10.0.0.9/32 -p tcp -m multiport --dports 80,2379:2380 -j ACCEPT".into(),
        "-A INPUT ! -s 10.0.0.9/32 -p tcp --dport 2379 -j DROP".into(),
        "-A INPUT -m set --match-set apps src -p tcp --dport 2379 -j ACCEPT\n-A INPUT -j DROP\nadd apps 10.0.0.9"
            .into(),
        "rule family=\"ipv4\" source address=\"10.0.0.9\" port port=\"2379\" protocol=\"tcp\" accept\nreject".into(),
        "firewalld work\nfirewalld   sources: 10.0.0.9\nfirewalld   services: ssh etcd-client\nreject".into(),
        "firewalld drop\nfirewalld \trule source address=\"10.0.0.9\" service name=\"etcd-client\" accept\nreject"
            .into(),
    ] {
        let without = rules.replace("10.0.0.9", "10.0.0.8");
        assert_eq!(access(&nft(CLIENT)).lost_in(&access(&rules)), None, "{rules}");

        let lost = access(&rules).lost_in(&access(&without)).expect(&rules);
        assert!(lost.starts_with("10.0.0.9") && lost.ends_with(" to port 2379"), "{lost}");
        assert_eq!(access(&rules).loss_at_boot(&access(&without)), Some(RuleLoss::Closes(lost)));
    }
}

#[test]
fn rules_that_come_and_go_change_nothing() {
    for churn in [
        DOCKER,
        "-A KUBE-NODEPORTS -p tcp --dport 2379 -j ACCEPT\n-A KUBE-FIREWALL -j DROP\n",
        "-A f2b-sshd -s 192.0.2.1/32 -j REJECT\n-A INPUT -s 192.0.2.2/32 -j DROP\n",
        "table inet f2b-table { chain c { tcp dport 0-65535 reject; }; }\n",
        "table inet t { chain c { type filter hook forward priority 0; policy drop; ip saddr 10.1.0.0/16 accept; }; }\n",
        "-A INPUT -i br-12ab -j ACCEPT\n-A INPUT -m conntrack --ctstate INVALID -j DROP\n",
        "-A INPUT -s 10.0.0.2/32 -p tcp --dport 5432 -j ACCEPT\n-A INPUT -p tcp --dport 5432 -j DROP\n",
        "tcp dport 22 counter packets 2379 bytes 2379 accept\n# tcp dport 2379 accept\n",
    ] {
        for rules in [String::new(), nft(CLIENT)] {
            assert_eq!(access(&format!("{churn}{rules}")), access(&rules), "{churn}");
        }
    }
}

#[test]
fn prediction_reports_certain_losses_and_the_comparison_reports_the_rest() {
    let network = nft("ip saddr 10.0.0.0/24 tcp dport 2379 accept");
    for (before, after, is_predicted, is_found) in [
        (DOCKER.to_owned(), nft(""), true, true),
        (String::new(), nft(CLIENT), true, true),
        (String::new(), network.clone(), false, false),
        (String::new(), nft("iifname eth1 accept"), false, false),
        (nft(CLIENT), network.clone(), false, false),
        (network.clone(), nft(CLIENT), true, true),
        (nft("tcp dport 2379 accept"), network, true, true),
        (nft("ip6 saddr fd00::9 tcp dport 2379 accept"), nft("ip6 saddr fd00::/64 accept"), false, false),
        (nft("ip saddr 10.0.0.2 accept"), nft(""), true, true),
        (nft("ip saddr 10.0.0.9 accept"), nft(""), false, true),
        (nft("iifname wg0 accept"), nft(""), false, true),
        (nft(CLIENT), nft("ip saddr @empty tcp dport 2379 accept"), false, true),
    ] {
        assert_eq!(access(&before).loss_at_boot(&access(&after)).is_some(), is_predicted, "{before} | {after}");
        assert_eq!(access(&before).lost_in(&access(&after)).is_some(), is_found, "{before} | {after}");
    }

    assert_eq!(access(&nft(CLIENT)).loss_at_boot(&access("")), Some(RuleLoss::Opens));
    assert_eq!(access(&nft("tcp dport 2379 accept")).loss_at_boot(&access("")), None, "it is already open");
    assert_eq!(access(&nft(CLIENT)).lost_in(&access("")), None);
    assert_eq!(access(DOCKER).loss_at_boot(&access("")), None);
}

#[test]
fn port_is_opened_with_the_tool_that_drops_incoming_packets() {
    let iptables =
        |ip: &str, ip6: &str| format!("family ip\n*filter\n{ip}\nCOMMIT\nfamily ip6\n*filter\n{ip6}\nCOMMIT\n");
    let chain = |names: [&str; 3]| Some(FirewallTool::Nftables(vec![names.map(str::to_owned)]));
    let input = || chain(["inet", "f", "input"]);
    for (rules, expected) in [
        (iptables(":INPUT DROP [0:0]", "") + &nft(""), Some(FirewallTool::Iptables)),
        (iptables("-A INPUT -j A\n-A A -g B\n-A B -j REJECT", ""), Some(FirewallTool::Iptables)),
        (iptables("-A INPUT -j A\n-A A -j A\n-A FORWARD -j B\n-A B -j DROP", ""), None),
        (iptables(":INPUT ACCEPT [0:0]\n:FORWARD DROP [0:0]", ":INPUT DROP [0:0]") + &nft(""), input()),
        (nft("").replace("inet f", "ip Guard"), chain(["ip", "Guard", "input"])),
        (nft("tcp dport vmap { 2380 : drop }").replace("policy drop", "policy accept"), input()),
        (nft("log prefix \"a drop here\"").replace("policy drop", "policy accept"), None),
        (nft("").replace("inet f", "ip6 f"), None),
        (nft("").replace("hook input", "hook output"), None),
        (nft("").replace("inet f", "inet $f"), None),
    ] {
        assert_eq!(Ruleset::parse(&rules).dropping_tool("ip"), expected, "{rules}");
    }
}
