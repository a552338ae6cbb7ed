//! One host: can it carry etcd, and if not, what to do? Invariant: a changed key or a failed contact is said before
//! any fact, because facts are older then.

mod history;

use crate::{
    components::{
        badge::badge,
        button::{Button, Look},
        checks,
        dialog::Dialog,
        facts::fact_list,
        host_tasks::host_tasks,
        icon::Icon,
        labels::{Save, label_form, label_list},
        load::load,
        problem::ProblemBox,
        sure::Sure,
        table::Cell,
        task::Task,
        toast::Toasts,
        trust,
    },
    data::{Boxed, Data, memo},
    format,
    live::Live,
    navigate::Navigator,
    pages::{host_edit::EditDialog, hosts::host_state, no_such, path_id, place_key::PlaceKeyDialog, tab_title},
    routes, rpc,
    rpc::hosts::{Choices, HostPage},
    session::Session,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    Action, HostId, SshKeyId,
    host::{Contact, Elevation, EtcdFacts, HostFacts, HostSummary, Trust},
    live::LiveMessage,
    packages::Packages,
};
use std::sync::Arc;

/// The page.
#[component]
pub(crate) fn Host() -> AnyView {
    let id = path_id();
    let data = Data::keyed(id, |id| async move { rpc::hosts::host(id.parse().map_err(|_| no_such("host"))?).await });
    load(data, page)
}

fn page(first: HostPage) -> AnyView {
    let id = first.host.id.clone();
    let events = RwSignal::new(first.events.clone());
    let page = RwSignal::new(first);
    let again = {
        let id = id.clone();
        Callback::new(move |()| {
            let id = id.clone();
            spawn_local(async move {
                if let Ok(new) = rpc::hosts::host(id).await {
                    let _ = events.try_update(|events| history::merge(events, new.events.clone()));
                    let _ = page.try_set(new);
                }
            });
        })
    };
    let wanted = id.clone();
    let reload = move || _ = again.try_run(());
    Live::get().keep_current(reload, move |message| {
        if matches!(message, LiveMessage::HostChanged { host } if host == wanted) {
            reload();
        }
    });
    let host = memo(move || page.with(|p| p.host.clone()));
    let list = memo(move || page.with(|p| p.checks.clone()));
    let tasks = memo(move || page.with(|p| p.tasks.clone()));
    let choices = memo(move || page.with(|p| (p.ways.clone(), p.keys.clone())));
    let live = Live::get();
    let cluster = memo(move || {
        let id = host.with(|h| h.cluster.clone())?;
        live.cluster(&id).map(|view| view.with(|view| view.name.clone()))
    });
    let state = move || {
        let (tone, text) = host.with(host_state);
        badge(tone, text)
    };
    view! {
        {tab_title(move || host.with(|h| h.name.clone()))}
        <header class="page-head">
            <h1>{move || host.with(|h| h.name.clone())}</h1>
            <div class="page-actions"><Actions host=host choices=choices again=again/></div>
            <p class="host-line" role="status"><code>{move || host.with(HostSummary::target)}</code>" "{move || state()}</p>
        </header>
        {label_list(memo(move || host.with(|h| h.labels.clone())))}
        {move || trust::trust_card(&host.get(), again)}
        {move || host.with(failed)}
        {host_tasks(tasks, again)}
        <div class="columns">
            <div>
                <section class="panel" aria-label="Checks">
                    <h2>"Checks"</h2>
                    {move || list.with(|list| if list.is_empty() {
                        view! { <p class="muted">"Checks run after the host key is trusted and the console has connected."</p> }.boxed()
                    } else {
                        checks::check_list(list, false)
                    })}
                </section>
                {history::panel(id, events)}
            </div>
            <section class="panel" aria-label="Facts">
                <h2>"Facts"</h2>
                {move || choices.with(|choices| host.with(|host| facts(host, choices, cluster.get())))}
            </section>
        </div>
    }
    .boxed()
}

fn failed(host: &HostSummary) -> Option<AnyView> {
    let Contact::Failed { reason, at } = &host.contact else { return None };
    if trust::waits(host) {
        return None;
    }
    let older = host.facts.is_some().then_some(" The facts below may be out of date.");
    Some(
        view! {
            <div class="note tone-bad" role="alert">
                {Icon::Bad.view()}
                <div><p class="note-title">{reason.clone()}</p><p>"Last attempt "{crate::components::time::ago(*at)}"."{older}</p></div>
            </div>
        }
        .boxed(),
    )
}

