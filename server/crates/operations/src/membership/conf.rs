//! `initial-cluster` on the members' hosts, as the guide keeps it. Invariant: only that setting and the state are changed; a
//! file that is not understood, or a host that is not reached, is said and left alone, because the setting only counts when
//! a member's data is lost.

use super::{PlanningContext, Seat};
use crate::{
    config::Change,
    effect::Place,
    plan::{Lane, Step},
    steps::{Part, begun},
};
use quorate_domain::{
    HostId, MemberId,
    plan::{Check, Verdict},
};

/// `initial-cluster` for the members that stay and those that come: `name=peer URL` by commas, in the order that people know.
pub(crate) fn initial_cluster(scene: &PlanningContext, without: &[MemberId], new: &[(String, String)]) -> String {
    let old = scene.staying(without).map(|seat| (seat.name(), seat.member().peer_url));
    let mut all: Vec<(String, String)> = old.collect();
    all.extend(new.iter().cloned());
    all.sort_by_key(|(name, _)| scene.record.members.iter().position(|m| m.name == *name).unwrap_or(usize::MAX));
    all.iter().map(|(name, url)| format!("{name}={url}")).collect::<Vec<_>>().join(",")
}

/// What clients use from then on, as `--endpoints` takes it. Learners serve no clients.
pub(crate) fn endpoints(scene: &PlanningContext, without: &[MemberId], new: &[String]) -> String {
    let serving = scene.staying(without).filter(|seat| super::votes(seat));
    let mut urls: Vec<String> = serving.map(Seat::usable_client_url).collect();
    urls.extend(new.iter().cloned());
    urls.join(",")
}

/// A lane for each member that stays whose configuration says something else, and what is to be said of the others; the hosts
/// that are written to.
pub(crate) fn update_others(
    scene: &PlanningContext,
    without: &[MemberId],
    wanted: &str,
    token: &str,
) -> (Option<Step>, Vec<Check>, Vec<HostId>) {
    let (mut lanes, mut checks, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
    for seat in scene.staying(without) {
        match set(seat, &as_existing(wanted), "other_configurations", token) {
            Ok(Some(lane)) => {
                lanes.push(lane);
                hosts.extend(seat.host.as_ref().map(|host| host.id.clone()));
            }
            Ok(None) => {}
            Err(why) => {
                let advice = format!(
                    "Set initial-cluster to {wanted} on this host manually. The setting takes effect only if \
                     the member loses its data"
                );
                let answer = format!("will not be updated: {why}");
                checks.push(Check::new("etcd_conf", seat.name(), Verdict::Warn, answer, advice));
            }
        }
    }
    let title = "Update initial-cluster on the other members";
    let step = (!lanes.is_empty()).then(|| Step::of("other_configurations", title, lanes));
    (step, checks, hosts)
}

/// The two settings that say who is in the cluster.
pub(crate) fn as_existing(initial_cluster: &str) -> [Change<'static>; 2] {
    [("initial-cluster", Some(initial_cluster.into())), ("initial-cluster-state", Some("existing".into()))]
}

/// A lane that applies `changes` to a member; `None` if they are in effect already. `step` names its marker on the host.
///
/// # Errors
/// As [`write`].
pub(crate) fn set(seat: &Seat, changes: &[Change], step: &str, token: &str) -> Result<Option<Lane>, String> {
    let Some((place, files)) = write(seat, changes, token)? else { return Ok(None) };
    let (note, never) = begun(token, step);
    Ok(Some(Lane { undo_unless: Some(never), ..Lane::at(place, note.then(files)) }))
}

/// The host of a member and the actions that apply `changes` there; `None` if they are in effect already.
///
/// # Errors
/// The host is unreachable, or the configuration cannot be read or changed.
pub(crate) fn write(seat: &Seat, changes: &[Change], token: &str) -> Result<Option<(Place, Part)>, String> {
    seat.reached.clone()?;
    let place = seat.place().ok_or("host not registered")?;
    let before = seat.config.as_ref()?;
    let after = before.with(changes)?;
    let sets_members = changes.iter().any(|(name, value)| *name == "initial-cluster" && value.is_some());
    if sets_members && !after.discovery().is_empty() {
        let path = &before.main_file().path;
        return Err(format!("{path} uses a discovery service, which cannot be combined with initial-cluster"));
    }
    Ok((after != *before).then(|| (place, after.write(before, token))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::sample;

    #[test]
    fn initial_cluster_is_not_written_next_to_a_discovery_service() {
        let mut seat = sample::scene(1, &[]).seats.remove(0);
        let wanted = as_existing("lab1=http://10.77.0.19:2380");
        sample::append(&mut seat, "discovery:\ndiscovery-fallback: proxy\ndiscovery-config: {}\n");
        assert!(write(&seat, &wanted, "tok").expect("no service is named").is_some());
        sample::append(&mut seat, "discovery-srv: example.net\n");
        assert!(write(&seat, &wanted, "tok").expect_err("refused").contains("discovery service"));
    }
}
