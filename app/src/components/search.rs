//! Looking for something on a page that lists much. Invariant: what is looked for is in the URL, so that a link shows the same and going
//! back brings it back; without wasm the form asks for it. What passes is the page's to say.

use super::{field::text_ref, icon::Icon};
use crate::data::{Boxed, memo};
use leptos::{ev, prelude::*};
use leptos_router::hooks::use_query_map;

/// The part `name` of the page's query: what the URL says, and what is typed since.
pub(crate) fn query_param_signal(name: &'static str) -> RwSignal<String> {
    let query = use_query_map();
    let url_value = memo(move || query.with(|query| query.get_str(name).unwrap_or_default().to_owned()));
    let text = RwSignal::new(url_value.get_untracked());
    Effect::new(move |previous: Option<String>| {
        let current = url_value.get();
        if previous.is_some_and(|previous| previous != current) {
            text.set(current.clone());
        }
        current
    });
    text
}

/// The field for `q`, on the page `page`; `settle` puts what was typed into the URL.
pub(crate) fn search_field(
    text: RwSignal<String>,
    page: &'static str,
    label: &'static str,
    placeholder: &'static str,
    on_commit: Callback<()>,
) -> AnyView {
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        on_commit.try_run(());
    };
    view! {
        <form class="table-filter" role="search" action=page on:submit=submit>
            {Icon::Search.view()}
            <input
                node_ref=text_ref(text)
                type="search"
                name="q"
                placeholder=placeholder
                aria-label=label
                value=text.get_untracked()
                on:input=move |event| text.set(event_target_value(&event))
                on:change=move |_| {
                    on_commit.try_run(());
                }
            />
        </form>
    }
    .boxed()
}

/// A field that narrows what is on the page and nothing else: what is typed is forgotten with the page.
pub(crate) fn filter_field(label: String, placeholder: &'static str, text: RwSignal<String>) -> AnyView {
    view! {
        <div class="table-filter">
            {Icon::Search.view()}
            <input
                node_ref=text_ref(text)
                type="search"
                placeholder=placeholder
                aria-label=label
                on:input=move |event| text.set(event_target_value(&event))
            />
        </div>
    }
    .boxed()
}
