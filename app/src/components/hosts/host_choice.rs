//! A picker for the hosts of new members, with a name and address for each.
//!
//! An unavailable host shows the reason. The caller validates the selection. The filter never hides a selected host,
//! and live host updates do not disturb text that is being typed.

use crate::components::display::{Tone, badge};
use crate::components::forms::saved_input::remember;
use crate::components::forms::{bind_checked, filter_field};
use crate::components::{RequestTask, keyed};
use crate::data::{BoxedView, memo};
use crate::format;
use crate::pages::hosts::{host_state, live_hosts};
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::fleet::Filter;
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::operations::bulk_hosts::{host_matches, host_problem_names};
use quorate_domain::operations::install::InstallMember;

/// The filter field appears when there are at least this many hosts.
const MIN_HOSTS_FOR_FILTER: usize = 8;

#[derive(Clone, Copy)]
pub(crate) struct HostPicker {
    /// All hosts, updated live.
    pub(crate) hosts: RwSignal<Vec<HostSummary>>,
    /// The selected hosts, in selection order.
    pub(crate) members: RwSignal<Vec<InstallMember>>,
    /// The maximum number of selected hosts. Selecting another host deselects the host that was selected first.
    max_selected: usize,
    /// Hosts that can be selected although they belong to a cluster, for example because the operation first removes
    /// their member, or because that member is already gone.
    reusable: StoredValue<Vec<HostId>>,
    /// Whether selecting a host enters its name as the member name. Otherwise the planner chooses the name.
    prefill_names: bool,
    filter: RwSignal<String>,
    task: RequestTask,
}

impl HostPicker {
    /// Starts with an empty selection. Validation errors from `task` appear at the fields.
    pub(crate) fn new(hosts: Vec<HostSummary>, task: RequestTask, max_selected: usize, reusable: Vec<HostId>) -> Self {
        Self {
            hosts: live_hosts(hosts),
            members: RwSignal::new(Vec::new()),
            max_selected,
            reusable: StoredValue::new(reusable),
            prefill_names: true,
            filter: RwSignal::new(String::new()),
            task,
        }
    }

    /// Leaves member names empty, so that the planner follows the naming pattern of the existing cluster.
    pub(crate) fn with_automatic_names(self) -> Self {
        Self { prefill_names: false, ..self }
    }

    /// Renders the list. `legend` labels it for screen readers.
    pub(crate) fn view(self, legend: &'static str) -> AnyView {
        let exists = move |member: &InstallMember| {
            self.hosts.with_untracked(|hosts| hosts.iter().any(|host| host.id == member.host))
        };
        remember("members", self.members, move |members| members.iter().all(exists));

        let error = self.task.field_error("members");
        let show_filter = memo(move || self.hosts.with(Vec::len) >= MIN_HOSTS_FOR_FILTER);
        let visible = memo(move || self.visible_hosts());
        let hidden_note = memo(move || match self.hosts.with(Vec::len).saturating_sub(visible.with(Vec::len)) {
            0 => None,
            n => Some(format!("{} hidden by the filter.", format::plural(n, "host"))),
        });
        view! {
            {move || show_filter.get().then(|| filter_field("Filter hosts".into(), "Filter: name, rack=4a, free", self.filter))}
            <fieldset class="choice-list">
                <legend class="sr-only">{legend}</legend>
                {keyed(move || visible.get(), |host: &HostSummary| host.id.to_string(), move |host| self.host_row(host))}
            </fieldset>
            <p class="table-none" role="status">{move || hidden_note.get()}</p>
            <p class="field-error" aria-live="polite">{move || error.get()}</p>
        }
        .boxed()
    }

    /// Returns the hosts that match the filter or are selected.
    fn visible_hosts(self) -> Vec<HostSummary> {
        let filter = self.filter.with(|text| Filter::parse(text));
        let selected = |host: &HostSummary| self.members.with(|members| members.iter().any(|m| m.host == host.id));
        let is_visible = |host: &&HostSummary| {
            selected(host) || host_matches(&filter, host, &host_problem_names(host, &host.checks()))
        };
        self.hosts.with(|hosts| hosts.iter().filter(is_visible).cloned().collect())
    }

