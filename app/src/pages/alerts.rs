//! The alerts and silences of all clusters.

mod firing;
mod silences;

use crate::components::clusters::findings::reload_on_findings_change;
use crate::components::display::{Cell, Column, DataTable, Row, Tone, titled_panel};
use crate::components::forms::{ButtonVariant, link_button, query_param_signal, search_field};
use crate::data::{BoxedView, PageData, memo};
use crate::navigate::Navigator;
use crate::pages::load_page;
use crate::rpc::findings::{ALERTS_PER_PAGE, AlertsPage};
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos_router::hooks::use_query_map;
use quorate_domain::monitoring::findings::{Alert, Finding};
use quorate_domain::{ClusterId, Severity};

static RESOLVED_COLUMNS: [Column; 7] = [
    Column::text("Cluster"),
    Column::text("Status"),
    Column::text("Severity"),
    Column::text("Alert"),
    Column::unsorted("Evidence"),
    Column::text("Started"),
    Column::number("Duration"),
];

#[component]
pub(crate) fn Alerts() -> AnyView {
    let query = use_query_map();
    let before = memo(move || query.with(|query| query.get_str("before").unwrap_or_default().to_owned()));
    let data = PageData::keyed(before, |before| async move { rpc::findings::alerts(before.parse().ok()).await });
    load_page("Alerts", data, move |page| content(page, before.get_untracked().parse().ok()))
}

fn page_url(filter: &str, before: Option<i64>) -> String {
    let before = before.map(|id| format!("&before={id}")).unwrap_or_default();
    format!("{}?q={}{before}", routes::ALERTS, routes::escape(filter))
}

fn content(initial: AlertsPage, before: Option<i64>) -> AnyView {
    let page = reload_on_findings_change(initial, move || rpc::findings::alerts(before));
    let (filter, navigator) = (query_param_signal("q"), Navigator::get());
    let update_url = Callback::new(move |()| navigator.replace(page_url(&filter.get_untracked(), before)));
    let to_silence = RwSignal::new(None);

    let link = move |before, label| link_button(ButtonVariant::Plain, page_url(&filter.get(), before), label);
    let older = memo(move || page.with(|page| Some(page.resolved.get(ALERTS_PER_PAGE as usize - 1)?.id)));

    view! {
        <div class="fleet-bar">
            {search_field(filter, routes::ALERTS, "Filter alerts", "Filter: cluster, critical, env=prod", update_url)}
        </div>
        {firing::panel(page, filter, to_silence)}
        {silences::panel(page, filter)}
        {resolved_panel(page, filter)}
        <div class="form-actions">
            {move || before.map(|_| link(None, "Newest"))}
            {move || older.get().map(|last| link(Some(last), "Older"))}
        </div>
        {silences::dialog(to_silence)}
    }
    .boxed()
}

/// Whether every word of `filter` occurs. A label must match exactly, so that `env=prod` omits `env=prod2`.
fn matches(filter: &str, cluster_name: &str, labels: &[String], finding: &Finding) -> bool {
    let owner = if cluster_name.is_empty() { "console" } else { cluster_name };
    let text =
        format!("{owner} {} {} {}", finding.severity.name(), finding.code.name(), finding.title()).to_lowercase();
    let occurs = |word: &str| text.contains(&word.to_lowercase()) || labels.iter().any(|label| label == word);
    filter.split_whitespace().all(occurs)
}

fn filtered<'a>(alerts: &'a [Alert], filter: &str) -> Vec<&'a Alert> {
    alerts.iter().filter(|alert| matches(filter, &alert.cluster_name, &alert.labels, &alert.finding)).collect()
}

fn cluster_cell(cluster: Option<&ClusterId>, name: &str) -> Cell {
    cluster.map_or(Cell::Text("Console".into()), |id| Cell::Link { href: routes::cluster(id), text: name.to_owned() })
}

fn severity_label(severity: Severity) -> (Tone, &'static str) {
    if severity == Severity::Critical { (Tone::Bad, "Critical") } else { (Tone::Risk, "Warning") }
}

fn empty_text(text: &'static str) -> AnyView {
    view! { <p class="muted">{text}</p> }.boxed()
}

fn resolved_panel(page: RwSignal<AlertsPage>, filter: RwSignal<String>) -> AnyView {
    let rows: Memo<Vec<Row>> =
        memo(move || page.with(|page| filtered(&page.resolved, &filter.get()).into_iter().map(resolved_row).collect()));
    let is_empty = memo(move || rows.with(Vec::is_empty));
    let table = move || match is_empty.get() {
        true if filter.with(String::is_empty) => empty_text("No alert has ended in the last 90 days."),
        true => empty_text("No past alert on this page matches the filter."),
        false => view! { <DataTable caption="History" columns=&RESOLVED_COLUMNS rows=rows/> }.into_any(),
    };
    titled_panel("History", table)
}

fn resolved_row(alert: &Alert) -> Row {
    let duration = alert.resolved_at.map_or(0, |at| at.since(alert.started_at));
    let (cluster, status) = match alert.cluster_removed {
        true => (Cell::Text(alert.cluster_name.clone()), "Removed"),
        false => (cluster_cell(alert.cluster.as_ref(), &alert.cluster_name), "Resolved"),
    };
    let cells = vec![
        cluster,
        Cell::Text(status.into()),
        Cell::badge(Tone::Quiet, severity_label(alert.finding.severity).1),
        Cell::Text(alert.finding.heading()),
        Cell::Text(alert.finding.brief()),
        Cell::Ago(alert.started_at),
        Cell::Number { value: duration, text: format::duration(duration) },
    ];
    Row { key: alert.id.to_string(), cells }
}
