//! The page of one host: readiness checks, facts and history.
//!
//! A changed host key or a failed connection is shown above the facts, because the facts are then out of date.

mod history;

use crate::components::clusters::pending_operation;
use crate::components::display::labels::{SaveLabels, label_form, label_list};
use crate::components::display::{Cell, Note, ProblemBox, Tone, badge, fact_list, time, titled_panel};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, open_dialog_button};
use crate::components::hosts::host_tasks::host_tasks;
use crate::components::hosts::trust;
use crate::components::layout::{Dialog, Toasts};
use crate::components::operations::checks;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::pages::hosts::host_edit::EditDialog;
use crate::pages::hosts::host_state;
use crate::pages::hosts::install_key::InstallKeyDialog;
use crate::pages::{browser_tab_title, load_by_path_id};
use crate::rpc::hosts::{ConnectionOptions, HostPage};
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::hosts::packages::Packages;
use quorate_domain::hosts::{Contact, Elevation, EtcdFacts, HostFacts, HostSummary, Trust};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, HostId, SshKeyId};
use std::sync::Arc;

#[component]
pub(crate) fn Host() -> AnyView {
    load(load_by_path_id("host", rpc::hosts::host), page)
}

fn page(initial: HostPage) -> AnyView {
    let id = initial.host.id.clone();
    let events = RwSignal::new(initial.events.clone());
    let page = RwSignal::new(initial);
    let refresh = {
        let id = id.clone();
        Callback::new(move |()| {
            let id = id.clone();
            spawn_local(async move {
                if let Ok(updated) = rpc::hosts::host(id).await {
                    let _ = events.try_update(|events| history::merge(events, updated.events.clone()));
                    let _ = page.try_set(updated);
                }
            });
        })
    };
    let host_id = id.clone();
    let reload = move || _ = refresh.try_run(());
    LiveStore::get().keep_current(reload, move |message| {
        if matches!(message, LiveMessage::HostChanged { host } if host == host_id) {
            reload();
        }
    });
    let host = memo(move || page.with(|p| p.host.clone()));
    let check_results = memo(move || page.with(|p| p.checks.clone()));
    let tasks = memo(move || page.with(|p| p.tasks.clone()));
    let connection_mode_options = memo(move || page.with(|p| (p.jump_hosts.clone(), p.keys.clone())));
    let live = LiveStore::get();
    let clusters = memo(move || {
        let name = |id: &ClusterId| live.cluster(id).map(|view| view.with(|view| view.name.clone()));
        host.with(|h| h.clusters.iter().map(name).collect::<Vec<Option<String>>>())
    });
    let state = move || {
        let (tone, text) = host.with(host_state);
        badge(tone, text)
    };
    view! {
        {browser_tab_title(move || host.with(|h| h.name.clone()))}
        <header class="page-head">
            <h1 translate="no">{move || host.with(|h| h.name.clone())}</h1>
            <div class="page-actions"><HostActions host=host connection_mode_options=connection_mode_options refresh=refresh/></div>
            <p class="host-line" role="status"><code>{move || host.with(HostSummary::target)}</code>" "{move || state()}</p>
        </header>
        {label_list(memo(move || host.with(|h| h.labels.clone())))}
        {maintenance_banner(id.clone())}
        {move || trust::trust_card(&host.get(), refresh)}
        {move || host.with(connection_error_note)}
        {host_tasks(tasks, refresh)}
        <div class="columns">
            <div>
                <section class="panel" aria-label="Checks">
                    <h2>"Checks"</h2>
                    {move || check_results.with(|check_results| if check_results.is_empty() {
                        view! { <p class="muted">"Checks run after the host key is trusted and the console has connected."</p> }.boxed()
                    } else {
                        checks::check_list(check_results, false)
                    })}
                </section>
                {history::panel(id, events)}
            </div>
            {titled_panel("Facts", move || connection_mode_options.with(|connection_mode_options| host.with(|host| facts(host, connection_mode_options, clusters.get()))))}
        </div>
    }
    .boxed()
}

/// The operation that has taken the host down, with the button that ends the maintenance.
fn maintenance_banner(host: HostId) -> AnyView {
    let live = LiveStore::get();
    let id = memo(move || {
        let mut operations = live.unfinished_operations().into_iter();
        operations.find(|operation| operation.maintained_host.as_ref() == Some(&host)).map(|operation| operation.id)
    });
    let pending = pending_operation::follow(None, id);
    let banner = move || {
        let row = pending_operation::row(&pending.get()?, memo(|| None), ButtonVariant::Primary);
        Some(view! { <section class="banner" aria-label="Maintenance"><ul>{row}</ul></section> }.boxed())
    };
    view! { {move || banner()} }.into_any()
}

