//! Confirmations for unreachable hosts and for hosts without their data disk.
//!
//! A host is excluded only after the user has confirmed it, and never if it has become reachable or has its disk again.

use super::RecoveryWizard;
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::{BoxedView, memo};
use crate::routes;
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::backups::snapshots::{Survivor, SurvivorSummary};
use quorate_domain::problem::FieldError;

/// The members that the console cannot stop. The user must confirm that they are powered off.
fn unfenced_members(members: &[Survivor]) -> impl Iterator<Item = &Survivor> {
    members.iter().filter(|member| member.unfenced)
}

/// Returns the names of the members whose hosts are not registered.
fn unregistered_members(members: &[Survivor]) -> Vec<String> {
    members.iter().filter(|member| member.host.is_none()).map(|member| member.member.clone()).collect()
}

/// Returns the unreachable hosts if the user has confirmed all of them, or else an error for the field `unfenced`.
/// Confirmations for hosts that have become reachable are ignored.
pub(super) fn confirmed_unfenced_hosts(members: &[Survivor], confirmed: &[HostId]) -> Result<Vec<HostId>, FieldError> {
    let invalid = |message: String| Err(FieldError { field: "unfenced".into(), message });
    let unregistered = unregistered_members(members);
    if !unregistered.is_empty() {
        let names = unregistered.join(", ");
        return invalid(format!(
            "Add the hosts of {names} first: the console cannot fence a member on an unregistered host"
        ));
    }
    let hosts: Vec<HostId> = unfenced_members(members).filter_map(|member| member.host.clone()).collect();
    if hosts.iter().any(|host| !confirmed.contains(host)) {
        return invalid("Confirm that each unreachable host is powered off or isolated".into());
    }
    Ok(hosts)
}

/// Returns the confirmed hosts that still have no data disk.
pub(super) fn excluded_hosts(members: &[Survivor], confirmed: &[HostId]) -> Vec<HostId> {
    members.iter().filter(|member| member.is_excluded(confirmed)).filter_map(|member| member.host.clone()).collect()
}

/// A host that needs confirmation: its ID, its name and the reason.
type HostToConfirm = (HostId, String, String);

fn host_to_confirm(member: &Survivor) -> Option<HostToConfirm> {
    // The table of survivors has the connection errors.
    let problem = if member.is_reachable() { member.problem.clone() } else { String::new() };
    Some((member.host.clone()?, member.host_name.clone(), problem))
}

/// A group of checkboxes: the confirmed hosts, the input name, and the label text before and after a host's name.
#[derive(Clone, Copy)]
struct CheckboxGroup {
    confirmed: RwSignal<Vec<HostId>>,
    name: &'static str,
    label: (&'static str, &'static str),
}

/// The panel for unreachable hosts, or nothing if all hosts are reachable.
pub(super) fn panel(wizard: RecoveryWizard) -> AnyView {
    let hosts = wizard
        .select(|report| unfenced_members(&report.members).filter_map(host_to_confirm).collect::<Vec<HostToConfirm>>());
    let unregistered = wizard.select(|report| unregistered_members(&report.members));
    let has_hosts = memo(move || !hosts.with(Vec::is_empty) || !unregistered.with(Vec::is_empty));
    let section = move || has_hosts.get().then(|| unreachable_section(wizard, hosts, unregistered));
    view! { {move || section()} }.into_any()
}

fn unreachable_section(
    wizard: RecoveryWizard,
    hosts: Memo<Vec<HostToConfirm>>,
    unregistered: Memo<Vec<String>>,
) -> AnyView {
    let error = wizard.task.field_error("unfenced");
    // Hide the error once every host is confirmed, because validation runs again only on the next submit.
    let visible_error = move || {
        let has_unconfirmed_host = |report: &SurvivorSummary| {
            wizard.unfenced.with(|hosts| confirmed_unfenced_hosts(&report.members, hosts).is_err())
        };
        error.get().filter(|_| wizard.report.with(|report| report.as_ref().is_some_and(has_unconfirmed_host)))
    };
    let unregistered_note = move || {
        let names = unregistered.get();
        (!names.is_empty()).then(|| {
            let text = format!(
                "The hosts of these members are not registered: {}. Add each host with the address in its peer \
                 URL, even if it is down. You can then confirm that it is powered off, and the console fences \
                 it when it returns.",
                names.join(", ")
            );
            view! { <p>{text}</p> {link_button(ButtonVariant::Plain, routes::HOSTS.to_owned(), "View hosts")} }.boxed()
        })
    };
    let text = ("", " is powered off, or isolated from members and clients");
    let group = CheckboxGroup { confirmed: wizard.unfenced, name: "unfenced", label: text };
    let checkboxes = move || hosts.get().into_iter().map(|host| host_checkbox(group, host)).collect_view();
    view! {
        <section class="panel" aria-label="Unreachable hosts">
            <h2>"Unreachable hosts"</h2>
            <p>"An old member that still runs can serve stale data."</p>
            {move || unregistered_note()}
            <fieldset class="choice-list">
                <legend class="sr-only">"Hosts that are powered off or isolated"</legend>
                {move || checkboxes()}
            </fieldset>
            <p class="field-error" aria-live="polite">{move || visible_error()}</p>
        </section>
    }
    .boxed()
}

