//! Keeps `initial-cluster` and `initial-cluster-state` up to date on the members' hosts.
//!
//! An unreadable file or unreachable host is only a warning, because these settings matter only if a member loses its
//! data.

use super::{ClusterMember, PlanningContext};
use crate::plan::config::SettingChange;
use crate::plan::effect::LaneLocation;
use crate::plan::steps::{ReversibleActions, start_marker};
use crate::plan::{Lane, Step};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::{HostId, MemberId};

/// The `initial-cluster` value for the remaining and new members, in inventory order.
pub(crate) fn initial_cluster(context: &PlanningContext, without: &[MemberId], new: &[(String, String)]) -> String {
    let old = context.remaining(without).map(|member| (member.name(), member.member_ref().peer_url));
    let mut peers: Vec<(String, String)> = old.collect();
    peers.extend(new.iter().cloned());
    peers.sort_by_key(|(name, _)| context.record.members.iter().position(|m| m.name == *name).unwrap_or(usize::MAX));
    peers.iter().map(|(name, url)| format!("{name}={url}")).collect::<Vec<_>>().join(",")
}

/// The client endpoints after the change, in `--endpoints` format. Learners are omitted because they serve no clients.
pub(crate) fn endpoints(context: &PlanningContext, without: &[MemberId], new: &[String]) -> String {
    let serving = context.remaining(without).filter(|member| super::is_voter(member));
    let mut urls: Vec<String> = serving.map(ClusterMember::usable_client_url).collect();
    urls.extend(new.iter().cloned());
    urls.join(",")
}

/// Plans the `initial-cluster` update on the remaining members. Returns the step, warnings for the members that cannot
/// be updated, and the affected hosts.
pub(crate) fn plan_initial_cluster_update(
    context: &PlanningContext,
    without: &[MemberId],
    initial_cluster: &str,
    token: &str,
) -> (Option<Step>, Vec<Check>, Vec<HostId>) {
    let (mut lanes, mut checks, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
    for member in context.remaining(without) {
        match settings_lane(member, &existing_cluster_settings(initial_cluster), "other_configurations", token) {
            Ok(Some(lane)) => {
                lanes.push(lane);
                hosts.extend(member.host.as_ref().map(|host| host.id.clone()));
            }
            Ok(None) => {}
            Err(reason) => {
                let advice = format!(
                    "Set initial-cluster to {initial_cluster} on this host manually. The setting takes effect only if \
                     the member loses its data"
                );
                let message = format!("will not be updated: {reason}");
                checks.push(Check::new(CheckKind::EtcdConf, member.name(), Verdict::Warn, message, advice));
            }
        }
    }
    let title = "Update initial-cluster on the other members";
    let step = (!lanes.is_empty()).then(|| Step::new("other_configurations", title, lanes));
    (step, checks, hosts)
}

pub(crate) fn existing_cluster_settings(initial_cluster: &str) -> [SettingChange<'static>; 2] {
    [("initial-cluster", Some(initial_cluster.into())), ("initial-cluster-state", Some("existing".into()))]
}

/// A lane that applies `changes` to a member; `None` if they are in effect already. `step` names its marker on the
/// host.
pub(crate) fn settings_lane(
    member: &ClusterMember,
    changes: &[SettingChange],
    step: &str,
    token: &str,
) -> Result<Option<Lane>, String> {
    let Some((location, files)) = settings_actions(member, changes, token)? else { return Ok(None) };
    let (marker, not_started) = start_marker(token, step);
    Ok(Some(Lane { undo_unless: Some(not_started), ..Lane::new(location, marker.then(files)) }))
}

/// The host of a member and the actions that apply `changes` there; `None` if they are in effect already.
pub(crate) fn settings_actions(
    member: &ClusterMember,
    changes: &[SettingChange],
    token: &str,
) -> Result<Option<(LaneLocation, ReversibleActions)>, String> {
    member.host_access.clone()?;
    let location = member.location().ok_or("host not registered")?;
    let before = member.config.as_ref()?;
    let after = before.with(changes)?;
    let sets_members = changes.iter().any(|(name, value)| *name == "initial-cluster" && value.is_some());
    if sets_members && !after.discovery().is_empty() {
        let path = &before.main_file().path;
        return Err(format!("{path} uses a discovery service, which cannot be combined with initial-cluster"));
    }
    Ok((after != *before).then(|| (location, after.write(before, token))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::membership::sample;

    #[test]
    fn initial_cluster_is_not_written_if_a_discovery_service_is_set() {
        let mut member = sample::context(1, &[]).members.remove(0);
        let changes = existing_cluster_settings("lab1=http://10.77.0.19:2380");
        sample::append(&mut member, "discovery:\ndiscovery-fallback: proxy\ndiscovery-config: {}\n");
        assert!(settings_actions(&member, &changes, "tok").expect("no service is named").is_some());
        sample::append(&mut member, "discovery-srv: example.net\n");
        assert!(settings_actions(&member, &changes, "tok").expect_err("refused").contains("discovery service"));
    }
}
