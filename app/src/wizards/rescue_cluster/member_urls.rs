//! Optional new URLs for the members, for hosts whose addresses have changed.

use crate::components::RequestTask;
use crate::components::forms::Field;
use crate::data::BoxedView;
use leptos::prelude::*;
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::membership::MemberUrls;

#[derive(Clone)]
struct MemberFields {
    member: String,
    peer_url: RwSignal<String>,
    client_url: RwSignal<String>,
}

#[derive(Clone, Copy)]
pub(super) struct UrlFields(StoredValue<Vec<MemberFields>>);

impl UrlFields {
    pub(super) fn new(view: &ClusterView) -> Self {
        let empty = || RwSignal::new(String::new());
        let named = view.members.iter().filter(|member| !member.name.is_empty());
        let fields =
            named.map(|member| MemberFields { member: member.name.clone(), peer_url: empty(), client_url: empty() });
        Self(StoredValue::new(fields.collect::<Vec<_>>()))
    }

    /// The members for which the user entered a URL.
    pub(super) fn urls(self) -> Vec<MemberUrls> {
        let trimmed = |url: RwSignal<String>| url.get_untracked().trim().to_owned();
        let urls = self.0.get_value().into_iter().map(|fields| MemberUrls {
            member: fields.member,
            peer_url: trimmed(fields.peer_url),
            client_url: trimmed(fields.client_url),
        });
        urls.filter(|urls| !urls.peer_url.is_empty() || !urls.client_url.is_empty()).collect()
    }

    pub(super) fn view(self, task: RequestTask) -> AnyView {
        let error = task.field_error("urls");
        let members = self.0.get_value().into_iter().enumerate().map(member_view).collect_view();
        view! {
            <details class="panel">
                <summary><h2>"Member URLs"</h2><span class="muted">"for changed addresses"</span></summary>
                <p class="muted">"An empty field keeps the URL. If the host has lost that address, the plan proposes a new URL."</p>
                {members}
                <p class="field-error">{move || error.get()}</p>
            </details>
        }
        .boxed()
    }
}

fn member_view((index, fields): (usize, MemberFields)) -> AnyView {
    let MemberFields { member, peer_url, client_url } = fields;
    let (peer_name, client_name) = (format!("peer_url_{index}"), format!("client_url_{index}"));
    let legend = format!("URLs of {member}");
    view! {
        <fieldset class="choice-list">
            <legend>{legend}</legend>
            <Field label="Peer URL" name=peer_name mono=true value=peer_url/>
            <Field label="Client URL" name=client_name mono=true value=client_url/>
        </fieldset>
    }
    .boxed()
}
