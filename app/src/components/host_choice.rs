//! Choosing the hosts of members to be, with each one's name and address. Invariant: what cannot be chosen says why; whether a
//! choice is wise is said by whoever asks. A filter never hides what was chosen, and news of a host take nothing from whoever types.

use super::{
    badge::{Tone, badge},
    field::tick_ref,
    keyed::keyed,
    search::filter_field,
    task::Task,
};
use crate::{
    data::{Boxed, memo},
    format,
    pages::hosts::{host_state, live_hosts},
};
use leptos::prelude::*;
use quorate_domain::{
    HostId,
    cluster::ClusterView,
    fleet::{Filter, host_passes, troubles},
    host::{Contact, HostSummary, Trust},
    install::InstallMember,
};

/// From so many hosts on there is a filter.
const MANY: usize = 8;

/// The hosts and what was chosen among them.
#[derive(Clone, Copy)]
pub(crate) struct HostChoice {
    /// All hosts, live.
    pub(crate) hosts: RwSignal<Vec<HostSummary>>,
    /// Chosen ones, in the order of choice.
    pub(crate) members: RwSignal<Vec<InstallMember>>,
    /// At most this many are chosen; a choice beyond it takes the place of the first.
    most: usize,
    /// These hosts may be chosen although they carry a cluster: the member there goes first, or is gone.
    freed: StoredValue<Vec<HostId>>,
    /// What is looked for.
    wanted: RwSignal<String>,
    task: Task,
}

impl HostChoice {
    /// Nothing chosen yet. Problems of `task` land at the fields.
    pub(crate) fn new(hosts: Vec<HostSummary>, task: Task, most: usize, freed: Vec<HostId>) -> Self {
        Self {
            hosts: live_hosts(hosts),
            members: RwSignal::new(Vec::new()),
            most,
            freed: StoredValue::new(freed),
            wanted: RwSignal::new(String::new()),
            task,
        }
    }

    /// The list; `legend` names it for those who cannot see it.
    pub(crate) fn view(self, legend: &'static str) -> AnyView {
        let error = self.task.field("members");
        let many = memo(move || self.hosts.with(Vec::len) >= MANY);
        let shown = memo(move || self.shown());
        let left = memo(move || match self.hosts.with(Vec::len).saturating_sub(shown.with(Vec::len)) {
            0 => None,
            n => Some(format!("{} hidden by the filter.", format::plural(n, "host"))),
        });
        view! {
            {move || many.get().then(|| filter_field("Filter hosts".into(), "Filter: name, rack=4a, free", self.wanted))}
            <fieldset class="choice-list">
                <legend class="sr-only">{legend}</legend>
                {keyed(move || shown.get(), |host: &HostSummary| host.id.to_string(), move |host| self.line(host))}
            </fieldset>
            <p class="table-none" role="status">{move || left.get()}</p>
            <p class="field-error" aria-live="polite">{move || error.get()}</p>
        }
        .boxed()
    }

    /// Those that the filter lets through, and the chosen ones.
    fn shown(self) -> Vec<HostSummary> {
        let filter = self.wanted.with(|wanted| Filter::parse(wanted));
        let chosen = |host: &HostSummary| self.members.with(|members| members.iter().any(|m| m.host == host.id));
        let passes = |host: &&HostSummary| chosen(host) || host_passes(&filter, host, &troubles(host, &host.checks()));
        self.hosts.with(|hosts| hosts.iter().filter(passes).cloned().collect())
    }

    /// A host's line. It stays while the host does, and follows what is known of it.
    fn line(self, host: &HostSummary) -> AnyView {
        let (members, most) = (self.members, self.most);
        let freed = self.freed.with_value(|freed| freed.contains(&host.id));
        let (id, first) = (StoredValue::new(host.id.clone()), StoredValue::new(host.clone()));
        let host = memo(move || {
            let now = self.hosts.with(|hosts| id.with_value(|id| hosts.iter().find(|host| host.id == *id).cloned()));
            now.unwrap_or_else(|| first.get_value())
        });
        let why = move || host.with(|host| why_not(host, freed));
        let state = move || {
            let (tone, state) = match why() {
                Some(why) => (Tone::Quiet, why.to_owned()),
                None => host.with(host_state),
            };
            badge(tone, state)
        };
        let chosen = memo(move || members.with(|m| id.with_value(|id| m.iter().any(|m| m.host == *id))));
        let toggle = move |on: bool| {
            members.update(|m| {
                m.retain(|m| m.host != id.get_value());
                if on {
                    if m.len() >= most {
                        m.remove(0);
                    }
                    let name = host.with_untracked(|host| host.name.clone());
                    m.push(InstallMember { host: id.get_value(), name, address: String::new() });
                }
            });
        };
        let labels = move || {
            let label = |label: &String| view! { <span class="label">{label.clone()}</span> }.boxed();
            host.with(|host| host.labels.iter().map(label).collect_view())
        };
        view! {
            <div class="choice" class:choice-on=move || chosen.get()>
                <label class="check-box">
                    // What was chosen can be given up, whatever became of it since.
                    <input
                        node_ref=tick_ref(chosen.into(), Callback::new(toggle))
                        type="checkbox"
                        name="host"
                        value=id.with_value(ToString::to_string)
                        disabled=move || why().is_some() && !chosen.get()
                        checked=chosen.get_untracked()
                        on:change=move |event| toggle(event_target_checked(&event))
                    />
                    <span class="choice-name">{move || host.with(|host| host.name.clone())}</span>
                    <code class="muted">{move || host.with(HostSummary::target)}</code>
                </label>
                {move || labels()}
                {move || state()}
                {move || chosen.get().then(|| self.member_fields(host))}
            </div>
        }
        .boxed()
    }

