//! The selector for where a restore drill runs: on the console machine or on a host.
//!
//! Only trusted hosts are offered. The server checks the other requirements when the drill starts, and its error
//! appears at this field.

use crate::components::forms::Select;
use crate::data::{BoxedView, refresh_signal};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::HostId;
use quorate_domain::hosts::{HostSummary, Trust};
use std::convert::identity;

#[derive(Clone, Copy)]
pub(super) struct DrillHostSelect {
    /// The host ID, or empty for the console machine.
    value: RwSignal<String>,
    hosts: RwSignal<Vec<HostSummary>>,
}

impl DrillHostSelect {
    pub(super) fn new(host: Option<&HostId>) -> Self {
        Self { value: RwSignal::new(host.map(HostId::to_string).unwrap_or_default()), hosts: RwSignal::new(Vec::new()) }
    }

    pub(super) fn selected(self) -> Option<HostId> {
        self.value.with_untracked(|id| id.parse().ok())
    }

    /// Renders the field and loads the hosts when it is mounted.
    pub(super) fn view(self, name: &'static str, error: Signal<Option<String>>) -> AnyView {
        Effect::new(move |_| refresh_signal(self.hosts, rpc::hosts::hosts(), identity));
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

/// The selectable hosts. The current selection is always included.
fn options(hosts: &[HostSummary], selected: &str) -> Vec<(String, String)> {
    let mut choices = vec![(String::new(), "Console machine".to_owned())];
    let is_selectable =
        |host: &&HostSummary| matches!(host.trust, Trust::Trusted { .. }) || host.id.as_str() == selected;
    choices.extend(hosts.iter().filter(is_selectable).map(|host| {
        let busy = if host.operation.is_some() { " (operation in progress)" } else { "" };
        (host.id.to_string(), format!("{}{busy}", host.name))
    }));
    if choices.iter().all(|(id, _)| id != selected) {
        choices.push((selected.to_owned(), "Previously selected host".to_owned()));
    }
    choices
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::OperationId;

    #[test]
    fn host_options_list_trusted_hosts_and_the_selected_host() {
        let (trusted, mut untrusted, mut busy) = (sample::host(1), sample::host(2), sample::host(3));
        untrusted.trust = Trust::Waiting { offered: Vec::new() };
        busy.operation = Some(OperationId::from_random([1; 10]));
        let hosts = [trusted, untrusted.clone(), busy];
        let labels =
            |selected: &str| options(&hosts, selected).into_iter().map(|(_, labels)| labels).collect::<Vec<_>>();
        assert_eq!(labels(""), ["Console machine", "lab1", "lab3 (operation in progress)"]);
        assert_eq!(labels(untrusted.id.as_str())[2], "lab2");
        assert_eq!(labels("h-other").last().map(String::as_str), Some("Previously selected host"));
    }
}
