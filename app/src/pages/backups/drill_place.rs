//! Where a restore drill is made: on the console's own machine, or on a host. Invariant: only hosts are offered that may be connected to;
//! what else a host has to be is asked by the console when the drill begins, and told at this field.

use crate::{components::field::Select, data::Boxed, rpc};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    HostId,
    host::{HostSummary, Trust},
};

/// The choice.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// The host's id; empty for the console's own machine.
    value: RwSignal<String>,
    hosts: RwSignal<Vec<HostSummary>>,
}

impl Place {
    pub(super) fn new(host: Option<&HostId>) -> Self {
        Self { value: RwSignal::new(host.map(HostId::to_string).unwrap_or_default()), hosts: RwSignal::new(Vec::new()) }
    }

    pub(super) fn chosen(self) -> Option<HostId> {
        self.value.with_untracked(|id| id.parse().ok())
    }

    /// The field; which hosts there are is asked when it comes into sight.
    pub(super) fn view(self, name: &'static str, error: Signal<Option<String>>) -> AnyView {
        Effect::new(move |_| {
            spawn_local(async move {
                if let Ok(all) = rpc::hosts::hosts().await {
                    let _ = self.hosts.try_set(all);
                }
            });
        });
        let field = move || {
            let options = self.hosts.with(|hosts| options(hosts, &self.value.read_untracked()));
            view! {
                <Select
                    label="Drill host"
                    name=name
                    value=self.value
                    options=options
                    hint="The host needs 2.5 times the database size in free disk space. A member on that host \
                     takes priority"
                    error=error
                />
            }
        };
        view! { {move || field().boxed()} }.into_any()
    }
}

/// What can be chosen, with what is chosen already.
fn options(hosts: &[HostSummary], chosen: &str) -> Vec<(String, String)> {
    let mut all = vec![(String::new(), "Console machine".to_owned())];
    let offered = |host: &&HostSummary| matches!(host.trust, Trust::Trusted { .. }) || host.id.as_str() == chosen;
    all.extend(hosts.iter().filter(offered).map(|host| {
        let busy = if host.operation.is_some() { " (operation in progress)" } else { "" };
        (host.id.to_string(), format!("{}{busy}", host.name))
    }));
    if all.iter().all(|(id, _)| id != chosen) {
        all.push((chosen.to_owned(), "Previously selected host".to_owned()));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::OperationId;

    #[test]
    fn hosts_that_are_trusted_can_be_chosen_and_what_is_chosen_stays() {
        let (one, mut two, mut three) = (sample::host(1), sample::host(2), sample::host(3));
        two.trust = Trust::Waiting { offered: Vec::new() };
        three.operation = Some(OperationId::from_random([1; 10]));
        let hosts = [one, two.clone(), three];
        let words = |chosen: &str| options(&hosts, chosen).into_iter().map(|(_, words)| words).collect::<Vec<_>>();
        assert_eq!(words(""), ["Console machine", "lab1", "lab3 (operation in progress)"]);
        assert_eq!(words(two.id.as_str())[2], "lab2");
        assert_eq!(words("h-other").last().map(String::as_str), Some("Previously selected host"));
    }
}
