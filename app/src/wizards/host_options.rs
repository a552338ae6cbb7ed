//! The firewall fields of the wizards that put etcd on new hosts.

use crate::components::RequestTask;
use crate::components::forms::{CheckBox, Field};
use crate::data::BoxedView;
use leptos::prelude::*;

#[derive(Clone, Copy, Default)]
pub(super) struct HostOptions {
    pub open_firewall: RwSignal<bool>,
    client_networks: RwSignal<String>,
}

impl HostOptions {
    pub fn client_networks(self) -> Vec<String> {
        let text =
            if self.open_firewall.get_untracked() { self.client_networks.get_untracked() } else { String::new() };
        text.replace(',', " ").split_whitespace().map(str::to_owned).collect()
    }

    pub fn view(self, task: RequestTask) -> AnyView {
        let networks = move || {
            view! { <Field label="Client networks" name="client_networks" mono=true value=self.client_networks error=task.field_error("client_networks") hint="For example 10.0.4.0/24, 10.0.5.7. The members and the console are always allowed."/> }
                .boxed()
        };
        view! {
            <CheckBox label="Open the firewall (firewalld or ufw)" name="open_firewall" value=self.open_firewall/>
            {move || self.open_firewall.get().then(&networks)}
        }
        .boxed()
    }
}