/// `cluster`: the name of the one that it carries a member of, once the tab knows it.
fn facts(host: &HostSummary, (ways, keys): &Choices, cluster: Option<String>) -> AnyView {
    let elevation = match host.elevation {
        Elevation::Root => "logs in as root".to_owned(),
        Elevation::Sudo => "sudo without a password".to_owned(),
        Elevation::SudoPassword if host.has_password => "sudo, password stored encrypted".to_owned(),
        Elevation::SudoPassword => "sudo, password missing".to_owned(),
    };
    let mut list = vec![
        ("Connection", way(host, ways)),
        ("SSH key", Cell::Text(key(host, keys))),
        ("Trust", Cell::Text(trust::trusted_by(host).into())),
        ("Root access", Cell::Text(elevation)),
        (
            "Cluster",
            host.cluster.as_ref().map_or(Cell::Text("none".into()), |id| Cell::Link {
                href: routes::cluster(id),
                text: format!("member of {}", cluster.as_deref().unwrap_or("a cluster")),
            }),
        ),
        ("Added", Cell::Ago(host.created_at)),
    ];
    if let Some(facts) = &host.facts {
        list.extend(machine(facts));
        list.extend(etcd(&facts.etcd));
        list.extend(facts.packages.as_ref().map(packages));
    }
    fact_list(list)
}

fn way(host: &HostSummary, ways: &[(HostId, String)]) -> Cell {
    let Some(jump) = &host.jump else { return Cell::Text("direct".into()) };
    let name = ways.iter().find(|(id, _)| id == jump).map_or_else(|| jump.to_string(), |(_, name)| name.clone());
    Cell::Link { href: routes::host(jump), text: format!("via {name}") }
}

fn key(host: &HostSummary, keys: &[(SshKeyId, String)]) -> String {
    let Some(key) = &host.key else { return "Console SSH key".into() };
    keys.iter().find(|(id, _)| id == key).map_or_else(|| key.to_string(), |(_, name)| name.clone())
}

fn machine(f: &HostFacts) -> Vec<(&'static str, Cell)> {
    let disk = f.disk.as_ref().map_or("not measured (etcd is running, or no root access yet)".to_owned(), |d| {
        format!(
            "mean {}, max {} over {} synced 2 KiB writes for {}",
            format::millis(d.mean_micros),
            format::millis(d.max_micros),
            d.writes,
            d.dir
        )
    });
    let ports: Vec<String> = f
        .ports_in_use
        .iter()
        .map(|p| format!("{} ({})", p.port, p.process.as_deref().unwrap_or("unknown process")))
        .collect();
    vec![
        ("Last checked", Cell::Ago(f.taken_at)),
        ("Hostname", Cell::Text(f.hostname.clone())),
        ("OS", Cell::Text(f.os.clone())),
        ("Kernel", Cell::Text(format!("{} {}", f.kernel, f.machine))),
        ("systemd", Cell::Text(f.systemd.map_or("no".into(), |v| v.to_string()))),
        ("CPUs", Cell::Text(f.cpus.to_string())),
        ("Memory", Cell::Text(format::bytes(f.memory.0))),
        ("Addresses", Cell::Mono(f.addresses.join(" "))),
        ("Free space (data)", Cell::Text(format::bytes(f.data_free.0))),
        ("Free space (binaries)", Cell::Text(format::bytes(f.bin_free.0))),
        ("Disk sync latency", Cell::Text(disk)),
        ("Clock offset", Cell::Text(format!("{} ms from the console", f.clock_offset_millis))),
        ("SELinux", Cell::Text(f.selinux.clone())),
        ("Ports in use", Cell::Text(if ports.is_empty() { "no etcd ports".into() } else { ports.join(", ") })),
    ]
}

fn packages(packages: &Packages) -> (&'static str, Cell) {
    let releases: Vec<String> = packages.releases().iter().map(ToString::to_string).collect();
    let has = if releases.is_empty() { "no etcd 3.5 or later".into() } else { format!("etcd {}", releases.join(", ")) };
    ("Packages", Cell::Text(format!("{} provides {has}", packages.manager.name())))
}

