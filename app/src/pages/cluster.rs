//! The pages of one cluster: the shared header and the overview tab.
//!
//! The cluster's status is rendered from a single live `ClusterView`, which is replaced on each update. Only the
//! timeline is accumulated.

mod actions;
mod activity;
mod backups;
mod banner;
mod capabilities;
mod config;
mod connection;
mod figures;
mod findings;
mod logs;
mod maintenance;
mod map;
mod member_actions;
mod member_details;
mod members;
mod metrics;
mod notes;
mod patroni;
mod readiness;
mod security;
mod tabs;
mod timeline;
mod two_person_rule;

pub(crate) use activity::ActivityTab;
pub(crate) use backups::Backups;
pub(crate) use banner::CurrentOperation;
pub(crate) use config::Config;
pub(crate) use connection::dialog as connection_dialog;
pub(crate) use logs::Logs;
pub(crate) use maintenance::Maintenance;
pub(crate) use metrics::Metrics;
pub(crate) use patroni::panel as patroni_panel;
pub(crate) use readiness::panel as readiness_panel;
pub(crate) use security::{AddApplication, Connect, Security};

use crate::clock::Clock;
use crate::components::clusters::timeline::TimelineEntry;
use crate::components::clusters::{backup_status, fleet_rows};
use crate::components::display::{Cell, DataTable, empty_state_with_action, fact_list, panel_head, problem_page};
use crate::components::forms::{CheckBox, ConfirmDialog, Field};
use crate::components::hosts::host_tasks::host_tasks;
use crate::components::layout::Toasts;
use crate::components::{RequestTask, denied, load};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::live::{ClusterSignal, LiveStore};
use crate::navigate::Navigator;
use crate::pages::operations::approvals::pending_approvals_panel;
use crate::pages::operations::operations_table;
use crate::pages::{browser_tab_title, load_by_path_id, not_found_error};
use crate::parts::{self, OverviewPanel};
use crate::rpc::clusters::ClusterPage;
use crate::session::Session;
use crate::{kinds, routes, rpc};
use leptos::prelude::*;
use quorate_domain::clusters::removal::CredentialLoss;
use quorate_domain::clusters::{ClusterView, ConnectionMode, HealthReason};
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::{Action, ClusterId, HostId, MemberId};

/// The toast after a cluster is removed from the console.
const REMOVED_MESSAGE: &str = "Cluster removed from the console. Its members were not changed.";

#[component]
pub(crate) fn Overview() -> AnyView {
    let data = load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id.clone()).await?;
        Ok((page, rpc::overview::cluster_activity(id, timeline::PAGE_SIZE).await?))
    });
    load(data, |(page, activity)| overview(page, activity))
}

/// All operations of the cluster. The timeline links to this page.
#[component]
pub(crate) fn Operations() -> AnyView {
    let data = load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id.clone()).await?;
        let requests = rpc::approvals::approvals(Some(id.clone())).await?;
        Ok((page, requests, rpc::operations::operations(Some(id)).await?))
    });
    load(data, |(page, requests, operations)| {
        cluster_tab(page, |id, _| {
            view! { {pending_approvals_panel(requests, Some(id.clone()))}{operations_table(operations, Some(id))} }
                .boxed()
        })
    })
}

/// Renders a cluster tab: the header, followed by `content`.
fn load_cluster_tab(content: fn(ClusterSignal) -> AnyView) -> AnyView {
    load(load_by_path_id("cluster", rpc::clusters::cluster), move |page| cluster_tab(page, |_, view| content(view)))
}

/// The content of a tab that only users with `action` have. Others can still follow a link to it.
fn requiring(action: Action, view: ClusterSignal, content: fn(ClusterSignal) -> AnyView) -> AnyView {
    let id = view.with_untracked(|view| view.id.clone());
    if Session::get().can_in(Some(&id), action) {
        return content(view);
    }
    empty_state_with_action("Permission denied", "Your role cannot view this page.", denied(&[], action, Some(&id)))
}

/// Renders the header of a loaded cluster, followed by `content`.
pub(super) fn cluster_tab(page: ClusterPage, content: impl FnOnce(ClusterId, ClusterSignal) -> AnyView) -> AnyView {
    let id = page.view.id.clone();
    let Some((view, _)) = seed_cluster(page) else { return cluster_not_found_page() };
    view! { {cluster_header(view.clone())}{content(id, view)} }.boxed()
}

