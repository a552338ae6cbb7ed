//! The cluster filter and the user's saved filters.
//!
//! The filter is stored in the URL, so that links can be shared. The form also works without WebAssembly.

use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant, Field, close_dialog_button, prevent_default, search_field};
use crate::components::layout::{Dialog, Toasts};
use crate::components::{RequestTask, keyed};
use crate::data::BoxedView;
use crate::navigate::Navigator;
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::clusters::fleet::SavedFilter;

/// The URL of one page of the filtered list.
pub(super) fn page_url(query: &str, page: usize) -> String {
    let (fleet, escaped) = (routes::FLEET, routes::escape(query));
    match (query.is_empty(), page) {
        (true, 1) => fleet.into(),
        (true, _) => format!("{fleet}?page={page}"),
        (false, 1) => format!("{fleet}?q={escaped}"),
        (false, _) => format!("{fleet}?q={escaped}&page={page}"),
    }
}

/// Renders the search field, the saved filters and the dialog that manages them.
pub(super) fn filter_bar(filter_text: RwSignal<String>, filters: Vec<SavedFilter>) -> AnyView {
    let navigator = Navigator::get();
    let (filters, open) = (RwSignal::new(filters), RwSignal::new(false));
    // The list is served at both `/` and `/clusters`. Keep the current path, because switching would render the page
    // again and move the focus.
    let path = use_location().pathname;
    let update_url = Callback::new(move |()| {
        let url = page_url(filter_text.get_untracked().trim(), 1);
        navigator.replace(url.replacen(routes::FLEET, &path.get_untracked(), 1));
    });
    let link = move |filter: &SavedFilter| {
        let query = filter.query.clone();
        let aria_current = move || filter_text.with(|filter_text| *filter_text == query).then_some("true");
        view! { <li><a class="label" href=page_url(&filter.query, 1) title=filter.query.clone() aria-current=aria_current>{filter.name.clone()}</a></li> }
            .boxed()
    };
    let key = |filter: &SavedFilter| format!("{}\n{}", filter.name, filter.query);
    view! {
        <div class="fleet-bar">
            {search_field(filter_text, routes::FLEET, "Filter clusters", "Filter: name, env=prod, 3.5, host", update_url)}
            <ul class="labels" aria-label="Saved filters">{keyed(move || filters.get(), key, link)}</ul>
            <Button label="Saved filters…" variant=ButtonVariant::Bare on_press=Callback::new(move |()| open.set(true))/>
        </div>
        <Dialog open=open title="Saved filters">{move || content(filter_text, filters, open)}</Dialog>
    }
    .boxed()
}

fn content(filter_text: RwSignal<String>, filters: RwSignal<Vec<SavedFilter>>, open: RwSignal<bool>) -> AnyView {
    let (name, query) = (RwSignal::new(String::new()), RwSignal::new(filter_text.get_untracked()));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = prevent_default(move || {
        task.run(move || async move {
            let saved = rpc::fleet::save_filter(name.get_untracked(), query.get_untracked()).await?;
            let _ = filters.try_set(saved);
            toasts.show("Filter saved");
            let _ = open.try_set(false);
            Ok(())
        });
    });
    let delete = move |filter: SavedFilter| {
        task.run(move || async move {
            let remaining = rpc::fleet::delete_filter(filter.name.clone()).await?;
            let _ = filters.try_set(remaining);
            // Fill the form with the deleted filter, so that Save undoes an accidental deletion.
            let _ = (name.try_set(filter.name), query.try_set(filter.query));
            toasts.show("Filter deleted. Select Save to restore it.");
            Ok(())
        });
    };
    let row = move |filter: &SavedFilter| {
        let row_filter = filter.clone();
        let on_press = Callback::new(move |()| delete(row_filter.clone()));
        view! {
            <li>
                <a href=page_url(&filter.query, 1) on:click=move |_| open.set(false)>{filter.name.clone()}</a>
                " "<code>{filter.query.clone()}</code>" "
                <Button label=format!("Delete {}", filter.name) variant=ButtonVariant::Bare on_press=on_press/>
            </li>
        }
        .boxed()
    };
    let key = |filter: &SavedFilter| format!("{}\n{}", filter.name, filter.query);
    view! {
        <ul class="filter-list">{keyed(move || filters.get(), key, row)}</ul>
        <form class="form" on:submit=submit>
            <Field label="Name" name="filter_name" value=name error=task.field_error("name")/>
            <Field
                label="Filter"
                name="filter_query"
                value=query
                mono=true
                error=task.field_error("query")
                hint="All words must match. env=prod matches a label; -word excludes."
            />
            <ProblemBox problem=task.general_error()/>
            <div class="form-actions">
                <Button label="Save" variant=ButtonVariant::Primary submit=true busy=task.busy/>
                {close_dialog_button("Close", open)}
            </div>
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_url_encodes_the_filter_and_page() {
        assert_eq!(page_url("", 1), "/");
        assert_eq!(page_url("env=prod a&b", 2), "/?q=env%3Dprod%20a%26b&page=2");
    }
}
