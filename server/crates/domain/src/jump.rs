//! Hosts that are the way to others. Invariant: pure; a way has an end at a host that the console dials itself, and is at most
//! `MOST` hosts long, so whoever follows one can stop there. Following it with ssh is `remote`'s business.

use crate::{host::HostSummary, ids::HostId};

/// How many hosts may stand between the console and a host.
pub const MOST: usize = 3;

/// The hosts on the way to `host`, from the one beside it to the one that the console dials. A circle ends after
/// `MOST` + 1.
pub fn way<'a>(hosts: &'a [HostSummary], host: &HostSummary) -> Vec<&'a HostSummary> {
    let find = |id: &HostId| hosts.iter().find(|h| h.id == *id);
    let mut way: Vec<&HostSummary> = Vec::new();
    let mut next = host.jump.as_ref();
    while let Some(jump) = next.and_then(find) {
        way.push(jump);
        if way.len() > MOST {
            break;
        }
        next = jump.jump.as_ref();
    }
    way
}

/// The hosts that are reached through `id`, directly or through others.
pub fn behind<'a>(hosts: &'a [HostSummary], id: &HostId) -> Vec<&'a HostSummary> {
    hosts.iter().filter(|host| way(hosts, host).iter().any(|jump| jump.id == *id)).collect()
}

/// Whether `host` may be reached as it says it is. `hosts` are all that are registered; its own row there, if it has
/// one, does not count.
///
/// # Errors
/// Why not, for a person who chose the way.
pub fn check(hosts: &[HostSummary], host: &HostSummary) -> Result<(), String> {
    let Some(jump) = &host.jump else { return Ok(()) };
    if *jump == host.id {
        return Err(format!("{} cannot be its own jump host", host.name));
    }
    let mut then: Vec<HostSummary> = hosts.iter().filter(|known| known.id != host.id).cloned().collect();
    then.push(host.clone());
    let Some(first) = then.iter().find(|known| known.id == *jump) else {
        return Err("This host is no longer registered; select another jump host".into());
    };
    if way(&then, first).iter().any(|on| on.id == host.id) {
        return Err(format!(
            "{} is itself reached through {}, so it cannot be that host's jump host",
            first.name, host.name
        ));
    }
    let touched = |known: &HostSummary| known.id == host.id || way(&then, known).iter().any(|on| on.id == host.id);
    match then.iter().find(|known| touched(known) && way(&then, known).len() > MOST) {
        None => Ok(()),
        Some(far) => {
            Err(format!("{} would be reached through more than {MOST} jump hosts; use a shorter chain", far.name))
        }
    }
}

/// Why `host` cannot be forgotten while others are reached through it; none when no host is.
pub fn needed(hosts: &[HostSummary], host: &HostSummary) -> Option<String> {
    let through: Vec<&str> =
        hosts.iter().filter(|other| other.jump.as_ref() == Some(&host.id)).map(|other| other.name.as_str()).collect();
    let (verb, their) = if through.len() == 1 { ("is", "its") } else { ("are", "their") };
    (!through.is_empty())
        .then(|| format!("{} {verb} reached through {}; change {their} jump host first", through.join(", "), host.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::preflight::sample;

    fn id(n: u8) -> HostId {
        HostId::from_random([n; 10])
    }

    fn host(n: u8, jump: Option<u8>) -> HostSummary {
        HostSummary { id: id(n), name: format!("lab{n}"), jump: jump.map(id), ..sample::host() }
    }

    /// 4 is reached through 3, that through 2, that through 1; 5 directly.
    fn chain() -> Vec<HostSummary> {
        vec![host(1, None), host(2, Some(1)), host(3, Some(2)), host(4, Some(3)), host(5, None)]
    }

    fn names(hosts: &[&HostSummary]) -> Vec<String> {
        hosts.iter().map(|host| host.name.clone()).collect()
    }

    #[test]
    fn a_way_leads_from_the_host_to_the_console() {
        let hosts = chain();
        assert_eq!(names(&way(&hosts, &hosts[3])), ["lab3", "lab2", "lab1"]);
        assert_eq!(names(&way(&hosts, &hosts[4])), [""; 0]);
        assert_eq!(names(&behind(&hosts, &id(2))), ["lab3", "lab4"]);
        let circle = vec![host(1, Some(2)), host(2, Some(1))];
        assert_eq!(way(&circle, &circle[0]).len(), MOST + 1, "even a circle ends");
    }

    #[test]
    fn circles_and_long_ways_are_refused_in_words() {
        let hosts = chain();
        let refused = |n, jump| check(&hosts, &host(n, Some(jump))).expect_err("refused");
        assert!(refused(1, 1).contains("its own jump host"));
        assert!(refused(1, 4).starts_with("lab4 is itself reached through lab1"));
        assert!(refused(5, 4).starts_with("lab5 would be reached through more than 3 jump hosts"));
        assert!(
            refused(1, 5).starts_with("lab4 would be reached through more than 3 jump hosts"),
            "others move with it"
        );
        assert!(refused(5, 9).contains("no longer registered"));
        for (n, jump) in [(5, Some(3)), (4, Some(5)), (4, None), (6, Some(3))] {
            assert_eq!(check(&hosts, &host(n, jump)), Ok(()), "{n} {jump:?}");
        }
    }

    #[test]
    fn a_host_that_others_need_says_who() {
        let hosts = chain();
        assert_eq!(needed(&hosts, &hosts[3]), None);
        let said = needed(&hosts, &hosts[2]).expect("needed");
        assert_eq!(said, "lab4 is reached through lab3; change its jump host first");
        let two = [hosts, vec![host(6, Some(3))]].concat();
        assert!(needed(&two, &two[2]).is_some_and(|said| said.starts_with("lab4, lab6 are reached through lab3; ")));
    }
}