/// The panel for reachable hosts without their data disk, or nothing if there are none.
pub(super) fn missing_disk_panel(wizard: RecoveryWizard) -> AnyView {
    let hosts = wizard.select(|report| {
        let diskless = report.members.iter().filter(|member| !member.unmounted.is_empty());
        diskless.filter_map(host_to_confirm).collect::<Vec<HostToConfirm>>()
    });
    let has_hosts = memo(move || !hosts.with(Vec::is_empty));
    let section = move || has_hosts.get().then(|| missing_disk_section(wizard, hosts));
    view! { {move || section()} }.into_any()
}

fn missing_disk_section(wizard: RecoveryWizard, hosts: Memo<Vec<HostToConfirm>>) -> AnyView {
    let label = ("The data disk of ", " is permanently lost: exclude this host");
    let group = CheckboxGroup { confirmed: wizard.excluded, name: "left_out", label };
    let checkboxes = move || hosts.get().into_iter().map(|host| host_checkbox(group, host)).collect_view();
    view! {
        <section class="panel" aria-label="Hosts with a missing data disk">
            <h2>"Hosts with a missing data disk"</h2>
            <p>"The missing disk may contain the most recent data. Mount it, and this page reads it \
             automatically. Nothing is restored to the host until the disk is mounted."</p>
            <fieldset class="choice-list">
                <legend class="sr-only">"Hosts to exclude"</legend>
                {move || checkboxes()}
            </fieldset>
        </section>
    }
    .boxed()
}

fn host_checkbox(group: CheckboxGroup, (host, name, problem): HostToConfirm) -> AnyView {
    let id = host.to_string();
    let host_id = StoredValue::new(host);
    let checked = memo(move || group.confirmed.with(|confirmed| host_id.with_value(|host| confirmed.contains(host))));
    let toggle = move |checked: bool| {
        group.confirmed.update(|confirmed| {
            confirmed.retain(|existing| host_id.with_value(|host| existing != host));
            if checked {
                confirmed.push(host_id.get_value());
            }
        });
    };
    view! {
        <div class="choice">
            <label class="check-box">
                <input
                    type="checkbox"
                    name=group.name
                    value=id
                    prop:checked=move || checked.get()
                    on:change=move |event| toggle(event_target_checked(&event))
                />
                <span>{group.label.0}<strong>{name}</strong>{group.label.1}</span>
            </label>
            <p class="choice-note muted">{problem}</p>
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::super::survivors::tests::survivor;
    use super::*;
    use quorate_domain::backups::snapshots::SurvivorState;

    #[test]
    fn recovery_requires_confirmation_of_each_unreachable_host() {
        let host = |n| HostId::from_random([n; 10]);
        let members = [
            survivor(1, SurvivorState::Running),
            survivor(2, SurvivorState::Unreachable),
            survivor(3, SurvivorState::Stopped),
        ];
        let error = confirmed_unfenced_hosts(&members, &[]).expect_err("lab2 is not confirmed");
        assert!(
            error.field == "unfenced" && error.message.starts_with("Confirm that each unreachable host"),
            "{error:?}"
        );
        assert_eq!(
            confirmed_unfenced_hosts(&members, &[host(3), host(2)]),
            Ok(vec![host(2)]),
            "lab3 is reachable again"
        );
        let unregistered = Survivor { host: None, ..survivor(4, SurvivorState::Unknown) };
        let members = [members[0].clone(), members[1].clone(), unregistered];
        let error = confirmed_unfenced_hosts(&members, &[host(2)]).expect_err("lab4 has no registered host");
        assert!(error.message.starts_with("Add the hosts of lab4 first"), "{error:?}");
    }

    #[test]
    fn recovery_excludes_a_selected_host_only_if_its_data_disk_is_unmounted() {
        let host = |n| HostId::from_random([n; 10]);
        let diskless = Survivor { unmounted: "/var/lib/etcd".into(), ..survivor(2, SurvivorState::Failed) };
        let members = [survivor(1, SurvivorState::Running), diskless];
        assert_eq!(excluded_hosts(&members, &[host(1), host(2)]), [host(2)]);
        assert!(excluded_hosts(&members, &[]).is_empty());
    }
}
