//! The filter over all clusters, and the filters that a user keeps. Invariant: what is looked for is in the URL, so that a link shows
//! the same; without wasm the form asks for it.

use crate::{
    components::{
        button::{Button, Look},
        dialog::Dialog,
        field::Field,
        keyed::keyed,
        problem::ProblemBox,
        search::search_field,
        task::Task,
        toast::Toasts,
    },
    data::Boxed,
    navigate::Navigator,
    routes, rpc,
};
use leptos::{ev, prelude::*};
use quorate_domain::fleet::SavedFilter;

/// The URL of one page of the filtered list.
pub(super) fn place(query: &str, page: usize) -> String {
    let (fleet, escaped) = (routes::FLEET, routes::escape(query));
    match (query.is_empty(), page) {
        (true, 1) => fleet.into(),
        (true, _) => format!("{fleet}?page={page}"),
        (false, 1) => format!("{fleet}?q={escaped}"),
        (false, _) => format!("{fleet}?q={escaped}&page={page}"),
    }
}

/// The field, the kept filters, and the dialog that keeps them.
pub(super) fn bar(wanted: RwSignal<String>, filters: Vec<SavedFilter>) -> AnyView {
    let navigator = Navigator::get();
    let (filters, open) = (RwSignal::new(filters), RwSignal::new(false));
    let settle = Callback::new(move |()| navigator.replace(place(wanted.get_untracked().trim(), 1)));
    let link = move |filter: &SavedFilter| {
        let query = filter.query.clone();
        let here = move || wanted.with(|wanted| *wanted == query).then_some("true");
        view! { <li><a class="label" href=place(&filter.query, 1) title=filter.query.clone() aria-current=here>{filter.name.clone()}</a></li> }
            .boxed()
    };
    let key = |filter: &SavedFilter| format!("{}\n{}", filter.name, filter.query);
    view! {
        <div class="fleet-bar">
            {search_field(wanted, routes::FLEET, "Filter clusters", "Filter: name, env=prod, 3.5, host", settle)}
            <ul class="labels" aria-label="Saved filters">{keyed(move || filters.get(), key, link)}</ul>
            <Button label="Saved filters…" look=Look::Bare on_press=Callback::new(move |()| open.set(true))/>
        </div>
        <Dialog open=open title="Saved filters">{move || content(wanted, filters, open)}</Dialog>
    }
    .boxed()
}

fn content(wanted: RwSignal<String>, filters: RwSignal<Vec<SavedFilter>>, open: RwSignal<bool>) -> AnyView {
    let (name, query) = (RwSignal::new(String::new()), RwSignal::new(wanted.get_untracked()));
    let (task, toasts) = (Task::new(), Toasts::get());
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        task.run(move || async move {
            let all = rpc::fleet::save_filter(name.get_untracked(), query.get_untracked()).await?;
            let _ = filters.try_set(all);
            toasts.say("Filter saved");
            let _ = open.try_set(false);
            Ok(())
        });
    };
    let delete = move |filter: SavedFilter| {
        task.run(move || {
            let filter = filter.clone();
            async move {
                let left = rpc::fleet::delete_filter(filter.name.clone()).await?;
                let _ = filters.try_set(left);
                // Whoever did not mean it has it back with Save.
                let _ = (name.try_set(filter.name), query.try_set(filter.query));
                toasts.say("Filter deleted. Select Save to restore it.");
                Ok(())
            }
        });
    };
    let row = move |filter: &SavedFilter| {
        let this = filter.clone();
        let press = Callback::new(move |()| delete(this.clone()));
        view! {
            <li>
                <a href=place(&filter.query, 1) on:click=move |_| open.set(false)>{filter.name.clone()}</a>
                " "<code>{filter.query.clone()}</code>" "
                <Button label=format!("Delete {}", filter.name) look=Look::Bare on_press=press/>
            </li>
        }
        .boxed()
    };
    let key = |filter: &SavedFilter| format!("{}\n{}", filter.name, filter.query);
    view! {
        <ul class="filter-list">{keyed(move || filters.get(), key, row)}</ul>
        <form class="form" on:submit=submit>
            <Field label="Name" name="filter_name" value=name error=task.field("name")/>
            <Field
                label="Filter"
                name="filter_query"
                value=query
                mono=true
                error=task.field("query")
                hint="All words must match. env=prod matches a label; -word excludes."
            />
            <ProblemBox problem=task.general()/>
            <div class="form-actions">
                <Button label="Save" look=Look::Primary submit=true busy=task.busy/>
                <Button label="Close" on_press=Callback::new(move |()| open.set(false))/>
            </div>
        </form>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_is_a_link() {
        assert_eq!(place("", 1), "/");
        assert_eq!(place("env=prod a&b", 2), "/?q=env%3Dprod%20a%26b&page=2");
    }
}