fn connection_error_note(host: &HostSummary) -> Option<AnyView> {
    let Contact::Failed { reason, at } = &host.contact else { return None };
    if trust::needs_verification(host) {
        return None;
    }
    let stale_note = host.facts.is_some().then_some(" The facts below may be out of date.");
    let when = time::ago(*at);
    Some(
        view! { <Note tone=Tone::Bad title=reason.clone() role="alert"><p>"Failed "{when}"."{stale_note}</p></Note> }
            .boxed(),
    )
}

/// Renders the host's facts. `cluster_names` has the name of each of the host's clusters, or `None` for a cluster that is not
/// in the live store.
fn facts(host: &HostSummary, (jump_hosts, keys): &ConnectionOptions, cluster_names: Vec<Option<String>>) -> AnyView {
    let elevation = match host.elevation {
        Elevation::Root => "logs in as root".to_owned(),
        Elevation::Sudo => "sudo without a password".to_owned(),
        Elevation::SudoPassword if host.has_password => "sudo, password stored encrypted".to_owned(),
        Elevation::SudoPassword => "sudo, password missing".to_owned(),
    };
    let mut rows = vec![
        ("Connection", connection_cell(host, jump_hosts)),
        ("SSH key", Cell::Text(ssh_key_name(host, keys))),
        ("Trust", Cell::Text(trust::trust_label(host).into())),
        ("Root access", Cell::Text(elevation)),
    ];
    for (id, name) in host.clusters.iter().zip(cluster_names) {
        let text = format!("member of {}", name.as_deref().unwrap_or("a cluster"));
        rows.push(("Cluster", Cell::Link { href: routes::cluster(id), text }));
    }
    if host.clusters.is_empty() {
        rows.push(("Cluster", Cell::Text("none".into())));
    }
    rows.push(("Added", Cell::Ago(host.created_at)));
    if let Some(facts) = &host.facts {
        rows.extend(machine_facts(facts));
        rows.extend(etcd_facts(&facts.etcd));
        rows.extend(facts.packages.as_ref().map(packages_fact));
    }
    fact_list(rows)
}

fn connection_cell(host: &HostSummary, jump_hosts: &[(HostId, String)]) -> Cell {
    let Some(jump) = &host.jump else { return Cell::Text("direct".into()) };
    let name = jump_hosts.iter().find(|(id, _)| id == jump).map_or_else(|| jump.to_string(), |(_, name)| name.clone());
    Cell::Link { href: routes::host(jump), text: format!("via {name}") }
}

fn ssh_key_name(host: &HostSummary, keys: &[(SshKeyId, String)]) -> String {
    let Some(key) = &host.key else { return "Console SSH key".into() };
    keys.iter().find(|(id, _)| id == key).map_or_else(|| key.to_string(), |(_, name)| name.clone())
}

fn machine_facts(facts: &HostFacts) -> Vec<(&'static str, Cell)> {
    let disk = facts.disk.as_ref().map_or("not measured (etcd is running, or no root access yet)".to_owned(), |d| {
        format!(
            "mean {}, max {} over {} synced 2 KiB writes for {}",
            format::latency(d.mean_micros),
            format::latency(d.max_micros),
            d.writes,
            d.dir
        )
    });
    let ports: Vec<String> = facts
        .ports_in_use
        .iter()
        .map(|p| format!("{} ({})", p.port, p.process.as_deref().unwrap_or("unknown process")))
        .collect();
    vec![
        ("Last checked", Cell::Ago(facts.taken_at)),
        ("Hostname", Cell::Text(facts.hostname.clone())),
        ("OS", Cell::Text(facts.os.clone())),
        ("Kernel", Cell::Text(format!("{} {}", facts.kernel, facts.machine))),
        ("systemd", Cell::Text(facts.systemd.map_or("no".into(), |v| v.to_string()))),
        ("CPUs", Cell::Text(facts.cpus.to_string())),
        ("Memory", Cell::Text(format::bytes(facts.memory.0))),
        ("Addresses", Cell::Mono(facts.addresses.join(" "))),
        ("Free space (data)", Cell::Text(format::bytes(facts.data_free.0))),
        ("Free space (binaries)", Cell::Text(format::bytes(facts.bin_free.0))),
        ("Disk sync latency", Cell::Text(disk)),
        ("Clock offset", Cell::Text(format!("{} ms from the console", facts.clock_offset_millis))),
        ("SELinux", Cell::Text(facts.selinux.clone())),
        ("Ports in use", Cell::Text(if ports.is_empty() { "no etcd ports".into() } else { ports.join(", ") })),
    ]
}

