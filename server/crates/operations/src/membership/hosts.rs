//! Which registered host a member's URLs lead to, and which one no member has any more. Invariant: an address that every host has says
//! nothing of any.

use super::PlanningContext;
use quorate_domain::{
    host::HostSummary,
    names::{is_loopback, split_url},
};

/// Whether `url` is reached from its own host alone.
pub(crate) fn only_local(url: &str) -> bool {
    split_url(url).is_ok_and(|(host, _)| is_loopback(&host))
}

/// The registered host that has the address of one of `urls`.
pub(crate) fn host_of<'h>(hosts: &'h [HostSummary], urls: &[String]) -> Option<&'h HostSummary> {
    let addresses: Vec<String> =
        urls.iter().filter(|u| !only_local(u)).filter_map(|u| Some(split_url(u).ok()?.0)).collect();
    let own = |host: &HostSummary, address: &String| {
        host.address == *address || host.facts.as_ref().is_some_and(|facts| facts.addresses.contains(address))
    };
    hosts.iter().find(|host| addresses.iter().any(|address| own(host, address)))
}

/// Lets a host go that the console has down for a member which the cluster does not list any more: somebody removed it with etcdctl, or a
/// removal was handed over halfway. Else that host could never join again. What lies on it is looked at like anybody's.
pub(super) fn let_go(scene: &PlanningContext, host: &mut HostSummary) {
    let carries = scene.seats.iter().any(|seat| seat.host.as_ref().is_some_and(|of| of.id == host.id));
    if scene.seen.is_ok() && !carries && host.cluster.as_ref() == Some(&scene.record.id) {
        host.cluster = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::ClusterId;

    #[test]
    fn a_host_whose_member_somebody_else_removed_may_join_again() {
        let mut scene = sample::scene(3, &[]);
        let (own, host) = (scene.record.id.clone(), scene.seats[2].host.clone().expect("a host"));
        let free = |scene: &PlanningContext, of: &ClusterId| {
            let mut host = HostSummary { cluster: Some(of.clone()), ..host.clone() };
            let_go(scene, &mut host);
            host.cluster.is_none()
        };
        assert!(!free(&scene, &own), "it carries a member");
        scene.seats.pop();
        assert!(free(&scene, &own));
        assert!(!free(&scene, &ClusterId::from_random([8; 10])), "another cluster's");
        scene.seen = Err("no quorum".into());
        assert!(!free(&scene, &own), "nobody says who is in the cluster");
    }
}
