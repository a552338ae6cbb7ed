//! The audit log page.
//!
//! The filter is stored in the URL. The page works without JavaScript: the filter is a form, and pagination and exports
//! are links.

mod filter;
mod integrity;

use crate::components::display::{
    Cell, Column, DataTable, Icon, Row, Tone, empty_state, empty_state_with_action, text_note, time,
};
use crate::components::forms::{Button, ButtonVariant, Field, Select, link_button, prevent_default};
use crate::components::load;
use crate::data::{BoxedView, PageData};
use crate::navigate::Navigator;
use crate::pages::page_head;
use crate::{format, routes, rpc};
use filter::AuditUrlQuery;
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::audit::{AuditEvent, AuditOutcome, AuditPage, AuditShipping};

const COLUMNS: [Column; 8] = [
    Column::text("Time"),
    Column::text("Actor"),
    Column::text("Action"),
    Column::text("Object"),
    Column::text("Outcome"),
    Column::text("Detail"),
    Column::text("Source"),
    Column::number("Sequence"),
];

fn row(event: &AuditEvent) -> Row {
    let tone = match event.outcome {
        AuditOutcome::Ok => Tone::Ok,
        AuditOutcome::Denied => Tone::Risk,
        AuditOutcome::Failed => Tone::Bad,
    };
    Row {
        key: event.seq.to_string(),
        cells: vec![
            Cell::Ago(event.at),
            Cell::Text(event.actor.clone()),
            Cell::Mono(event.action.clone()),
            Cell::text_or_dash(event.object.clone()),
            Cell::badge(tone, event.outcome.as_str()),
            Cell::text_or_dash(event.detail.clone()),
            Cell::text_or_dash(event.source.clone()),
            // Omit thousands separators, so that a search for the plain sequence number finds it.
            Cell::Number { value: event.seq.unsigned_abs(), text: event.seq.to_string() },
        ],
    }
}

#[component]
pub(crate) fn Audit() -> AnyView {
    let query = use_location().search;
    let data = PageData::keyed(query, |query| async move {
        let params = AuditUrlQuery::parse(&query);
        rpc::audit::audit(params.filter(), params.before).await
    });
    let export_url = move |format: &'static str| query.with(|query| AuditUrlQuery::parse(query).export_url(format));
    let export_links = view! {
        {link_button(ButtonVariant::Plain, routes::REPORT, "Audit report")}
        <a class=ButtonVariant::Plain.class() href=move || export_url("csv") download="audit.csv" rel="external">"Export CSV"</a>
        <a class=ButtonVariant::Plain.class() href=move || export_url("ndjson") download="audit.ndjson" rel="external">"Export NDJSON"</a>
    };
    view! {
        {page_head("Audit log", export_links.into_any())}
        {filter_form(query)}
        {load(data, move |page| audit_log_view(page, &query.with_untracked(|query| AuditUrlQuery::parse(query))))}
    }
    .boxed()
}

/// The filter form's input, before it is submitted.
#[derive(Clone, Copy)]
struct FilterForm {
    actor: RwSignal<String>,
    action: RwSignal<String>,
    object: RwSignal<String>,
    outcome: RwSignal<String>,
    from: RwSignal<String>,
    until: RwSignal<String>,
    text: RwSignal<String>,
}

impl FilterForm {
    fn new(params: AuditUrlQuery) -> Self {
        Self {
            actor: RwSignal::new(params.actor),
            action: RwSignal::new(params.action),
            object: RwSignal::new(params.object),
            outcome: RwSignal::new(params.outcome),
            from: RwSignal::new(params.from),
            until: RwSignal::new(params.until),
            text: RwSignal::new(params.text),
        }
    }

    fn fill(self, params: AuditUrlQuery) {
        self.actor.set(params.actor);
        self.action.set(params.action);
        self.object.set(params.object);
        self.outcome.set(params.outcome);
        self.from.set(params.from);
        self.until.set(params.until);
        self.text.set(params.text);
    }

    fn to_query(self) -> AuditUrlQuery {
        AuditUrlQuery {
            actor: self.actor.get_untracked(),
            action: self.action.get_untracked(),
            object: self.object.get_untracked(),
            outcome: self.outcome.get_untracked(),
            from: self.from.get_untracked(),
            until: self.until.get_untracked(),
            text: self.text.get_untracked(),
            before: None,
        }
    }
}

