//! The audit report. The server writes all its text, and `style/_report.scss` lays it out for the screen and for paper.

use crate::components::forms::ButtonVariant;
use crate::components::layout::print::print_button;
use crate::components::load;
use crate::data::{BoxedView, PageData, memo};
use crate::pages::page_head;
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos_router::hooks::use_query_map;
use quorate_domain::report::{ReportTable, ReportTables};

/// The length of a date with its time.
const SHORT_CELL_BYTES: usize = 16;
/// The columns of names and hashes.
const VERBATIM_COLUMNS: [&str; 8] = ["Cluster", "Labels", "Snapshot", "Nodes", "User", "Token", "Roles", "Head"];

#[component]
pub(crate) fn Report() -> AnyView {
    let query = use_query_map();
    let cluster = memo(move || query.with(|query| query.get_str("cluster").unwrap_or_default().to_owned()));
    let data = PageData::keyed(cluster, |id| rpc::audit::report(Some(id).filter(|id| !id.is_empty())));
    let actions = view! {
        <a class=ButtonVariant::Plain.class() href=move || routes::report_file(&cluster.get()) download="" rel="external">"Download JSON"</a>
        {print_button()}
    };
    view! { <div class="report">{page_head("Audit report", actions.into_any())}{load(data, content)}</div> }.boxed()
}

fn content(report: ReportTables) -> AnyView {
    let sections: Vec<AnyView> = report.tables.into_iter().map(section).collect();
    view! { <p>{report.introduction}</p>{sections} }.boxed()
}

fn section(ReportTable { title, note, columns, rows }: ReportTable) -> AnyView {
    let note = if note.is_empty() { ().into_any() } else { view! { <p class="muted">{note}</p> }.boxed() };
    let table = if rows.is_empty() { ().into_any() } else { table(&columns, rows) };
    let label = title.clone();
    view! { <section aria-label=label><h2>{title}</h2>{note}{table}</section> }.boxed()
}

fn table(columns: &[String], rows: Vec<Vec<String>>) -> AnyView {
    let head: Vec<AnyView> =
        columns.iter().map(|title| view! { <th scope="col">{title.clone()}</th> }.boxed()).collect();
    let row = |cells: Vec<String>| {
        let cells: Vec<AnyView> = columns.iter().zip(cells).map(|(column, text)| cell(column, text)).collect();
        view! { <tr>{cells}</tr> }.boxed()
    };
    let body: Vec<AnyView> = rows.into_iter().map(row).collect();
    view! {
        <div class="report-scroll" tabindex="0">
            <table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>
        </div>
    }
    .boxed()
}

/// Only a long word may break anywhere. If all could, the browser would squeeze the short columns.
fn cell(column: &str, text: String) -> AnyView {
    let class = if text.is_empty() {
        "report-empty"
    } else if text.len() <= SHORT_CELL_BYTES {
        "report-short"
    } else if text.split([' ', '\n']).any(|word| word.len() > SHORT_CELL_BYTES) {
        "report-long"
    } else {
        ""
    };
    let text = if text.is_empty() { "–".to_owned() } else { text };
    let translate = VERBATIM_COLUMNS.contains(&column).then_some("no");
    view! { <td class=class data-label=column.to_owned() translate=translate>{text}</td> }.boxed()
}
