//! Search and filter fields for long lists.
//!
//! The search text is stored in the URL, so links and the Back button restore it. Without wasm, the form submits
//! normally. Each page decides which items match.

use super::field::bind_text_input;
use crate::components::display::Icon;
use crate::components::forms::form::prevent_default;
use crate::data::{BoxedView, memo};
use leptos::prelude::*;
use leptos_router::hooks::use_query_map;

/// Returns a signal that follows the query parameter `name` and can also be changed by typing.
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

/// The search field for the `q` parameter of `page`. `on_commit` writes the text to the URL.
pub(crate) fn search_field(
    text: RwSignal<String>,
    page: &'static str,
    label: &'static str,
    placeholder: &'static str,
    on_commit: Callback<()>,
) -> AnyView {
    let submit = prevent_default(move || {
        on_commit.try_run(());
    });
    view! {
        <form class="table-filter" role="search" action=page on:submit=submit>
            {Icon::Search.view()}
            <input
                node_ref=bind_text_input(text)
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

/// A client-side filter field whose text is not stored in the URL.
pub(crate) fn filter_field(label: String, placeholder: &'static str, text: RwSignal<String>) -> AnyView {
    view! {
        <div class="table-filter">
            {Icon::Search.view()}
            <input
                node_ref=bind_text_input(text)
                type="search"
                placeholder=placeholder
                aria-label=label
                on:input=move |event| text.set(event_target_value(&event))
            />
        </div>
    }
    .boxed()
}
