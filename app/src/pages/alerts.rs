//! The firing and resolved alerts of all clusters.

use crate::components::clusters::findings::{reload_on_findings_change, title};
use crate::components::display::{Cell, Column, DataTable, Row, Tone};
use crate::components::forms::{ButtonVariant, link_button};
use crate::data::{BoxedView, PageData, memo};
use crate::pages::load_page;
use crate::rpc::findings::{ALERTS_PER_PAGE, AlertsPage};
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::monitoring::findings::{Alert, Severity};

static COLUMNS: [Column; 6] = [
    Column::text("Cluster"),
    Column::text("Severity"),
    Column::text("Alert"),
    Column::unsorted("Evidence"),
    Column::text("Started"),
    Column::number("Duration"),
];

fn cursor(query: &str) -> Option<i64> {
    query.split_once("before=")?.1.parse().ok()
}

#[component]
pub(crate) fn Alerts() -> AnyView {
    let query = use_location().search;
    let data = PageData::keyed(query, |query| async move { rpc::findings::alerts(cursor(&query)).await });
    load_page("Alerts", data, move |page| content(page, query.with_untracked(|query| cursor(query))))
}

fn content(initial: AlertsPage, before: Option<i64>) -> AnyView {
    let page = reload_on_findings_change(initial, move || rpc::findings::alerts(before));
    let rows =
        |select: fn(&AlertsPage) -> &[Alert]| memo(move || page.with(|page| select(page).iter().map(row).collect()));
    let older = move || {
        let last = page.with(|page| Some(page.resolved.get(ALERTS_PER_PAGE as usize - 1)?.id))?;
        Some(link_button(ButtonVariant::Plain, format!("{}?before={last}", routes::ALERTS), "Older"))
    };

    view! {
        {section("Firing", "No alert is firing.", &COLUMNS[..5], rows(|page| &page.firing))}
        {section("Resolved", "No alert was resolved in the last 90 days.", &COLUMNS, rows(|page| &page.resolved))}
        <div class="form-actions">{before.map(|_| link_button(ButtonVariant::Plain, routes::ALERTS, "Newest"))}{move || older()}</div>
    }.boxed()
}

fn section(heading: &'static str, if_empty: &'static str, columns: &'static [Column], rows: Memo<Vec<Row>>) -> AnyView {
    let is_empty = memo(move || rows.with(Vec::is_empty));
    let table = move || match is_empty.get() {
        true => view! { <p class="muted">{if_empty}</p> }.boxed(),
        false => view! { <DataTable caption=heading columns=columns rows=rows/> }.boxed(),
    };
    view! { <section class="panel" aria-label=heading><h2>{heading}</h2>{move || table()}</section> }.boxed()
}

fn row(alert: &Alert) -> Row {
    let link = |id| Cell::Link { href: routes::cluster(id), text: alert.cluster_name.clone() };
    let (tone, severity) =
        if alert.finding.severity == Severity::Critical { (Tone::Bad, "Critical") } else { (Tone::Risk, "Warning") };
    let duration = alert.resolved_at.map(|at| at.since(alert.started_at));

    let mut cells = vec![
        alert.cluster.as_ref().map_or(Cell::Text("Console".into()), link),
        Cell::badge(if duration.is_some() { Tone::Quiet } else { tone }, severity),
        Cell::Text(title(&alert.finding)),
        Cell::Text(alert.finding.evidence.clone()),
        Cell::Ago(alert.started_at),
    ];
    cells.extend(duration.map(|value| Cell::Number { value, text: format::duration(value) }));
    Row { key: alert.id.to_string(), cells }
}
