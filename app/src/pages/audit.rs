//! The audit trail: who did what, from where, how did it end? Invariant: what is looked for stands in the URL, and the page works
//! without scripts: the filter is a form, pages are links, files are links.

mod asked;
mod whole;

use crate::{
    components::{
        badge::Tone,
        button::{Button, Look, link_button},
        empty::empty_state,
        field::{Field, Select},
        icon::Icon,
        load::load,
        table::{Cell, Column, DataTable, Row},
        time,
    },
    data::{Boxed, Data},
    format,
    navigate::Navigator,
    pages::page_head,
    routes, rpc,
};
use asked::Asked;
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
            Cell::Badge { tone, text: event.outcome.as_str().into() },
            Cell::text_or_dash(event.detail.clone()),
            Cell::text_or_dash(event.source.clone()),
            // As it is written everywhere else, so that it can be searched for.
            Cell::Number { value: event.seq.unsigned_abs(), text: event.seq.to_string() },
        ],
    }
}

/// The page.
#[component]
pub(crate) fn Audit() -> AnyView {
    let query = use_location().search;
    let data = Data::keyed(query, |query| async move {
        let asked = Asked::read(&query);
        rpc::audit::audit(asked.filter(), asked.before).await
    });
    let file = move |format: &'static str| query.with(|query| Asked::read(query).file(format));
    let files = view! {
        <a class=Look::Plain.class() href=move || file("csv") download="audit.csv" rel="external">"Export CSV"</a>
        <a class=Look::Plain.class() href=move || file("ndjson") download="audit.ndjson" rel="external">"Export NDJSON"</a>
    };
    view! {
        {page_head("Audit log", files.into_any())}
        {filter_form(query)}
        {load(data, move |page| trail(page, &query.with_untracked(|query| Asked::read(query))))}
    }
    .boxed()
}

/// What is typed, before it is asked for.
#[derive(Clone, Copy)]
struct Form {
    actor: RwSignal<String>,
    action: RwSignal<String>,
    object: RwSignal<String>,
    outcome: RwSignal<String>,
    from: RwSignal<String>,
    until: RwSignal<String>,
    text: RwSignal<String>,
}

impl Form {
    fn new(asked: Asked) -> Self {
        Self {
            actor: RwSignal::new(asked.actor),
            action: RwSignal::new(asked.action),
            object: RwSignal::new(asked.object),
            outcome: RwSignal::new(asked.outcome),
            from: RwSignal::new(asked.from),
            until: RwSignal::new(asked.until),
            text: RwSignal::new(asked.text),
        }
    }

    fn show(self, asked: Asked) {
        self.actor.set(asked.actor);
        self.action.set(asked.action);
        self.object.set(asked.object);
        self.outcome.set(asked.outcome);
        self.from.set(asked.from);
        self.until.set(asked.until);
        self.text.set(asked.text);
    }

    fn asked(self) -> Asked {
        Asked {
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
    let form = Form::new(query.with_untracked(|query| Asked::read(query)));
    // Going back shows what was asked for then.
    Effect::new(move |first: Option<()>| {
        let asked = query.with(|query| Asked::read(query));
        if first.is_some() {
            form.show(asked);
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
            on:submit=move |event| {
                event.prevent_default();
                navigator.go(form.asked().page());
            }
        >
            <Field label="Text" name="text" kind="search" value=form.text/>
            <Field label="Actor" name="actor" value=form.actor/>
            <Field label="Action" name="action" value=form.action placeholder="host.trust"/>
            <Field label="Object" name="object" value=form.object/>
            <Select label="Outcome" name="outcome" value=form.outcome options=outcomes/>
            <Field label="Start date (UTC)" name="from" kind="date" value=form.from/>
            <Field label="End date (UTC)" name="until" kind="date" value=form.until/>
            <div class="form-actions">
                <Button label="Filter" look=Look::Primary submit=true/>
                {link_button(Look::Bare, routes::AUDIT, "Show all")}
            </div>
        </form>
    }
    .boxed()
}

fn trail(page: AuditPage, asked: &Asked) -> AnyView {
    let shipping = page.shipping.iter().map(ship).collect_view();
    view! {
        {shipping}
        {rows(&page, asked)}
        {pages(page.next, asked)}
        {whole::panel(&page.head)}
    }
    .boxed()
}

fn rows(page: &AuditPage, asked: &Asked) -> AnyView {
    if !page.events.is_empty() {
        let rows: Vec<Row> = page.events.iter().map(row).collect();
        return view! {
            <div class="audit-rows"><DataTable caption="Audit log" columns=&COLUMNS rows=Signal::stored(rows)/></div>
        }
        .boxed();
    }
    if asked.is_open() && asked.before.is_none() {
        return empty_state(
            "No audit events yet",
            "Logins, changes and denied requests are recorded here permanently.",
            ().into_any(),
        );
    }
    let all = link_button(Look::Plain, routes::AUDIT, "Show all");
    empty_state("No matching events", "Change the filter, or show all events.", all)
}

/// Links to older rows and back to the newest.
fn pages(next: Option<i64>, asked: &Asked) -> AnyView {
    let to = |before| Asked { before, ..asked.clone() }.page();
    let newest = asked.before.map(|_| link_button(Look::Plain, to(None), "Newest"));
    let older = next.map(|next| link_button(Look::Plain, to(Some(next)), "Older"));
    if newest.is_none() && older.is_none() {
        return ().into_any();
    }
    view! { <nav class="audit-pages" aria-label="Audit log pages">{newest}{older}</nav> }.boxed()
}

/// How sending to one place goes; a warning while it does not.
fn ship(ship: &AuditShipping) -> AnyView {
    let waiting = ship.waiting.unsigned_abs();
    let waiting = format!("{} pending", format::counted(waiting, "event"));
    if ship.problem.is_empty() {
        let at = ship.at.map(|at| view! { ", last sent "{time::ago(at)} }.into_any());
        return view! {
            <p class="muted">"Forwarding events to "{ship.target.clone()}": "{waiting}{at}"."</p>
        }
        .boxed();
    }
    let since = ship.failing_since.map(|at| view! { "First failed "{time::ago(at)}": " }.into_any());
    view! {
        <div class="note tone-risk" role="alert">
            {Icon::Risk.view()}
            <div>
                <p class="note-title">"Cannot forward audit events to "{ship.target.clone()}</p>
                <p>{since}{ship.problem.clone()}". "{waiting}". The console retries automatically."</p>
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
    fn a_row_has_a_cell_for_each_column() {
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
        assert_eq!(row.cells[4], Cell::Badge { tone: Tone::Risk, text: "denied".into() });
    }
}