/// Seeds the live store and the page context with the loaded cluster data, and returns the cluster's signal and
/// its pending host tasks.
fn seed_cluster(page: ClusterPage) -> Option<(ClusterSignal, RwSignal<Vec<HostTask>>)> {
    let live = LiveStore::get();
    let id = page.view.id.clone();
    capabilities::Capabilities::provide(&id, page.capabilities);
    let tasks = RwSignal::new(page.tasks);
    keep_tasks_current(id.clone(), tasks);
    findings::Findings::provide(&id, page.findings, tasks);
    live.backups().seed(vec![(id.clone(), page.backups)]);
    live.seed(vec![page.view], false);
    let view = live.cluster(&id)?;
    banner::CurrentOperation::provide(view.clone(), page.operation);
    Some((view, tasks))
}

fn cluster_not_found_page() -> AnyView {
    problem_page(&not_found_error("cluster").0)
}

fn overview(page: ClusterPage, activity: Vec<TimelineEntry>) -> AnyView {
    let id = page.view.id.clone();
    let events = page.events.clone();
    let Some((view, tasks)) = seed_cluster(page) else { return cluster_not_found_page() };
    let reload_tasks = reload_tasks_callback(id.clone(), tasks);
    let session = Session::get();
    let may = |action| session.can_in(Some(&id), action);
    let (can_run_guarded, can_run_dangerous) = (may(Action::RunGuarded), may(Action::RunDangerous));
    let rows = {
        let (view, live) = (view.clone(), LiveStore::get());
        memo(move || {
            view.with(|view| members::rows(view, live.is_closed_for_restore(view), can_run_guarded, can_run_dangerous))
        })
    };
    let selected_member = RwSignal::new(None);
    // A few rows need no sorting.
    let unsorted = view.with_untracked(|v| v.members.len() <= 5);
    let (navigator, cluster) = (Navigator::get(), id.clone());
    let on_action = Callback::new(move |(member, action): (String, &'static str)| {
        if action != members::REMOVE_ACTION_ID {
            selected_member.set(Some(member));
        } else if let Ok(member) = member.parse::<MemberId>() {
            navigator.go(kinds::path(&cluster, OperationKind::RemoveMember, Some(member)));
        }
    });
    let buttons = can_run_dangerous.then(|| actions::add_members_button(view.clone()));
    let add_host_shortcuts = can_run_dangerous.then(|| actions::add_host_shortcuts(view.clone()));
    // Omit the tasks that fence a host after a quorum recovery, because the banner already lists those hosts.
    let cleanups = memo(move || tasks.get().into_iter().filter(|task| !task.fences_member).collect::<Vec<_>>());
    view! {
        {cluster_header(view.clone())}
        {super::fleet::checklist::invitation_prompt()}
        {figures::panel(view.clone())}
        <div class="overview-members">
            <section class="panel" aria-label="Members">
                {panel_head("Members", buttons)}
                <DataTable caption="Members" columns=&members::COLUMNS rows=rows on_action=on_action unsorted=unsorted/>
                {add_host_shortcuts}
            </section>
            {map::panel(view.clone())}
        </div>
        {parts::overview_panel(OverviewPanel::Readiness(StoredValue::new(view.clone())))}
        {findings::advice_panel()}
        {host_tasks(cleanups, reload_tasks)}
        {member_actions::dialog(view.clone(), selected_member, can_run_guarded)}
        {capabilities::panel(view.clone())}
        {parts::overview_panel(OverviewPanel::Patroni(StoredValue::new(id.clone())))}
        <div class="columns">
            {timeline::panel(id.clone(), &events, activity)}
            <section class="panel" aria-label="About">
                <h2>"About"</h2>
                {about_panel(view)}
            </section>
        </div>
    }
    .boxed()
}

fn keep_tasks_current(cluster_id: ClusterId, tasks: RwSignal<Vec<HostTask>>) {
    let reload_tasks = reload_tasks_callback(cluster_id.clone(), tasks);
    let reload = move || {
        reload_tasks.try_run(());
    };
    LiveStore::get().keep_current(reload, move |message| match message {
        // A change to an existing task is published as `HostChanged`. New tasks appear when the operation that created
        // them ends.
        LiveMessage::HostChanged { host } if has_task_on(tasks, &host) => {
            reload_tasks.try_run(());
        }
        LiveMessage::Operation { summary, .. }
            if summary.cluster.as_ref() == Some(&cluster_id) && !summary.state.is_active() =>
        {
            reload_tasks.try_run(());
        }
        _ => {}
    });
}

