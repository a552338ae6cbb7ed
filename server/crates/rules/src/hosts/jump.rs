//! Jump host chains. A chain ends at a host that the console connects to directly, and has at most `MAX_JUMP_HOSTS`
//! hosts. `remote` makes the SSH connections.

use quorate_domain::hosts::HostSummary;
use quorate_domain::ids::HostId;

/// Maximum number of jump hosts between the console and a host.
pub const MAX_JUMP_HOSTS: usize = 3;

/// Returns the jump hosts of `host`, starting with its own jump host and ending with the host that the console connects
/// to directly. A cycle is truncated after `MAX_JUMP_HOSTS` + 1 hosts.
pub fn jump_chain<'a>(hosts: &'a [HostSummary], host: &HostSummary) -> Vec<&'a HostSummary> {
    let find = |id: &HostId| hosts.iter().find(|h| h.id == *id);
    let mut chain: Vec<&HostSummary> = Vec::new();
    let mut next = host.jump.as_ref();
    while let Some(jump) = next.and_then(find) {
        chain.push(jump);
        if chain.len() > MAX_JUMP_HOSTS {
            break;
        }
        next = jump.jump.as_ref();
    }
    chain
}

/// Returns the hosts that are reached through `id`, directly or indirectly.
pub fn hosts_behind<'a>(hosts: &'a [HostSummary], id: &HostId) -> Vec<&'a HostSummary> {
    hosts.iter().filter(|host| jump_chain(hosts, host).iter().any(|jump| jump.id == *id)).collect()
}

/// Validates the jump host of `host`. `hosts` are all registered hosts; a stored entry for `host` itself is ignored.
pub fn check_jump_host(hosts: &[HostSummary], host: &HostSummary) -> Result<(), String> {
    let Some(jump) = &host.jump else { return Ok(()) };
    if *jump == host.id {
        return Err(format!("{} cannot be its own jump host", host.name));
    }
    let mut updated: Vec<HostSummary> = hosts.iter().filter(|other| other.id != host.id).cloned().collect();
    updated.push(host.clone());
    let Some(first) = updated.iter().find(|other| other.id == *jump) else {
        return Err("This host is no longer registered; select another jump host".into());
    };
    if jump_chain(&updated, first).iter().any(|hop| hop.id == host.id) {
        return Err(format!(
            "{} is itself reached through {}, so it cannot be that host's jump host",
            first.name, host.name
        ));
    }
    let is_affected =
        |other: &HostSummary| other.id == host.id || jump_chain(&updated, other).iter().any(|hop| hop.id == host.id);
    match updated.iter().find(|other| is_affected(other) && jump_chain(&updated, other).len() > MAX_JUMP_HOSTS) {
        None => Ok(()),
        Some(too_deep) => Err(format!(
            "{} would be reached through more than {MAX_JUMP_HOSTS} jump hosts; use a shorter chain",
            too_deep.name
        )),
    }
}

/// Returns the reason why `host` cannot be removed, if other hosts use it as their jump host.
pub fn removal_blocker(hosts: &[HostSummary], host: &HostSummary) -> Option<String> {
    let dependents: Vec<&str> =
        hosts.iter().filter(|other| other.jump.as_ref() == Some(&host.id)).map(|other| other.name.as_str()).collect();
    let (verb, pronoun) = if dependents.len() == 1 { ("is", "its") } else { ("are", "their") };
    (!dependents.is_empty()).then(|| {
        format!("{} {verb} reached through {}; change {pronoun} jump host first", dependents.join(", "), host.name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u8) -> HostId {
        HostId::from_random([n; 10])
    }

    fn host(n: u8, jump: Option<u8>) -> HostSummary {
        HostSummary { id: id(n), name: format!("lab{n}"), jump: jump.map(id), ..quorate_domain::fixtures::host() }
    }

    /// Host 4 is reached through 3, 3 through 2, and 2 through 1. Host 5 is reached directly.
    fn chained_hosts() -> Vec<HostSummary> {
        vec![host(1, None), host(2, Some(1)), host(3, Some(2)), host(4, Some(3)), host(5, None)]
    }

    fn names(hosts: &[&HostSummary]) -> Vec<String> {
        hosts.iter().map(|host| host.name.clone()).collect()
    }

    #[test]
    fn jump_hosts_are_listed_in_order_from_the_target_host_to_the_console() {
        let hosts = chained_hosts();
        assert_eq!(names(&jump_chain(&hosts, &hosts[3])), ["lab3", "lab2", "lab1"]);
        assert_eq!(names(&jump_chain(&hosts, &hosts[4])), [""; 0]);
        assert_eq!(names(&hosts_behind(&hosts, &id(2))), ["lab3", "lab4"]);
        let cycle = vec![host(1, Some(2)), host(2, Some(1))];
        assert_eq!(jump_chain(&cycle, &cycle[0]).len(), MAX_JUMP_HOSTS + 1, "a cycle is truncated");
    }

    #[test]
    fn rejects_jump_cycles_and_long_chains() {
        let hosts = chained_hosts();
        let error = |n, jump| check_jump_host(&hosts, &host(n, Some(jump))).expect_err("refused");
        assert!(error(1, 1).contains("its own jump host"));
        assert!(error(1, 4).starts_with("lab4 is itself reached through lab1"));
        assert!(error(5, 4).starts_with("lab5 would be reached through more than 3 jump hosts"));
        assert!(
            error(1, 5).starts_with("lab4 would be reached through more than 3 jump hosts"),
            "the chains of dependent hosts also get longer"
        );
        assert!(error(5, 9).contains("no longer registered"));
        for (n, jump) in [(5, Some(3)), (4, Some(5)), (4, None), (6, Some(3))] {
            assert_eq!(check_jump_host(&hosts, &host(n, jump)), Ok(()), "{n} {jump:?}");
        }
    }

    #[test]
    fn jump_host_removal_error_lists_the_dependent_hosts() {
        let hosts = chained_hosts();
        assert_eq!(removal_blocker(&hosts, &hosts[3]), None);
        let message = removal_blocker(&hosts, &hosts[2]).expect("a removal blocker");
        assert_eq!(message, "lab4 is reached through lab3; change its jump host first");
        let with_second_dependent = [hosts, vec![host(6, Some(3))]].concat();
        assert!(
            removal_blocker(&with_second_dependent, &with_second_dependent[2])
                .is_some_and(|message| message.starts_with("lab4, lab6 are reached through lab3; "))
        );
    }
}