fn filter_form(query: Memo<String>) -> AnyView {
    let form = FilterForm::new(query.with_untracked(|query| AuditUrlQuery::parse(query)));
    // Refill the form when the user navigates back to an earlier filter.
    Effect::new(move |previous_run: Option<()>| {
        let params = query.with(|query| AuditUrlQuery::parse(query));
        if previous_run.is_some() {
            form.fill(params);
        }
    });
    let navigator = Navigator::get();
    let outcomes = AuditOutcome::ALL.map(|outcome| (outcome.as_str().to_owned(), outcome.as_str().to_owned()));
    let outcomes = [(String::new(), "any".to_owned())].into_iter().chain(outcomes).collect();
    view! {
        <form
            class="audit-filter"
            role="search"
            aria-label="Filter the audit log"
            method="get"
            action=routes::AUDIT
            on:submit=prevent_default(move || navigator.go(form.to_query().page_url()))
        >
            <Field label="Text" name="text" kind="search" value=form.text/>
            <Field label="Actor" name="actor" value=form.actor/>
            <Field label="Action" name="action" value=form.action placeholder="host.trust"/>
            <Field label="Object" name="object" value=form.object/>
            <Select label="Outcome" name="outcome" value=form.outcome options=outcomes/>
            <Field label="Start date (UTC)" name="from" kind="date" value=form.from/>
            <Field label="End date (UTC)" name="until" kind="date" value=form.until/>
            <div class="form-actions">
                <Button label="Filter" variant=ButtonVariant::Primary submit=true/>
                {link_button(ButtonVariant::Bare, routes::AUDIT, "Show all")}
            </div>
        </form>
    }
    .boxed()
}

fn audit_log_view(page: AuditPage, params: &AuditUrlQuery) -> AnyView {
    let shipping = page.shipping.iter().map(forwarding_status_view).collect_view();
    let notice = (!page.notice.is_empty())
        .then(|| text_note(Tone::Risk, format!("You see and export only a part of the audit log. {}", page.notice)));
    view! {
        {shipping}
        {notice}
        {event_table(&page, params)}
        {pagination(page.next, params)}
        {integrity::panel(&page.head)}
    }
    .boxed()
}

fn event_table(page: &AuditPage, params: &AuditUrlQuery) -> AnyView {
    if !page.events.is_empty() {
        let rows: Vec<Row> = page.events.iter().map(row).collect();
        return view! {
            <div class="audit-rows"><DataTable caption="Audit log" columns=&COLUMNS rows=Signal::stored(rows)/></div>
        }
        .boxed();
    }
    if params.is_unfiltered() && params.before.is_none() {
        return empty_state(
            "No audit events yet",
            "Logins, changes and denied requests are recorded here permanently.",
        );
    }
    let show_all = link_button(ButtonVariant::Plain, routes::AUDIT, "Show all");
    empty_state_with_action("No matching events", "Change the filter, or show all events.", show_all)
}

/// Links to the next older page and back to the newest page.
fn pagination(next: Option<i64>, params: &AuditUrlQuery) -> AnyView {
    let url_before = |before| AuditUrlQuery { before, ..params.clone() }.page_url();
    let newest = params.before.map(|_| link_button(ButtonVariant::Plain, url_before(None), "Newest"));
    let older = next.map(|next| link_button(ButtonVariant::Plain, url_before(Some(next)), "Older"));
    if newest.is_none() && older.is_none() {
        return ().into_any();
    }
    view! { <nav class="audit-pages" aria-label="Audit log pages">{newest}{older}</nav> }.boxed()
}

/// Shows the forwarding status of one target, as a warning if forwarding fails.
fn forwarding_status_view(target_status: &AuditShipping) -> AnyView {
    let pending = target_status.waiting.unsigned_abs();
    let pending = format!("{} pending", format::plural_grouped(pending, "event"));
    if target_status.problem.is_empty() {
        let last_sent = target_status.at.map(|last_sent| view! { ", last sent "{time::ago(last_sent)} }.into_any());
        return view! {
            <p class="muted">"Forwarding events to "{target_status.target.clone()}": "{pending}{last_sent}"."</p>
        }
        .boxed();
    }
    let since =
        target_status.failing_since.map(|last_sent| view! { "First failed "{time::ago(last_sent)}": " }.into_any());
    view! {
        <div class="note tone-risk" role="alert">
            {Icon::Risk.view()}
            <div>
                <p class="note-title">"Cannot forward audit events to "{target_status.target.clone()}</p>
                <p>{since}{target_status.problem.clone()}". "{pending}". The console retries automatically."</p>
            </div>
        </div>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;

    #[test]
    fn row_has_a_cell_for_each_column() {
        let event = AuditEvent {
            seq: 1204,
            at: Timestamp(0),
            actor: "anna".into(),
            source: String::new(),
            action: "host.add".into(),
            object: "lab1".into(),
            outcome: AuditOutcome::Denied,
            detail: String::new(),
            hash: "ab".into(),
        };
        let row = row(&event);
        assert_eq!((row.key.as_str(), row.cells.len()), ("1204", COLUMNS.len()));
        assert_eq!(row.cells[4], Cell::badge(Tone::Risk, "denied"));
    }
}