    /// Renders one host. The row stays mounted while the host exists and updates in place.
    fn host_row(self, host: &HostSummary) -> AnyView {
        let (members, max_selected) = (self.members, self.max_selected);
        let reusable = self.reusable.with_value(|reusable| reusable.contains(&host.id));
        let (id, initial) = (StoredValue::new(host.id.clone()), StoredValue::new(host.clone()));
        let host = memo(move || {
            let current =
                self.hosts.with(|hosts| id.with_value(|id| hosts.iter().find(|host| host.id == *id).cloned()));
            current.unwrap_or_else(|| initial.get_value())
        });
        let reason = move || host.with(|host| unavailable_reason(host, reusable));
        let state = move || {
            let (tone, state) = match reason() {
                Some(reason) => (Tone::Quiet, reason.to_owned()),
                None => host.with(host_state),
            };
            badge(tone, state)
        };
        let selected = memo(move || members.with(|m| id.with_value(|id| m.iter().any(|m| m.host == *id))));
        let prefill_names = self.prefill_names;
        let toggle = move |checked: bool| {
            members.update(|m| {
                m.retain(|m| m.host != id.get_value());
                if checked {
                    if m.len() >= max_selected {
                        m.remove(0);
                    }
                    let name =
                        if prefill_names { host.with_untracked(|host| host.name.clone()) } else { String::new() };
                    m.push(InstallMember { host: id.get_value(), name, address: String::new() });
                }
            });
        };
        let labels = move || {
            let label = |label: &String| view! { <span class="label">{label.clone()}</span> }.boxed();
            host.with(|host| host.labels.iter().map(label).collect_view())
        };
        view! {
            <div class="choice" class:choice-on=move || selected.get()>
                <label class="check-box">
                    // A selected host can always be deselected, even if it has since become unavailable.
                    <input
                        node_ref=bind_checked(selected.into(), Callback::new(toggle))
                        type="checkbox"
                        name="host"
                        value=id.with_value(ToString::to_string)
                        disabled=move || reason().is_some() && !selected.get()
                        checked=selected.get_untracked()
                        on:change=move |event| toggle(event_target_checked(&event))
                    />
                    <span class="choice-name">{move || host.with(|host| host.name.clone())}</span>
                    <code class="muted">{move || host.with(HostSummary::target)}</code>
                </label>
                {move || labels()}
                {move || state()}
                {move || selected.get().then(|| self.member_fields(host))}
            </div>
        }
        .boxed()
    }

    /// The member name and address fields of a selected host.
    fn member_fields(self, summary: Memo<HostSummary>) -> AnyView {
        let members = self.members;
        let host = StoredValue::new(summary.with_untracked(|summary| summary.id.clone()));
        let index = move || members.with(|m| host.with_value(|h| m.iter().position(|m| m.host == *h)));
        let get = move |part: fn(&InstallMember) -> String| {
            members
                .with_untracked(|m| host.with_value(|h| m.iter().find(|m| m.host == *h).map(part)))
                .unwrap_or_default()
        };
        let set = move |part: fn(&mut InstallMember) -> &mut String, text: String| {
            members.update(|m| {
                if let Some(member) = host.with_value(|h| m.iter_mut().find(|m| m.host == *h)) {
                    *part(member) = text;
                }
            });
        };
        let problem = self.task.problem;
        let error = move |part: &'static str| {
            let field = format!("members.{}.{part}", index()?);
            problem.with(|p| p.as_ref().and_then(|p| p.message_for(&field).map(str::to_owned)))
        };
        let options = move || {
            let option = |address: &String| view! { <option value=address.clone()></option> }.boxed();
            summary
                .with(|summary| summary.facts.as_ref().map(|facts| facts.addresses.iter().map(option).collect_view()))
        };
        let host_address = move || summary.with(|summary| summary.address.clone());
        let datalist_id = host.with_value(|h| format!("addresses-{h}"));
        view! {
            <div class="choice-fields">
                <label>"Member name "
                    <input type="text" spellcheck="false" autocomplete="off" placeholder="Automatic" value=get(|m| m.name.clone())
                        on:input=move |event| set(|m| &mut m.name, event_target_value(&event))/>
                </label>
                <label>"Address "
                    <input type="text" spellcheck="false" autocomplete="off" placeholder=host_address list=datalist_id.clone() value=get(|m| m.address.clone())
                        on:input=move |event| set(|m| &mut m.address, event_target_value(&event))/>
                </label>
                <datalist id=datalist_id>{move || options()}</datalist>
                <p class="field-error" aria-live="polite">{move || error("name")}" "{move || error("address")}</p>
            </div>
        }
        .boxed()
    }
}

