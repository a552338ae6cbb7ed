//! Shows whether each application is back after an operation that can cut clients off.

use crate::components::display::{Cell, Column, DataTable, Row, Tone, panel_head};
use crate::components::manual::manual_link;
use crate::data::{BoxedView, memo, refresh_signal};
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::OperationId;
use quorate_domain::operations::followup::{ApplicationStatus, ApplicationVerdicts, CheckedApplication};
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const COLUMNS: [Column; 3] = [Column::text("Application"), Column::text("Status"), Column::text("Reason")];

/// Appears when the operation has ended, and follows the verdicts for as long as they can change.
pub(super) fn applications_panel(
    id: OperationId,
    has_ended: Memo<bool>,
    verdicts: RwSignal<Option<ApplicationVerdicts>>,
) -> AnyView {
    let can_change = memo(move || verdicts.with(|verdicts| verdicts.as_ref().is_none_or(|known| known.is_open)));
    Effect::new(move |_| {
        if !has_ended.get() || !can_change.get() {
            return;
        }
        let id = id.clone();
        let refresh = move || refresh_signal(verdicts, rpc::operations::application_verdicts(id.clone()), Some);
        refresh();
        let poll = move || {
            if !document().hidden() {
                refresh();
            }
        };
        if let Ok(timer) = set_interval_with_handle(poll, REFRESH_INTERVAL) {
            on_cleanup(move || timer.clear());
        }
    });

    let current = memo(move || verdicts.get().unwrap_or_default());
    let rows = memo(move || current.with(|current| current.applications.iter().map(row).collect::<Vec<_>>()));
    let has_rows = memo(move || rows.with(|rows| !rows.is_empty()));
    let panel = move || {
        view! {
            <section class="panel" aria-label="Applications">
                {panel_head("Applications", manual_link("applications"))}
                <DataTable caption="Applications" columns=&COLUMNS rows=rows unsorted=true/>
                {move || current.with(notes)}
            </section>
        }
        .boxed()
    };
    view! { {move || has_rows.get().then(panel)} }.into_any()
}

fn notes(verdicts: &ApplicationVerdicts) -> AnyView {
    let partial = verdicts.is_partial.then(|| view! { <p class="muted">"This list can be incomplete."</p> }.boxed());
    let later = verdicts.continued_by.as_ref().map(|id| {
        let href = routes::operation(id);
        view! { <p><a href=href>"View the later operation"</a></p> }.boxed()
    });
    view! { {partial}{later} }.boxed()
}

fn row(application: &CheckedApplication) -> Row {
    let tone = match application.status {
        ApplicationStatus::Silent => Tone::Bad,
        ApplicationStatus::Waiting => Tone::Busy,
        ApplicationStatus::Unknown => Tone::Quiet,
        ApplicationStatus::Back => Tone::Ok,
    };
    let reason = format!("{} {}", application.reason, application.advice).trim_end().to_owned();
    let cells = vec![Cell::Text(application.name()), Cell::badge(tone, application.status.label()), Cell::Text(reason)];
    Row { key: format!("{} {}", application.kind as u8, application.prefix), cells }
}
