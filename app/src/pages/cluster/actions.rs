//! The Actions menu in a cluster's header, and the controls that start membership changes.

use super::capabilities::Capabilities;
use super::findings::Findings;
use super::{RemoveClusterDialog, connection, notes, two_person_rule};
use crate::components::display::{Icon, Tone};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::hosts::host_choice::unavailable_reason;
use crate::components::layout::{MenuAction, MenuEntry, menu};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::pages::hosts::{host_state, reachable_hosts};
use crate::session::Session;
use crate::{kinds, routes};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::clusters::{ClusterView, HealthReason, Scheme};
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;

/// The maximum number of hosts offered below the members table. The wizard lists all hosts.
const MAX_HOSTS_OFFERED: usize = 6;

/// The Actions menu and its dialogs.
pub(super) fn header_menu(view: ClusterSignal) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let session = Session::get();
    let may = |action| session.can_in(Some(&id), action);
    let (can_configure, can_run_dangerous, can_remove) =
        (may(Action::ConfigureClusters), may(Action::RunDangerous), may(Action::ForgetClusters));
    let (labels_open, managed_by_open, maintenance_open) =
        (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let (rule_open, removal_open, connection_open) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let open_dialog = |dialog: RwSignal<bool>| MenuAction::Run(Callback::new(move |()| dialog.set(true)));
    let capabilities = Capabilities::get();
    let operation_link = |kind| {
        MenuAction::ConditionalLink(
            Signal::stored(kinds::path(&id, kind, None)),
            Signal::derive(move || capabilities.refusal(kind)),
        )
    };
    let (tls, plain_peers) = view.with_untracked(|v| {
        (v.scheme == Scheme::Https, v.members.iter().flat_map(|m| &m.peer_urls).any(|url| url.starts_with("http:")))
    });
    let bundle = MenuAction::Download(Signal::stored(routes::support_bundle_file(&id)));
    let entries: Vec<MenuEntry> = [
        (may(Action::CheckHosts), "Inspect hosts", MenuAction::Run(Findings::get().inspect_hosts())),
        (can_configure, "Edit labels…", open_dialog(labels_open)),
        (can_configure, "Managed by…", open_dialog(managed_by_open)),
        (can_configure, "Maintenance window…", open_dialog(maintenance_open)),
        (can_run_dangerous, "Two-person rule…", open_dialog(rule_open)),
        (can_run_dangerous, "Connection…", open_dialog(connection_open)),
        (can_run_dangerous && (!tls || plain_peers), "Enable TLS…", operation_link(OperationKind::EnableTls)),
        (can_run_dangerous && tls, "Renew certificates…", operation_link(OperationKind::RenewCertificates)),
        (can_run_dangerous && tls, "Rotate CA…", operation_link(OperationKind::RotateCa)),
        (can_run_dangerous, "Upgrade etcd…", operation_link(OperationKind::UpgradeCluster)),
        (can_run_dangerous, "Downgrade etcd…", operation_link(OperationKind::DowngradeCluster)),
        (may(Action::CheckHosts), "Download support bundle", bundle),
        (can_run_dangerous, "Recover from quorum loss…", operation_link(OperationKind::RescueCluster)),
        (can_run_dangerous, "Uninstall cluster…", operation_link(OperationKind::UninstallCluster)),
        (can_remove, "Remove from console…", open_dialog(removal_open)),
    ]
    .into_iter()
    .filter_map(|(allowed, label, action)| allowed.then_some((label, action)))
    .collect();
    if entries.is_empty() {
        return ().into_any();
    }
    let content = view! { <span>"Actions"</span>{Icon::Down.view()} }.into_any();
    let button = menu("Actions", ("button", content), Signal::stored(String::new()), entries);
    let note_dialogs =
        can_configure.then(|| notes::label_and_maintenance_dialogs(view.clone(), labels_open, maintenance_open));
    let managed_by_dialog = can_configure.then(|| notes::managed_by_dialog(view.clone(), managed_by_open));
    let rule_dialog = can_run_dangerous.then(|| two_person_rule::dialog(view.clone(), rule_open));
    let connection_dialog = can_run_dangerous.then(|| connection::dialog(view.clone(), connection_open));
    let removal_dialog = can_remove.then(|| view! { <RemoveClusterDialog view=view open=removal_open/> }.boxed());
    view! { <div class="page-actions">{button}{note_dialogs}{managed_by_dialog}{rule_dialog}{connection_dialog}{removal_dialog}</div> }
        .boxed()
}

/// Returns the reason why members cannot be changed or restarted now, if there is one.
pub(super) fn member_change_blocked_reason(view: &ClusterView) -> Option<&'static str> {
    match view.health_reason() {
        HealthReason::NoQuorum => Some("Adding, removing and restarting members requires quorum."),
        HealthReason::Unreachable => Some("Adding, removing and restarting members requires a reachable majority."),
        _ => None,
    }
}

/// The buttons above the members table. A button that cannot work is disabled, and the reason is shown.
pub(super) fn member_buttons(view: ClusterSignal) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let reason = memo(move || view.with(member_change_blocked_reason));
    let capabilities = Capabilities::get();
    let buttons = move || {
        let mut last_refusal = None;
        let mut button = |button_variant: ButtonVariant, kind, label: &'static str| match reason
            .get()
            .map(str::to_owned)
            .or_else(|| capabilities.refusal(kind))
        {
            Some(refusal) => {
                last_refusal = Some(refusal);
                view! { <Button label=label variant=button_variant disabled=true/> }.boxed()
            }
            None => link_button(button_variant, kinds::path(&id, kind, None), label),
        };
        let restart = button(ButtonVariant::Plain, OperationKind::RollingRestart, "Rolling restart");
        let reboot = button(ButtonVariant::Plain, OperationKind::RebootHosts, "Reboot hosts");
        let shrink = button(ButtonVariant::Plain, OperationKind::ShrinkCluster, "Shrink…");
        let add = button(ButtonVariant::Primary, OperationKind::AddMember, "Add members");
        let note = last_refusal.map(|text| view! { <p class="muted actions-reason">{text}</p> }.boxed());
        view! { {note}{restart}{reboot}{shrink}{add} }.into_any()
    };
    view! { {move || buttons()} }.into_any()
}

/// Whether `host` is unused, reachable and has no failed check.
fn is_ready(host: &HostSummary) -> bool {
    unavailable_reason(host, false).is_none() && matches!(host_state(host).0, Tone::Ok | Tone::Risk)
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
