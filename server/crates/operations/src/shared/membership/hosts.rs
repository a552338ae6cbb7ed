//! Decides whether a registered host is free to join.

use super::PlanningContext;
use quorate_domain::hosts::HostSummary;

/// Treats a host as free if its member is no longer in the cluster, as after `etcdctl member remove` or a removal that
/// was finished manually. Otherwise the host could never join again. The usual host checks still apply.
pub(super) fn free_host_if_member_removed(context: &PlanningContext, host: &mut HostSummary) {
    let has_member =
        context.members.iter().any(|member| member.host.as_ref().is_some_and(|member_host| member_host.id == host.id));
    let is_shared = host.clusters.len() > 1;
    if context.observation.is_ok() && !has_member && !is_shared && host.cluster.as_ref() == Some(&context.record.id) {
        host.cluster = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::ClusterId;

    #[test]
    fn host_of_an_externally_removed_member_can_join_again() {
        let mut context = sample::context(3, &[]);
        let (cluster_id, host) = (context.record.id.clone(), context.members[2].host.clone().expect("a host"));
        let is_free = |context: &PlanningContext, cluster: &ClusterId| {
            let mut host = HostSummary { cluster: Some(cluster.clone()), ..host.clone() };
            free_host_if_member_removed(context, &mut host);
            host.cluster.is_none()
        };
        assert!(!is_free(&context, &cluster_id), "the host has a member");
        context.members.pop();
        assert!(is_free(&context, &cluster_id));
        assert!(!is_free(&context, &ClusterId::from_random([8; 10])), "the host belongs to another cluster");
        context.observation = Err("no quorum".into());
        assert!(!is_free(&context, &cluster_id), "no member list");
    }
}
