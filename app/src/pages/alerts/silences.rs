//! The active silences, and the dialog that creates one. The event stream reports both changes to the page.

use super::{cluster_cell, matches, severity_label};
use crate::clock::Clock;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction, titled_panel};
use crate::components::forms::{Field, Select, dialog_buttons, form, select_options};
use crate::components::layout::{Dialog, dialog_open_signal};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::rpc;
use crate::rpc::findings::AlertsPage;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::findings::{Alert, Finding, NewSilence, Silence};

const HOURS: [(&str, &str); 5] =
    [("1", "1 hour"), ("4", "4 hours"), ("24", "1 day"), ("72", "3 days"), ("168", "7 days")];

static COLUMNS: [Column; 7] = [
    Column::text("Cluster"),
    Column::text("Alert"),
    Column::text("Severity"),
    Column::unsorted("Reason"),
    Column::text("User"),
    Column::text("Ends"),
    Column::actions(),
];

pub(super) fn panel(page: RwSignal<AlertsPage>, filter: RwSignal<String>) -> AnyView {
    let (session, live, task) = (Session::get(), LiveStore::get(), RequestTask::new());
    let is_shown = move |silence: &&Silence| {
        let view = silence.cluster.as_ref().and_then(|id| live.cluster(id));
        let labels = view.map(|view| view.with_untracked(|view| view.notes.labels.clone())).unwrap_or_default();
        matches(&filter.get(), &silence.cluster_name, &labels, &silence.finding())
    };
    let rows: Memo<Vec<Row>> = memo(move || {
        page.with(|page| page.silences.iter().filter(is_shown).map(|silence| row(silence, session)).collect())
    });
    let has_rows = memo(move || !rows.with(Vec::is_empty));

    let end = Callback::new(move |(key, _): (String, &'static str)| {
        if let Ok(id) = key.parse::<SilenceId>() {
            task.run(move || rpc::findings::end_silence(id));
        }
    });
    let table = move || {
        let content = view! {
            <ProblemBox problem=task.problem/>
            <DataTable caption="Silences" columns=&COLUMNS rows=rows on_action=end/>
        };
        titled_panel("Silences", content.into_any())
    };
    view! { {move || has_rows.get().then(table)} }.into_any()
}

fn row(silence: &Silence, session: Session) -> Row {
    let may_end = session.can_in(silence.cluster.as_ref(), Action::ConfigureClusters);
    let cells = vec![
        cluster_cell(silence.cluster.as_ref(), &silence.cluster_name),
        Cell::Text(silence.finding().heading()),
        Cell::Text(severity_label(silence.severity).1.into()),
        Cell::Text(silence.reason.clone()),
        Cell::Text(silence.actor.clone()),
        Cell::Until(silence.until),
        if may_end { Cell::Actions(vec![RowAction { id: "end", label: "End silence" }]) } else { Cell::Empty },
    ];
    Row { key: silence.id.to_string(), cells }
}

/// `selected` is a copy of the alert as the user saw it, so an alert that gets worse meanwhile is not silenced.
pub(super) fn dialog(selected: RwSignal<Option<Alert>>) -> AnyView {
    let open = dialog_open_signal(selected);
    view! { <Dialog open=open title="Silence alert">{silence_form(selected, open)}</Dialog> }.into_any()
}

fn silence_form(selected: RwSignal<Option<Alert>>, open: RwSignal<bool>) -> AnyView {
    let (task, clock) = (RequestTask::new(), Clock::get());
    let (hours, reason) = (RwSignal::new("4".to_owned()), RwSignal::new(String::new()));
    let submit = task.callback_for_selected(selected, move |alert: Alert| async move {
        let Finding { code, subject, severity, .. } = alert.finding;
        let millis = hours.get_untracked().parse::<i64>().unwrap_or_default() * 3_600_000;
        let (until, reason) = (untrack(|| clock.now()).plus_millis(millis), reason.get_untracked());
        rpc::findings::create_silence(NewSilence { cluster: alert.cluster, code, subject, severity, until, reason })
            .await?;
        let _ = open.try_set(false);
        Ok(())
    });

    let summary = selected.get_untracked().map(|alert| {
        let owner = if alert.cluster.is_some() { alert.cluster_name.as_str() } else { "the console" };
        format!(
            "Silence “{}” for {owner}. You still get an alert if the problem becomes more severe.",
            alert.finding.heading()
        )
    });
    let fields = view! {
        <p>{summary}</p>
        <Select label="Duration" name="until" value=hours options=select_options(&HOURS) error=task.field_error("until")/>
        <Field label="Reason" name="reason" value=reason error=task.field_error("reason") hint="Shown to other users and in the audit log."/>
    };
    form(task, submit, fields.boxed(), dialog_buttons("Silence", task, open))
}
