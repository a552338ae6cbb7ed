//! The Actions menu in a cluster's header, and the controls that start membership changes.

use super::capabilities::Capabilities;
use super::findings::Findings;
use super::notes;
use crate::components::display::{Icon, Tone};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::hosts::host_choice::unavailable_reason;
use crate::components::layout::{MenuAction, MenuEntry, menu};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::pages::hosts::{host_state, reachable_hosts};
use crate::parts::{AdminPage, on_demand};
use crate::routes;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::clusters::{ClusterView, HealthReason};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;

/// The maximum number of hosts offered below the members table. The wizard lists all hosts.
const MAX_HOSTS_OFFERED: usize = 6;

/// The Connect button, and the Actions menu with its dialogs.
pub(super) fn header_menu(view: ClusterSignal) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let [can_inspect, can_configure, can_run_dangerous] =
        [Action::CheckHosts, Action::ConfigureClusters, Action::RunDangerous]
            .map(|action| Session::get().can_in(Some(&id), action));
    let [labels_open, maintenance_open, connection_open] = [false; 3].map(RwSignal::new);
    let open_dialog = |dialog: RwSignal<bool>| MenuAction::Run(Callback::new(move |()| dialog.set(true)));
    let bundle = MenuAction::Download(Signal::stored(routes::support_bundle_file(&id)));
    let entries: Vec<MenuEntry> = [
        (can_inspect, "Inspect hosts", MenuAction::Run(Findings::get().inspect_hosts())),
        (can_configure, "Edit labels…", open_dialog(labels_open)),
        (can_configure, "Maintenance window…", open_dialog(maintenance_open)),
        (can_run_dangerous, "Connection…", open_dialog(connection_open)),
        (can_inspect, "Download support bundle", bundle),
    ]
    .into_iter()
    .filter_map(|(allowed, label, action)| allowed.then_some((label, action)))
    .collect();

    let mut parts = vec![link_button(ButtonVariant::Plain, routes::cluster_connect(&id), "Connect")];
    if !entries.is_empty() {
        let content = view! { <span>"Actions"</span>{Icon::Down.view()} }.into_any();
        parts.push(menu("Actions", ("button", content), Signal::stored(String::new()), entries));
    }
    parts.extend(
        can_configure.then(|| notes::label_and_maintenance_dialogs(view.clone(), labels_open, maintenance_open)),
    );
    parts.extend(
        can_run_dangerous
            .then(|| on_demand(connection_open, AdminPage::ConnectionDialog(StoredValue::new(view), connection_open))),
    );
    view! { <div class="page-actions">{parts}</div> }.boxed()
}

/// A row in a list of actions: a button, and a sentence on what it does.
pub(super) fn offer(button: AnyView, description: String) -> AnyView {
    view! { <li>{button}<p class="muted">{description}</p></li> }.boxed()
}

pub(super) fn offer_list(offers: Vec<AnyView>) -> AnyView {
    view! { <ul class="offers">{offers}</ul> }.boxed()
}

pub(super) fn disabled_button(label: &'static str) -> AnyView {
    view! { <Button label=label disabled=true/> }.boxed()
}

/// Returns the reason why members cannot be changed or restarted now, if there is one.
pub(super) fn member_change_blocked_reason(view: &ClusterView) -> Option<&'static str> {
    match view.health_reason() {
        HealthReason::NoQuorum => Some("Adding, removing and restarting members requires quorum."),
        HealthReason::Unreachable => Some("Adding, removing and restarting members requires a reachable majority."),
        _ => None,
    }
}

/// The button above the members table. If it cannot work, it is disabled and the reason is shown.
pub(super) fn add_members_button(view: ClusterSignal) -> AnyView {
    let (path, capabilities) = (view.with_untracked(|v| routes::add_member(&v.id)), Capabilities::get());
    let refusal = memo(move || {
        view.with(member_change_blocked_reason)
            .map(str::to_owned)
            .or_else(|| capabilities.refusal(OperationKind::AddMember))
    });
    let button = move || match refusal.get() {
        Some(reason) => view! { <p class="muted actions-reason">{reason}</p>{disabled_button("Add members")} }.boxed(),
        None => link_button(ButtonVariant::Plain, path.clone(), "Add members"),
    };
    view! { {move || button()} }.into_any()
}

/// Whether `host` is unused, reachable and has no failed check.
fn is_ready(host: &HostSummary) -> bool {
    unavailable_reason(host, false).is_none()
        && !host.runs_unmanaged_etcd()
        && matches!(host_state(host).0, Tone::Ok | Tone::Risk)
}

/// Renders a link for each ready host. The link opens the plan that adds the host as a member with the default options.
pub(super) fn add_host_shortcuts(view: ClusterSignal) -> AnyView {
    let wizard_path = view.with_untracked(|v| routes::add_member(&v.id));
    let capabilities = Capabilities::get();
    let can_add_member = memo(move || {
        view.with(|v| v.operation.is_none() && member_change_blocked_reason(v).is_none())
            && capabilities.refusal(OperationKind::AddMember).is_none()
    });
    let hosts = reachable_hosts(is_ready);
    let offers = memo(move || {
        let offer = |host: &HostSummary| (format!("{wizard_path}?host={}", host.id), format!("Add {}", host.name));
        hosts.with(|hosts| hosts.iter().take(MAX_HOSTS_OFFERED).map(offer).collect::<Vec<_>>())
    });
    let row = move || {
        let offered = offers.get();
        (can_add_member.get() && !offered.is_empty()).then(|| ready_host_links(offered))
    };
    view! { {move || row()} }.into_any()
}

fn ready_host_links(offers: Vec<(String, String)>) -> AnyView {
    let link =
        |(href, label): (String, String)| view! { <a class=ButtonVariant::Plain.class() href=href>{label}</a> }.boxed();
    let links = offers.into_iter().map(link).collect_view();
    view! {
        <div class="form-actions ready-hosts" role="group" aria-label="Available hosts">
            <span class="muted">"Available hosts"</span>
            {links}
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn membership_changes_are_blocked_only_without_quorum() {
        let is_blocked = |healthy| member_change_blocked_reason(&sample::view("demo", 3, healthy)).is_some();
        assert_eq!([is_blocked(3), is_blocked(2), is_blocked(1)], [false, false, true]);
    }
}