/// Whether `host` has a pending task.
fn has_task_on(tasks: RwSignal<Vec<HostTask>>, host: &HostId) -> bool {
    tasks.try_with_untracked(|tasks| tasks.iter().any(|task| task.host == *host)) == Some(true)
}

/// Returns a callback that reloads the cluster's pending host tasks.
fn reload_tasks_callback(id: ClusterId, tasks: RwSignal<Vec<HostTask>>) -> Callback<()> {
    Callback::new(move |()| refresh_signal(tasks, rpc::clusters::cluster(id.clone()), |page| page.tasks))
}

/// Renders the cluster header: name, health, key facts, tabs and banner.
fn cluster_header(view: ClusterSignal) -> AnyView {
    let live = LiveStore::get();
    let clock = Clock::get();
    let id = view.with_untracked(|v| v.id.clone());
    redirect_on_cluster_removal(id.clone());
    let menu = actions::header_menu(view.clone());
    let title = view.clone();
    let name = view.clone();
    let banner = banner::panel(view.clone());
    let facts = view.clone();
    let notes_view = view.clone();
    let approval_view = view.clone();
    let health = memo(move || view.with(|view| fleet_rows::live_health_cell(live, view, clock.now())));
    let backups = {
        let id = id.clone();
        memo(move || live.backups().get(&id))
    };
    let facts = memo(move || {
        let backups = backups.with(|b| b.as_ref().map(|b| format!(" · {}", backup_status::summary(b, clock.now()))));
        format!("{}{}", facts.with(header_facts_text), backups.unwrap_or_default())
    });
    let ((tabs, sections), page) = (tabs::rows(&id), tabs::title(&id));
    view! {
        {browser_tab_title(move || title.with(|v| format!("{page} · {}", v.name)))}
        <header class="page-head cluster-head">
            <h1 translate="no">{move || name.with(|v| v.name.clone())}</h1>
            <div class="cluster-health" role="status" aria-live="polite">{move || health.get().view()}</div>
            <p class="cluster-facts">{move || facts.get()}</p>
            {menu}
        </header>
        {notes::labels(notes_view.clone())}
        {tabs}
        {banner}
        {notes::maintenance_banner(notes_view)}
        {two_person_rule::pending_requests_note(approval_view)}
        {sections}
    }
    .boxed()
}

/// Returns to the cluster list when this cluster is removed from the console.
fn redirect_on_cluster_removal(id: ClusterId) {
    let (navigator, toasts) = (Navigator::get(), Toasts::get());
    LiveStore::get().subscribe(
        || {},
        move |message| match message {
            LiveMessage::ClusterGone { cluster } if cluster == id => {
                toasts.show(REMOVED_MESSAGE);
                navigator.go(routes::FLEET);
            }
            _ => {}
        },
    );
}

/// Formats the header's facts, such as `leader lab2 · etcd 3.5.16 · rev 19 204`. Adds the fault tolerance unless the
/// health badge already shows it.
fn header_facts_text(view: &ClusterView) -> String {
    let mut facts = Vec::new();
    let no_leader_text = if view.reachable_voter_count() == 0 { "leader unknown" } else { "no leader" };
    facts.push(view.leader_member().map_or(no_leader_text.to_owned(), |m| format!("leader {}", m.name)));
    let versions_text = fleet_rows::versions_text(view);
    if !versions_text.is_empty() {
        facts.push(format!("etcd {versions_text}"));
    }
    if let Some(revision) = fleet_rows::revision(view) {
        facts.push(format!("rev {}", crate::format::count(revision)));
    }
    let shown_in_health = matches!(
        view.health_reason(),
        HealthReason::Healthy | HealthReason::Hazard | HealthReason::VoterDown | HealthReason::Unfenced
    );
    if view.tolerance.has_quorum() && !shown_in_health {
        facts.push(match view.working_tolerance().tolerated_failures() {
            0 => "can lose no more members".to_owned(),
            n => format!("can lose {n} more"),
        });
    }
    facts.join(" · ")
}

