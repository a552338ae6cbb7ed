//! The list of hosts, kept right by the stream. Invariant: what changes is read once for all that changed in the same moment, however
//! many hosts the console looks at meanwhile.

use crate::{live::Live, rpc, session::Session};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Action, HostId,
    host::{HostSummary, Trust},
    live::LiveMessage,
};
use std::time::Duration;

/// For so long changes are gathered before they are read.
const GATHERED: Duration = Duration::from_millis(300);

/// What has to be read again.
#[derive(Default, PartialEq)]
struct Stale {
    all: bool,
    hosts: Vec<HostId>,
}

/// The list: a changed host is read again, and all of them when some changes may have been missed.
pub(crate) fn live_hosts(hosts: Vec<HostSummary>) -> RwSignal<Vec<HostSummary>> {
    let (all, stale, live) = (RwSignal::new(hosts), StoredValue::new(None), Live::get());
    let apply = move |message| {
        if let LiveMessage::HostChanged { host } = message {
            gather(all, stale, Some(host));
        }
    };
    live.keep_current(move || gather(all, stale, None), apply);
    all
}

/// The hosts that are `wanted` and answer over SSH. They are tested again after each change of a host.
pub(crate) fn reachable_hosts(wanted: fn(&HostSummary) -> bool) -> Signal<Vec<HostSummary>> {
    if !Session::get().may(Action::CheckHosts) {
        return Signal::stored(Vec::new());
    }
    let (all, reachable) = (live_hosts(Vec::new()), RwSignal::new(Vec::<HostId>::new()));
    let latest = StoredValue::new(0_u32);
    Effect::new(move |_| {
        let ids: Vec<HostId> =
            all.with(|all| all.iter().filter(|host| wanted(host)).map(|host| host.id.clone()).collect());
        if ids.is_empty() {
            return;
        }
        latest.update_value(|number| *number += 1);
        let number = latest.get_value();
        spawn_local(async move {
            if let Ok(found) = rpc::many_hosts::reachable_hosts(ids).await
                && latest.try_get_value() == Some(number)
            {
                reachable.set(found);
            }
        });
    });
    Signal::derive(move || {
        let shown = |host: &&HostSummary| wanted(host) && reachable.with(|ids| ids.contains(&host.id));
        all.with(|all| all.iter().filter(shown).cloned().collect())
    })
}

/// Notes that one host has to be read again, or all. `stale` is none while no reading is due or under way.
fn gather(all: RwSignal<Vec<HostSummary>>, stale: StoredValue<Option<Stale>>, host: Option<HostId>) {
    stale.try_update_value(|noted| {
        if noted.is_none() {
            read_soon(all, stale);
        }
        let noted = noted.get_or_insert_default();
        match host {
            Some(host) if noted.hosts.contains(&host) => {}
            Some(host) => noted.hosts.push(host),
            None => noted.all = true,
        }
    });
}

/// Reads what is stale, and only then what became so meanwhile: no slow answer takes the place of a newer one.
fn read_soon(all: RwSignal<Vec<HostSummary>>, stale: StoredValue<Option<Stale>>) {
    let read = async move {
        let Some(due) = stale.try_update_value(|noted| noted.replace(Stale::default())).flatten() else { return };
        if due.all {
            read_all(all).await;
        } else {
            read_some(all, due.hosts).await;
        }
        stale.try_update_value(|noted| {
            if noted.take_if(|noted| *noted == Stale::default()).is_none() {
                read_soon(all, stale);
            }
        });
    };
    set_timeout(move || spawn_local(read), GATHERED);
}

async fn read_all(all: RwSignal<Vec<HostSummary>>) {
    if let Ok(hosts) = rpc::hosts::hosts().await
        && all.try_with_untracked(|all| *all != hosts) == Some(true)
    {
        all.set(hosts);
    }
}

async fn read_some(all: RwSignal<Vec<HostSummary>>, ids: Vec<HostId>) {
    if let Ok(found) = rpc::many_hosts::some_hosts(ids.clone()).await {
        let _ = all.try_update(|all| replace(all, &ids, found));
    }
}

/// Reads some hosts again at once; those that are gone leave the list.
pub(crate) fn reread(all: RwSignal<Vec<HostSummary>>, ids: Vec<HostId>) {
    spawn_local(read_some(all, ids));
}

/// Puts what was `found` of `ids` into the list, which stays in the order of names.
fn replace(all: &mut Vec<HostSummary>, ids: &[HostId], found: Vec<HostSummary>) {
    all.retain(|known| !ids.contains(&known.id));
    all.extend(found);
    crate::order::sort_by_key(all, |host| host.name.to_lowercase());
}

/// Whatever a card or a line says of a host: it is made anew when this changes.
pub(crate) fn as_shown(host: &HostSummary) -> String {
    use quorate_domain::host::Contact;
    let (trust, keys) = match &host.trust {
        Trust::Trusted { keys, .. } => ("trusted", keys),
        Trust::Waiting { offered } => ("waiting", offered),
        Trust::Changed { offered, .. } => ("changed", offered),
    };
    let (at, reason) = match &host.contact {
        Contact::Never => (0, ""),
        Contact::Ok { at } => (at.0, ""),
        Contact::Failed { at, reason } => (at.0, reason.as_str()),
    };
    let facts = host.facts.as_ref().map_or(0, |facts| facts.taken_at.0);
    let claims = [host.cluster.as_ref().map(ToString::to_string), host.operation.as_ref().map(ToString::to_string)];
    let mut words = vec![host.id.to_string(), host.name.clone(), host.target(), trust.into(), reason.into()];
    words.extend(keys.iter().map(|key| key.fingerprint.clone()));
    words.extend(claims.into_iter().map(Option::unwrap_or_default));
    words.extend([at, facts].map(|millis| millis.to_string()));
    words.extend(host.labels.iter().cloned());
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn what_was_read_again_takes_its_place_and_what_is_gone_leaves() {
        let mut all = vec![sample::host(1), sample::host(2), sample::host(3)];
        let ids = [sample::host(1).id, sample::host(2).id, sample::host(4).id];
        let renamed = HostSummary { name: "LAB9".into(), ..sample::host(1) };
        replace(&mut all, &ids, vec![renamed, sample::host(4)]);
        assert_eq!(all.iter().map(|host| host.name.as_str()).collect::<Vec<_>>(), ["lab3", "lab4", "LAB9"]);
    }
}
