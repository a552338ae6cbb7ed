//! The wizard for `clean_up`: the leftovers of one cluster or of all clusters, by location. With the query `hosts=no`,
//! it lists only backup storage and the console.

use super::{form_or_review, plan_request, plan_signal, query_param, request_plan, wizard_form};
use crate::components::RequestTask;
use crate::components::display::{ProblemBox, Tone, empty_state, text_note, time};
use crate::components::forms::bind_checked;
use crate::data::{BoxedView, memo};
use crate::pages::{not_found_error, path_id, wizard_head};
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::cleanup::{CleanUpParams, Leftover, Leftovers, UncheckedHost};
use quorate_domain::operations::plan::PlanView;

/// The IDs of the selected items.
type Selection = RwSignal<Vec<String>>;

#[component]
pub(crate) fn CleanUp() -> AnyView {
    let id = path_id().get_untracked();
    let cluster = StoredValue::new(id.parse::<ClusterId>().ok());
    let is_valid = id.is_empty() || cluster.with_value(Option::is_some);
    let on_hosts = query_param("hosts") != "no";

    // The browser requests the list, because server-side rendering never contacts hosts.
    let (listing, found) = (RequestTask::new(), RwSignal::new(None::<Leftovers>));
    Effect::new(move |_| {
        let cluster = cluster.get_value();
        listing.load(found, move || async move {
            if is_valid { rpc::operations::leftovers(cluster, on_hosts).await } else { Err(not_found_error("cluster")) }
        });
    });

    let (plan, task, selection) = (plan_signal(), RequestTask::new(), RwSignal::new(Vec::<String>::new()));
    let form = move || match found.get() {
        Some(found) => untrack(|| form_view(&found, cluster.get_value(), selection, task, plan)),
        None if listing.problem.with(Option::is_some) => ().into_any(),
        None => view! { <div role="status">{text_note(Tone::Busy, "Searching for leftover files…")}</div> }.boxed(),
    };
    let content = form_or_review(plan, "Delete", move || view! { {move || form()} }.into_any());
    view! { {wizard_head("Clean up")}<ProblemBox problem=listing.problem/>{content} }.boxed()
}

fn form_view(
    found: &Leftovers,
    cluster: Option<ClusterId>,
    selection: Selection,
    task: RequestTask,
    plan: RwSignal<Option<PlanView>>,
) -> AnyView {
    let unchecked: Vec<AnyView> = found.unchecked.iter().map(unchecked_note).collect();
    if found.items.is_empty() {
        let empty = empty_state(
            "No leftovers found",
            "Old member data, configuration backups and safety snapshots appear here.",
        );
        return view! { <div>{unchecked}{empty}</div> }.boxed();
    }

    let all = check_box(format!("Select all: {}", total(found.items.iter())), &found.items, selection);
    let harmless = Vec::from_iter(found.items.iter().filter(|item| item.consequence.is_none()).cloned());
    let preset =
        check_box(format!("Select those without consequences: {}", total(harmless.iter())), &harmless, selection);
    let locations: Vec<AnyView> =
        found.items.chunk_by(|a, b| a.location == b.location).map(|items| location_panel(items, selection)).collect();

    let (items, error) = (found.items.clone(), task.field_error("items"));
    let selected = memo(move || {
        selection.with(|ids| format!("Selected: {}", total(items.iter().filter(|item| ids.contains(&item.id)))))
    });
    let fields = view! {
        <p class="muted">"Operations keep the data and the files that they replace. Select the items that you no longer need."</p>
        {unchecked}
        <div class="leftover-total">{preset}{all}</div>
        {locations}
        <p class="leftover-total" role="status">{move || selected.get()}</p>
        <p class="field-error" aria-live="polite">{move || error.get().filter(|_| selection.with(Vec::is_empty))}</p>
    };

    wizard_form(task, fields.into_any(), move || {
        let params = CleanUpParams { cluster: cluster.clone(), items: selection.get_untracked() };
        request_plan(task, plan_request(OperationKind::CleanUp, &params), plan);
    })
}

fn unchecked_note(host: &UncheckedHost) -> AnyView {
    text_note(Tone::Risk, format!("The files on {} could not be listed. {}", host.name, host.problem))
}

/// The number and the size of the items that can be deleted.
fn total<'a>(items: impl Iterator<Item = &'a Leftover>) -> String {
    let sizes: Vec<u64> = items.filter(|item| item.blocked.is_none()).map(|item| item.bytes.0).collect();
    format!("{}, {}", format::plural(sizes.len(), "item"), format::bytes(sizes.iter().sum()))
}

fn location_panel(items: &[Leftover], selection: Selection) -> AnyView {
    let (name, heading) = (items[0].location.clone(), items[0].location.clone());
    let all = check_box(format!("Select {}", total(items.iter())), items, selection);
    let rows: Vec<AnyView> = items.iter().map(|item| item_row(item, selection)).collect();
    view! {
        <section class="panel" aria-label=name>
            <div class="panel-head"><h2>{heading}</h2>{all}</div>
            <div class="choice-list">{rows}</div>
        </section>
    }
    .boxed()
}

fn item_row(item: &Leftover, selection: Selection) -> AnyView {
    let label = format!("{}, {}", item.kind.label(), format::bytes(item.bytes.0));
    let select = check_box(label, std::slice::from_ref(item), selection);
    let operation = item.operation.as_ref().map(|id| {
        let (href, title) = (routes::operation(id), item.operation_title.clone());
        view! { <a href=href>{title}</a> }.boxed()
    });

    let class = if item.blocked.is_some() { "choice leftover choice-refused" } else { "choice leftover" };
    let note = item.blocked.clone().or_else(|| item.consequence.clone());
    let note = note.map(|text| view! { <p class="choice-note">{text}</p> }.boxed());
    let (age, paths, name) = (time::ago(item.at), item.paths.join(", "), item.paths.join(", "));
    view! {
        <div class=class role="group" aria-label=name>
            {select}
            <p class="leftover-origin">{operation}<span class="muted">{age}</span></p>
            <p class="choice-note muted"><code>{paths}</code></p>
            {note}
        </div>
    }
    .boxed()
}

/// Selects those of `items` that can be deleted.
fn check_box(label: String, items: &[Leftover], selection: Selection) -> AnyView {
    let ids: Vec<String> = items.iter().filter(|item| item.blocked.is_none()).map(|item| item.id.clone()).collect();
    let (is_disabled, ids) = (ids.is_empty(), StoredValue::new(ids));
    let is_checked = memo(move || {
        !is_disabled && selection.with(|selected| ids.with_value(|ids| ids.iter().all(|id| selected.contains(id))))
    });
    let toggle = move |checked: bool| {
        let ids = ids.get_value();
        selection.update(|selected| {
            selected.retain(|id| !ids.contains(id));
            if checked {
                selected.extend(ids);
            }
        });
    };

    let input = bind_checked(is_checked.into(), Callback::new(toggle));
    view! {
        <label class="check-box">
            <input
                node_ref=input
                type="checkbox"
                disabled=is_disabled
                checked=is_checked.get_untracked()
                on:change=move |event| toggle(event_target_checked(&event))
            />
            <span class="choice-name">{label}</span>
        </label>
    }
    .boxed()
}
