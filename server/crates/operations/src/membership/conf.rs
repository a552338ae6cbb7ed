//! `initial-cluster` on the members' hosts, as the guide keeps it. Invariant: only that setting and the state are changed; a
//! file that is not understood, or a host that is not reached, is said and left alone, because the setting only counts when
//! a member's data is lost.

use super::{PlanningContext, Seat};
use crate::{
    effect::Place,
    plan::{Lane, Step},
    steps::{Part, begun, files},
};
use quorate_domain::{
    HostId, MemberId,
    etcd_conf::{Setting, is_found_by_discovery, with_settings},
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
    let mut urls: Vec<String> = serving.map(|seat| seat.member().client_url).collect();
    urls.extend(new.iter().cloned());
    urls.join(",")
}

/// A lane for each member that stays whose etcd.conf says something else, and what is to be said of the others; the hosts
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
    let title = "Update initial-cluster in etcd.conf on the other members";
    let step = (!lanes.is_empty()).then(|| Step::of("other_configurations", title, lanes));
    (step, checks, hosts)
}

/// The two settings that say who is in the cluster.
pub(crate) fn as_existing(initial_cluster: &str) -> [(&'static str, Setting); 2] {
    let text = |value: &str| Setting::Text(value.to_owned());
    [("initial-cluster", text(initial_cluster)), ("initial-cluster-state", text("existing"))]
}

/// A lane that sets `settings` in a member's etcd.conf; none when they are so already. `step` names its note on the host.
///
/// # Errors
/// As [`write`].
pub(crate) fn set(seat: &Seat, settings: &[(&str, Setting)], step: &str, token: &str) -> Result<Option<Lane>, String> {
    let Some((place, file)) = write(seat, settings, token)? else { return Ok(None) };
    let (note, never) = begun(token, step);
    Ok(Some(Lane { undo_unless: Some(never), ..Lane::at(place, note.then(file)) }))
}

/// Where a member's etcd.conf is written and how it gets `settings`; none when it has them already.
///
/// # Errors
/// Why it is not written, in words: the host is not reached, or there is no file there that is understood.
pub(crate) fn write(seat: &Seat, settings: &[(&str, Setting)], token: &str) -> Result<Option<(Place, Part)>, String> {
    seat.reached.clone()?;
    let place = seat.place().ok_or("host not registered")?;
    let layout = seat.layout();
    layout.editable()?;
    let before = seat.conf.as_deref().ok_or_else(|| format!("{} not found", layout.conf))?;
    if is_found_by_discovery(before) && settings.iter().any(|(key, _)| *key == "initial-cluster") {
        return Err("etcd.conf uses a discovery service, which cannot be combined with initial-cluster".into());
    }
    let after = with_settings(before, settings)?;
    if after == before {
        return Ok(None);
    }
    Ok(Some((place, files::put(&seat.conf_path, &seat.conf_ownership, &after, Some(before), token))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::sample;

    #[test]
    fn a_configuration_that_is_linked_is_written_and_kept_where_it_lies() {
        let mut seat = sample::scene(1, &[]).seats.remove(0);
        seat.conf_path = "/srv/conf/etcd.yaml".into();
        let wanted = as_existing("lab1=http://10.77.0.19:2380");
        let (_, part) = write(&seat, &wanted, "tok").expect("it can be written").expect("a change");
        let done = serde_json::to_string(&(part.actions, part.undo)).expect("json");
        assert!(done.contains("/srv/conf/etcd.yaml") && done.contains("srv%conf%etcd.yaml"), "{done}");
        assert!(!done.contains(&seat.layout().conf), "the link stays as it is: {done}");
    }
}