    /// Member name and address of a chosen host.
    fn member_fields(self, of: Memo<HostSummary>) -> AnyView {
        let members = self.members;
        let host = StoredValue::new(of.with_untracked(|of| of.id.clone()));
        let index = move || members.with(|m| host.with_value(|h| m.iter().position(|m| m.host == *h)));
        let get = move |part: fn(&InstallMember) -> String| {
            members
                .with_untracked(|m| host.with_value(|h| m.iter().find(|m| m.host == *h).map(part)))
                .unwrap_or_default()
        };
        let put = move |part: fn(&mut InstallMember) -> &mut String, text: String| {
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
            of.with(|of| of.facts.as_ref().map(|facts| facts.addresses.iter().map(option).collect_view()))
        };
        let own = move || of.with(|of| of.address.clone());
        let list = host.with_value(|h| format!("addresses-{h}"));
        view! {
            <div class="choice-fields">
                <label>"Member name "
                    <input type="text" spellcheck="false" autocomplete="off" value=get(|m| m.name.clone())
                        on:input=move |event| put(|m| &mut m.name, event_target_value(&event))/>
                </label>
                <label>"Address "
                    <input type="text" spellcheck="false" autocomplete="off" placeholder=own list=list.clone() value=get(|m| m.address.clone())
                        on:input=move |event| put(|m| &mut m.address, event_target_value(&event))/>
                </label>
                <datalist id=list>{move || options()}</datalist>
                <p class="field-error" aria-live="polite">{move || error("name")}" "{move || error("address")}</p>
            </div>
        }
        .boxed()
    }
}

/// The hosts that the console has down for members of a cluster which are in it no more: somebody else removed them.
pub(crate) fn left_behind(view: &ClusterView, hosts: &[HostSummary]) -> Vec<HostId> {
    let carries = |host: &HostSummary| view.members.iter().any(|member| member.host.as_ref() == Some(&host.id));
    let left = hosts.iter().filter(|host| host.cluster.as_ref() == Some(&view.id) && !carries(host));
    left.map(|host| host.id.clone()).collect()
}

/// Why a host cannot be chosen; none when it can.
pub(crate) fn why_not(host: &HostSummary, freed: bool) -> Option<&'static str> {
    match (&host.trust, &host.contact) {
        (Trust::Trusted { .. }, _) if host.operation.is_some() => Some("in use by another operation"),
        (Trust::Trusted { .. }, _) if host.cluster.is_some() && !freed => Some("already in a cluster"),
        (Trust::Trusted { .. }, Contact::Failed { .. }) => Some("unreachable at last check"),
        (Trust::Trusted { .. }, _) => None,
        (Trust::Waiting { .. }, _) => Some("host key not trusted"),
        (Trust::Changed { .. }, _) => Some("host key changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::{OperationId, Timestamp};

    #[test]
    fn the_host_of_a_member_that_somebody_else_removed_may_be_chosen() {
        let mut view = sample::view("demo", 2, 2);
        let mut hosts: Vec<HostSummary> = (1..=4).map(sample::host).collect();
        for (member, host) in view.members.iter_mut().zip(&hosts) {
            member.host = Some(host.id.clone());
        }
        hosts[..3].iter_mut().for_each(|host| host.cluster = Some(view.id.clone()));
        hosts[3].cluster = Some(quorate_domain::ClusterId::from_random([9; 10]));
        assert_eq!(left_behind(&view, &hosts), [hosts[2].id.clone()]);
    }

    #[test]
    fn a_host_that_cannot_be_chosen_says_why() {
        let mut host = sample::host(1);
        assert_eq!(why_not(&host, false), None);
        host.contact = Contact::Failed { at: Timestamp(0), reason: String::new() };
        assert!(why_not(&host, false).is_some());
        host.contact = Contact::Never;
        host.cluster = Some(quorate_domain::ClusterId::from_random([1; 10]));
        assert_eq!((why_not(&host, false).is_some(), why_not(&host, true)), (true, None));
        host.operation = Some(OperationId::from_random([1; 10]));
        assert_eq!(why_not(&host, false), Some("in use by another operation"));
        host.trust = Trust::Waiting { offered: Vec::new() };
        assert_eq!(why_not(&host, false), Some("host key not trusted"));
    }
}