fn about_panel(view: ClusterSignal) -> AnyView {
    let facts = memo(move || {
        view.with(|v| {
            vec![
                ("Cluster ID", v.cluster_id_hex.clone().map_or(Cell::Empty, Cell::Id)),
                (
                    "Connection",
                    Cell::Text(match v.reach {
                        ConnectionMode::Direct => "direct".into(),
                        ConnectionMode::Ssh => "SSH tunnel".into(),
                    }),
                ),
                ("Scheme", Cell::Text(v.scheme.as_str().into())),
                ("Quota", v.quota.map_or(Cell::Empty, |q| Cell::Text(crate::format::bytes(q.0)))),
                ("Alarms", Cell::Text(if v.alarms.is_empty() { "none".into() } else { v.alarms.join(", ") })),
                ("Poll interval", Cell::Text(poll_interval_text(v.tick_millis))),
                ("Two-person rule", Cell::Text(if v.notes.two_person_rule { "on" } else { "off" }.into())),
                ("ID in console", Cell::Id(v.id.to_string())),
            ]
        })
    });
    view! { {move || fact_list(facts.get())} }.into_any()
}

fn poll_interval_text(millis: u32) -> String {
    if millis < 1000 { format!("{millis} ms") } else { crate::format::duration(millis.into()) }
}

#[component]
fn RemoveClusterDialog(view: ClusterSignal, open: RwSignal<bool>) -> AnyView {
    let typed_name = RwSignal::new(String::new());
    let task = RequestTask::new();
    let toasts = Toasts::get();
    let live = LiveStore::get();
    let navigator = Navigator::get();
    let id = view.with_untracked(|v| v.id.clone());
    // Another user can rename the cluster, and give its name to a different one.
    let name = memo(move || view.with(|v| v.name.clone()));
    let losses = RwSignal::new(None::<Vec<CredentialLoss>>);
    let choices = CredentialLoss::ALL.map(|loss| (loss, RwSignal::new(false)));
    let required = move || {
        let losses = losses.get().unwrap_or_default();
        Vec::from_iter(choices.into_iter().filter(|(loss, _)| losses.contains(loss)))
    };
    let keeps_ca_key = move || !losses.get().unwrap_or_default().contains(&CredentialLoss::CaKey);
    let cluster = StoredValue::new(id.clone());
    Effect::new(move |_| {
        if open.get() {
            let id = cluster.get_value();
            task.load(losses, move || rpc::clusters::credential_losses(id));
        }
    });
    let loss_field = |(loss, is_accepted): (CredentialLoss, RwSignal<bool>)| {
        view! { <p>{loss.message()}</p><CheckBox label=loss.label() name=loss.name() value=is_accepted/> }.boxed()
    };
    let is_incomplete = Signal::derive(move || {
        typed_name.get() != name.get() || required().iter().any(|(_, is_accepted)| !is_accepted.get())
    });
    let remove = task.callback(move || async move {
        let accepted = choices.iter().filter(|(_, is_accepted)| is_accepted.get_untracked()).map(|(loss, _)| *loss);
        let accepted = Vec::from_iter(accepted);
        rpc::clusters::forget_cluster(id, accepted).await?;
        // If the event stream is connected, its `ClusterGone` event redirects this browser tab and all others.
        if live.is_offline() {
            toasts.show(REMOVED_MESSAGE);
            navigator.go(routes::FLEET);
        }
        Ok(())
    });
    let title = Signal::derive(move || format!("Remove {} from the console?", name.get()));
    view! {
        <ConfirmDialog open=open title=title confirm_label="Remove from console" task=task disabled=is_incomplete on_confirm=remove>
            <p>"The console stops monitoring this cluster. Hosts, members and data are not changed."</p>
            {move || keeps_ca_key().then(|| view! { <p>"Its CA key and access restrictions stay with its snapshots, and return if you adopt it again."</p> })}
            {crate::pages::backups::log_expiry_notice(cluster.get_value(), open)}
            {move || required().into_iter().map(loss_field).collect_view()}
            <p>"To confirm, type "<strong translate="no">{move || name.get()}</strong>"."</p>
            <Field label="Name" name="forget_name" value=typed_name/>
        </ConfirmDialog>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn header_shows_the_leader_and_fault_tolerance() {
        assert_eq!(header_facts_text(&sample::view("demo", 3, 3)), "leader lab1 · etcd 3.5.16 · rev 19\u{202f}204");
        let out_of_space = |healthy| ClusterView { alarms: vec!["NOSPACE".into()], ..sample::view("demo", 3, healthy) };
        assert!(header_facts_text(&out_of_space(3)).ends_with(" · can lose 1 more"));
        assert!(header_facts_text(&out_of_space(2)).ends_with(" · can lose no more members"));
        assert!(header_facts_text(&sample::view("demo", 3, 1)).starts_with("no leader"));
    }
}