fn packages_fact(packages: &Packages) -> (&'static str, Cell) {
    let releases: Vec<String> = packages.releases().iter().map(ToString::to_string).collect();
    let available =
        if releases.is_empty() { "no etcd 3.5 or later".into() } else { format!("etcd {}", releases.join(", ")) };
    ("Packages", Cell::Text(format!("{} provides {available}", packages.manager.name())))
}

fn etcd_facts(facts: &EtcdFacts) -> Vec<(&'static str, Cell)> {
    let data = match (facts.data_dir_exists, facts.data_dir_has_member) {
        (_, true) => "contains etcd data (member/)",
        (true, _) => "exists, no etcd data",
        _ => "not found",
    };
    let mut unit = match &facts.unit_active {
        Some(_) if facts.unit_load.as_deref() == Some("masked") => "masked".to_owned(),
        None => "no unit".to_owned(),
        Some(active) if facts.unit_enabled => format!("{active}, enabled"),
        Some(active) => format!("{active}, not enabled"),
    };
    let files: Vec<&str> = facts.unit_path.iter().chain(&facts.unit_drop_ins).map(String::as_str).collect();
    if !files.is_empty() {
        unit = format!("{unit}: {}", files.join(" "));
    }
    vec![
        ("etcd binary", Cell::Text(facts.binary_version.map_or("not found in /usr/bin".into(), |v| v.to_string()))),
        ("etcd unit", Cell::Text(unit)),
        ("etcd running", Cell::Text(if facts.running { "yes" } else { "no" }.into())),
        ("Data directory", Cell::Text(data.into())),
    ]
}

#[component]
fn HostActions(
    host: Memo<HostSummary>,
    connection_mode_options: Memo<ConnectionOptions>,
    refresh: Callback<()>,
) -> AnyView {
    let session = Session::get();
    let toasts = Toasts::get();
    let task = RequestTask::new();
    let (edit_open, install_key_open, remove_open) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let labels_open = RwSignal::new(false);
    let trusted = memo(move || host.with(|host| !trust::needs_verification(host)));
    let id = host.with_untracked(|h| h.id.clone());
    let check = {
        let id = id.clone();
        task.callback(move || async move {
            let result = rpc::hosts::check_host(id).await;
            refresh.try_run(());
            result?;
            toasts.show("Host facts updated");
            Ok(())
        })
    };
    let labels = {
        let id = StoredValue::new(id.clone());
        move || {
            let save: SaveLabels = Arc::new(move |labels, version| {
                Box::pin(rpc::bulk_hosts::set_host_labels(id.get_value(), labels, version))
            });
            host.with_untracked(|host| label_form(&host.labels, labels_open, save))
        }
    };
    let navigator = Navigator::get();
    let remove = task.callback(move || async move {
        rpc::hosts::forget_host(id).await?;
        toasts.show("Host removed from the console. The host itself was not changed.");
        navigator.go(routes::HOSTS);
        Ok(())
    });
    let can_manage = session.can(Action::ManageHosts);
    // The page already shows the last connection error, so do not repeat it. The exception is a changed host key, whose
    // card shows only the key.
    let is_already_shown = move |title: &str| {
        host.with(|host| {
            let changed = matches!(host.trust, Trust::Changed { .. });
            !changed && matches!(&host.contact, Contact::Failed { reason, .. } if reason == title)
        })
    };
    let visible_problem =
        Signal::derive(move || task.problem.get().filter(|problem| !is_already_shown(&problem.title)));
    view! {
        {session.can(Action::CheckHosts).then(|| view! { <Button label="Check now" variant=ButtonVariant::Primary busy=task.busy on_press=check/> })}
        {can_manage.then(|| view! {
            {open_dialog_button("Edit", edit_open)}
            <Button label="Labels…" variant=ButtonVariant::Bare on_press=Callback::new(move |()| labels_open.set(true))/>
            {move || trusted.get().then(|| view! {
                <Button label="Install SSH key…" variant=ButtonVariant::Bare on_press=Callback::new(move |()| install_key_open.set(true))/>
            })}
            <Button label="Remove from console…" variant=ButtonVariant::Bare on_press=Callback::new(move |()| remove_open.set(true))/>
        })}
        <ProblemBox problem=visible_problem/>
        <Dialog open=labels_open title="Labels">{labels()}</Dialog>
        <EditDialog open=edit_open host=host connection_mode_options=connection_mode_options on_saved=refresh/>
        <InstallKeyDialog open=install_key_open host=host on_installed=refresh/>
        <ConfirmDialog open=remove_open title="Remove this host from the console?" confirm_label="Remove" task=task on_confirm=remove>
            <p>"The console deletes the stored host keys, facts and password. The host itself is not changed."</p>
        </ConfirmDialog>
    }
    .boxed()
}
