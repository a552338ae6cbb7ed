//! The host list, updated from the event stream. Changes are batched, so that checking many hosts at once causes a
//! single reload.

use crate::live::LiveStore;
use crate::rpc;
use crate::session::Session;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, HostId};
use std::time::Duration;

/// How long host changes are batched before the changed hosts are reloaded.
const BATCH_DELAY: Duration = Duration::from_millis(300);

/// The hosts that must be reloaded.
#[derive(Default, PartialEq)]
struct StaleHosts {
    all: bool,
    hosts: Vec<HostId>,
}

/// Returns a live host list. It reloads changed hosts, and all hosts if events may have been missed.
pub(crate) fn live_hosts(hosts: Vec<HostSummary>) -> RwSignal<Vec<HostSummary>> {
    let (host_list, stale, live) = (RwSignal::new(hosts), StoredValue::new(None), LiveStore::get());
    let apply = move |message| {
        if let LiveMessage::HostChanged { host } = message {
            mark_stale(host_list, stale, Some(host));
        }
    };
    live.keep_current(move || mark_stale(host_list, stale, None), apply);
    host_list
}

/// The hosts that match `include` and respond over SSH. Reachability is checked again after each host change.
pub(crate) fn reachable_hosts(include: fn(&HostSummary) -> bool) -> Signal<Vec<HostSummary>> {
    if !Session::get().can(Action::CheckHosts) {
        return Signal::stored(Vec::new());
    }
    let (host_list, reachable) = (live_hosts(Vec::new()), RwSignal::new(Vec::<HostId>::new()));
    let latest_request = StoredValue::new(0_u32);
    Effect::new(move |_| {
        let ids: Vec<HostId> = host_list
            .with(|host_list| host_list.iter().filter(|host| include(host)).map(|host| host.id.clone()).collect());
        if ids.is_empty() {
            return;
        }
        latest_request.update_value(|request_id| *request_id += 1);
        let request_id = latest_request.get_value();
        spawn_local(async move {
            if let Ok(reachable_ids) = rpc::bulk_hosts::reachable_hosts(ids).await
                && latest_request.try_get_value() == Some(request_id)
            {
                reachable.set(reachable_ids);
            }
        });
    });
    Signal::derive(move || {
        let is_listed = |host: &&HostSummary| include(host) && reachable.with(|ids| ids.contains(&host.id));
        host_list.with(|host_list| host_list.iter().filter(is_listed).cloned().collect())
    })
}

/// Marks one host as stale, or all hosts if `host` is `None`. `stale` is `None` while no reload is scheduled or
/// running.
fn mark_stale(host_list: RwSignal<Vec<HostSummary>>, stale: StoredValue<Option<StaleHosts>>, host: Option<HostId>) {
    stale.try_update_value(|pending| {
        if pending.is_none() {
            schedule_reload(host_list, stale);
        }
        let pending = pending.get_or_insert_default();
        match host {
            Some(host) if pending.hosts.contains(&host) => {}
            Some(host) => pending.hosts.push(host),
            None => pending.all = true,
        }
    });
}

/// Reloads the stale hosts after a delay. Reloads run one at a time, so that a slow response cannot overwrite a newer
/// one.
fn schedule_reload(host_list: RwSignal<Vec<HostSummary>>, stale: StoredValue<Option<StaleHosts>>) {
    let reload = async move {
        let Some(due) = stale.try_update_value(|pending| pending.replace(StaleHosts::default())).flatten() else {
            return;
        };
        if due.all {
            load_all_hosts(host_list).await;
        } else {
            load_hosts_by_id(host_list, due.hosts).await;
        }
        stale.try_update_value(|pending| {
            if pending.take_if(|pending| *pending == StaleHosts::default()).is_none() {
                schedule_reload(host_list, stale);
            }
        });
    };
    set_timeout(move || spawn_local(reload), BATCH_DELAY);
}

async fn load_all_hosts(host_list: RwSignal<Vec<HostSummary>>) {
    if let Ok(hosts) = rpc::hosts::hosts().await
        && host_list.try_with_untracked(|host_list| *host_list != hosts) == Some(true)
    {
        host_list.set(hosts);
    }
}

async fn load_hosts_by_id(host_list: RwSignal<Vec<HostSummary>>, ids: Vec<HostId>) {
    if let Ok(loaded) = rpc::bulk_hosts::hosts_by_id(ids.clone()).await {
        let _ = host_list.try_update(|host_list| replace_hosts(host_list, &ids, loaded));
    }
}

/// Reloads these hosts immediately. Hosts that no longer exist are removed from the list.
pub(crate) fn reload_hosts(host_list: RwSignal<Vec<HostSummary>>, ids: Vec<HostId>) {
    spawn_local(load_hosts_by_id(host_list, ids));
}

/// Replaces the hosts in `ids` with `loaded`, and keeps the list sorted by name.
fn replace_hosts(host_list: &mut Vec<HostSummary>, ids: &[HostId], loaded: Vec<HostSummary>) {
    host_list.retain(|host| !ids.contains(&host.id));
    host_list.extend(loaded);
    host_list.sort_by_key(|host| host.name.to_lowercase());
}

/// A list key that includes every displayed field, so that a card or row is rendered again when any of them changes.
pub(crate) fn render_key(host: &HostSummary) -> String {
    use quorate_domain::hosts::Contact;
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
    let cluster_and_operation =
        [host.cluster.as_ref().map(ToString::to_string), host.operation.as_ref().map(ToString::to_string)];
    let mut parts = vec![host.id.to_string(), host.name.clone(), host.target(), trust.into(), reason.into()];
    parts.extend(keys.iter().map(|key| key.fingerprint.clone()));
    parts.extend(host.clusters.iter().map(ToString::to_string));
    parts.extend(cluster_and_operation.into_iter().map(Option::unwrap_or_default));
    parts.extend([at, facts].map(|millis| millis.to_string()));
    parts.extend(host.labels.iter().cloned());
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn reloading_hosts_updates_their_rows_and_drops_deleted_hosts() {
        let mut host_list = vec![sample::host(1), sample::host(2), sample::host(3)];
        let ids = [sample::host(1).id, sample::host(2).id, sample::host(4).id];
        let renamed = HostSummary { name: "LAB9".into(), ..sample::host(1) };
        replace_hosts(&mut host_list, &ids, vec![renamed, sample::host(4)]);
        assert_eq!(host_list.iter().map(|host| host.name.as_str()).collect::<Vec<_>>(), ["lab3", "lab4", "LAB9"]);
    }
}