fn etcd(e: &EtcdFacts) -> Vec<(&'static str, Cell)> {
    let data = match (e.data_dir_exists, e.data_dir_has_member) {
        (_, true) => "contains etcd data (member/)",
        (true, _) => "exists, no etcd data",
        _ => "not found",
    };
    let mut unit = match &e.unit_active {
        Some(_) if e.unit_load.as_deref() == Some("masked") => "masked".to_owned(),
        None => "no unit".to_owned(),
        Some(active) if e.unit_enabled => format!("{active}, enabled"),
        Some(active) => format!("{active}, not enabled"),
    };
    let files: Vec<&str> = e.unit_path.iter().chain(&e.unit_drop_ins).map(String::as_str).collect();
    if !files.is_empty() {
        unit = format!("{unit}: {}", files.join(" "));
    }
    vec![
        ("etcd binary", Cell::Text(e.binary_version.map_or("not found in /usr/bin".into(), |v| v.to_string()))),
        ("etcd unit", Cell::Text(unit)),
        ("etcd running", Cell::Text(if e.running { "yes" } else { "no" }.into())),
        ("Data directory", Cell::Text(data.into())),
    ]
}

#[component]
fn Actions(host: Memo<HostSummary>, choices: Memo<Choices>, again: Callback<()>) -> AnyView {
    let session = Session::get();
    let toasts = Toasts::get();
    let task = Task::new();
    let (edit, place, forget) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let labelling = RwSignal::new(false);
    let trusted = memo(move || host.with(|host| !trust::waits(host)));
    let id = host.with_untracked(|h| h.id.clone());
    let check = {
        let id = id.clone();
        Callback::new(move |()| {
            let id = id.clone();
            task.run(move || {
                let id = id.clone();
                async move {
                    let result = rpc::hosts::check_host(id).await;
                    again.try_run(());
                    result?;
                    toasts.say("Host facts updated");
                    Ok(())
                }
            });
        })
    };
    let labels = {
        let id = StoredValue::new(id.clone());
        move || {
            let save: Save = Arc::new(move |labels| Box::pin(rpc::many_hosts::set_host_labels(id.get_value(), labels)));
            host.with_untracked(|host| label_form(&host.labels, labelling, save))
        }
    };
    let navigator = Navigator::get();
    let drop = Callback::new(move |()| {
        let id = id.clone();
        task.run(move || {
            let id = id.clone();
            async move {
                rpc::hosts::forget_host(id).await?;
                toasts.say("Host removed from the console. The host itself was not changed.");
                navigator.go(routes::HOSTS);
                Ok(())
            }
        });
    });
    let manage = session.may(Action::ManageHosts);
    // What the last contact met is told below, except where the key changed: its card tells of the key alone.
    let told = move |title: &str| {
        host.with(|host| {
            let changed = matches!(host.trust, Trust::Changed { .. });
            !changed && matches!(&host.contact, Contact::Failed { reason, .. } if reason == title)
        })
    };
    let unsaid = Signal::derive(move || task.problem.get().filter(|problem| !told(&problem.title)));
    view! {
        {session.may(Action::CheckHosts).then(|| view! { <Button label="Check now" look=Look::Primary busy=task.busy on_press=check/> })}
        {manage.then(|| view! {
            <Button label="Edit" on_press=Callback::new(move |()| edit.set(true))/>
            <Button label="Labels…" look=Look::Bare on_press=Callback::new(move |()| labelling.set(true))/>
            {move || trusted.get().then(|| view! {
                <Button label="Install SSH key…" look=Look::Bare on_press=Callback::new(move |()| place.set(true))/>
            })}
            <Button label="Remove from console…" look=Look::Bare on_press=Callback::new(move |()| forget.set(true))/>
        })}
        <ProblemBox problem=unsaid/>
        <Dialog open=labelling title="Labels">{labels()}</Dialog>
        <EditDialog open=edit host=host choices=choices done=again/>
        <PlaceKeyDialog open=place host=host done=again/>
        <Sure open=forget title="Remove this host from the console?" yes="Remove" task=task on_yes=drop>
            <p>"The console deletes the stored host keys, facts and password. The host itself is not changed."</p>
        </Sure>
    }
    .boxed()
}
