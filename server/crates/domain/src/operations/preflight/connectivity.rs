//! Connectivity checks between members, and from the console to members. An open port and a refused connection both
//! pass, so the result does not depend on whether a process is listening yet.

use super::{check, pass_or};
use crate::hosts::PortReachability;
use crate::operations::plan::{Check, CheckKind, Verdict};

fn describe_reachability(reachability: PortReachability) -> &'static str {
    match reachability {
        PortReachability::Open => "open",
        PortReachability::Refused => "reachable, no listener yet",
        PortReachability::Filtered => "timed out after 2 s (filtered)",
        PortReachability::NoRoute => "no route",
    }
}

/// Returns the peer port check for one direction between two hosts.
pub fn port_check(from: &str, to: &str, port: u16, reachability: PortReachability) -> Check {
    check(
        CheckKind::PeerPort,
        &link_subject(from, to),
        pass_or(reachability.is_reachable(), Verdict::Fail),
        format!("port {port}: {}", describe_reachability(reachability)),
        "Open this port in the firewalls of both hosts and in the network between them",
    )
}

/// Returns the check of the console's direct connection to the client port on `host`.
pub fn client_port_check(host: &str, address: &str, port: u16, reachability: PortReachability) -> Check {
    check(
        CheckKind::ClientPort,
        host,
        pass_or(reachability.is_reachable(), Verdict::Fail),
        format!("{address} port {port} from the console: {}", describe_reachability(reachability)),
        "Open this port to the console, or connect to the members through SSH",
    )
}

/// Returns the check of SSH port forwarding to the member on `host`. `refusal` is sshd's reason for refusing it.
pub fn forwarding_check(host: &str, port: u16, refusal: Option<&str>) -> Check {
    check(
        CheckKind::Forwarding,
        host,
        pass_or(refusal.is_none(), Verdict::Fail),
        match refusal {
            None => format!("port {port} is reachable through SSH"),
            Some(reason) => format!("port {port} is not reachable through SSH: {reason}"),
        },
        "Install bash on the host, allow forwarding in its sshd_config (AllowTcpForwarding local), or \
         connect to the members directly",
    )
}

/// The subject of a [`port_check`].
pub fn link_subject(from: &str, to: &str) -> String {
    format!("{from} → {to}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_check_passes_if_the_connection_is_refused_and_fails_if_it_is_filtered() {
        assert_eq!(port_check("a", "b", 2380, PortReachability::Refused).verdict, Verdict::Pass);
        assert_eq!(port_check("a", "b", 2380, PortReachability::Filtered).verdict, Verdict::Fail);
    }

    #[test]
    fn client_port_and_forwarding_checks_fail_when_blocked() {
        let verdict = |reachability| client_port_check("a", "10.0.0.1", 2379, reachability).verdict;
        let all =
            [PortReachability::Open, PortReachability::Refused, PortReachability::Filtered, PortReachability::NoRoute];
        assert_eq!(all.map(verdict), [Verdict::Pass, Verdict::Pass, Verdict::Fail, Verdict::Fail]);
        let closed = forwarding_check("a", 2379, Some("administratively prohibited"));
        assert!(closed.advice.contains("AllowTcpForwarding") && closed.message.contains("prohibited"));
        assert_eq!(forwarding_check("a", 2379, None).verdict, Verdict::Pass);
    }
}