/// Returns the hosts that already belong to a cluster but can take a member of the cluster in `view`. Either the host's
/// member was removed outside the console, or the host's cluster already shares a host with that cluster.
pub(crate) fn reusable_hosts(view: &ClusterView, hosts: &[HostSummary]) -> Vec<HostId> {
    let has_member = |host: &HostSummary| view.members.iter().any(|member| member.host.as_ref() == Some(&host.id));
    let neighbors: Vec<_> =
        hosts.iter().filter(|host| host.clusters.contains(&view.id)).flat_map(|host| &host.clusters).collect();
    let is_related =
        |host: &HostSummary| host.cluster.as_ref().is_some_and(|id| *id == view.id || neighbors.contains(&id));
    hosts.iter().filter(|host| is_related(host) && !has_member(host)).map(|host| host.id.clone()).collect()
}

/// Returns the reason why a host cannot be selected, or `None` if it can. A failed contact is no reason, because the
/// plan contacts the host again.
pub(crate) fn unavailable_reason(host: &HostSummary, reusable: bool) -> Option<&'static str> {
    match &host.trust {
        Trust::Trusted { .. } if host.operation.is_some() => Some("in use by another operation"),
        Trust::Trusted { .. } if host.cluster.is_some() && !reusable => Some("already in a cluster"),
        Trust::Trusted { .. } => None,
        Trust::Waiting { .. } => Some("host key not trusted"),
        Trust::Changed { .. } => Some("host key changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::hosts::Contact;
    use quorate_domain::{OperationId, Timestamp};

    #[test]
    fn host_of_an_externally_removed_member_is_selectable() {
        let mut view = sample::view("demo", 2, 2);
        let mut hosts: Vec<HostSummary> = (1..=4).map(sample::host).collect();
        for (member, host) in view.members.iter_mut().zip(&hosts) {
            member.host = Some(host.id.clone());
        }
        hosts[..3].iter_mut().for_each(|host| host.cluster = Some(view.id.clone()));
        hosts[3].cluster = Some(quorate_domain::ClusterId::from_random([9; 10]));
        assert_eq!(reusable_hosts(&view, &hosts), [hosts[2].id.clone()]);
    }

    #[test]
    fn unavailable_host_has_a_reason() {
        let mut host = sample::host(1);
        assert_eq!(unavailable_reason(&host, false), None);
        host.contact = Contact::Failed { at: Timestamp(0), reason: String::new() };
        assert_eq!(unavailable_reason(&host, false), None, "the host may be back");
        host.cluster = Some(quorate_domain::ClusterId::from_random([1; 10]));
        assert_eq!((unavailable_reason(&host, false).is_some(), unavailable_reason(&host, true)), (true, None));
        host.operation = Some(OperationId::from_random([1; 10]));
        assert_eq!(unavailable_reason(&host, false), Some("in use by another operation"));
        host.trust = Trust::Waiting { offered: Vec::new() };
        assert_eq!(unavailable_reason(&host, false), Some("host key not trusted"));
    }
}
