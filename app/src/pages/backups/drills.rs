//! The table of restore drills, with host, result and recovery time.
//!
//! The drills are reloaded whenever a snapshot of the cluster changes, because every drill ends with a snapshot update.

use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction, Tone};
use crate::components::layout::Toasts;
use crate::data::{BoxedView, memo};
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::backups::snapshots::Drill;
use quorate_domain::ids::DrillId;

const COLUMNS: [Column; 7] = [
    Column::text("Started"),
    Column::text("Snapshot"),
    Column::text("Host"),
    Column::text("Result"),
    Column::number("Recovery time"),
    Column::text("Started by"),
    Column::actions(),
];

fn result_cell(drill: &Drill) -> Cell {
    if drill.ended_at.is_none() {
        return Cell::badge(Tone::Busy, "running");
    }
    if drill.cancelled {
        return Cell::badge(Tone::Quiet, drill.problem.clone());
    }
    if !drill.problem.is_empty() {
        return Cell::badge(Tone::Bad, format!("Failed: {}", drill.problem));
    }
    let keys = drill.content.as_ref().map_or(0, |content| content.keys.0);
    Cell::badge(Tone::Ok, format!("Passed, {}", format::plural_grouped(keys, "key")))
}

/// Shows where the drill runs, and whether temporary files remain there.
fn host_cell(drill: &Drill) -> Cell {
    if drill.host_name.is_empty() {
        return Cell::Muted("console machine".into());
    }
    let text = drill.host_name.clone();
    let Some(host) = &drill.host else { return Cell::Text(text) };
    let href = routes::host(host);
    if drill.needs_cleanup && drill.ended_at.is_some() {
        return Cell::LinkNote { href, text, note: "temporary files are removed when the host is reachable".into() };
    }
    Cell::Link { href, text }
}

fn row(drill: &Drill, can_cancel: bool) -> Row {
    let show_cancel = drill.ended_at.is_none() && can_cancel;
    let buttons = show_cancel.then(|| Cell::Actions(vec![RowAction { id: "cancel", label: "Cancel" }]));
    let millis = drill.recovered_millis.map(|millis| millis.0);
    Row {
        key: drill.id.to_string(),
        cells: vec![
            Cell::Ago(drill.at),
            Cell::Link { href: routes::snapshot(&drill.snapshot), text: drill.snapshot_name.clone() },
            host_cell(drill),
            result_cell(drill),
            millis.map_or(Cell::Empty, |value| Cell::Number { value, text: format::duration(value) }),
            Cell::Text(drill.actor.clone()),
            buttons.unwrap_or(Cell::Empty),
        ],
    }
}

/// Renders the panel, or nothing if there are no drills.
pub(super) fn panel(drills: RwSignal<Vec<Drill>>) -> AnyView {
    let (session, task, toasts) = (Session::get(), RequestTask::new(), Toasts::get());
    let can_cancel = move |drill: &Drill| session.can_in(drill.cluster.as_ref(), Action::TakeSnapshots);
    let rows = memo(move || {
        drills.with(|drills| drills.iter().map(|drill| row(drill, can_cancel(drill))).collect::<Vec<_>>())
    });
    let cancel = Callback::new(move |(key, _): (String, &'static str)| {
        let Ok(id) = key.parse::<DrillId>() else { return };
        task.run(move || async move {
            rpc::opened_snapshots::cancel_drill(id).await?;
            toasts.show("Cancelling the restore drill. Temporary files are removed");
            Ok(())
        });
    });
    let has_drills = memo(move || drills.with(|drills| !drills.is_empty()));
    let table = move || {
        has_drills.get().then(|| {
            view! {
                <section class="panel" aria-label="Restore drills">
                    <h2>"Restore drills"</h2>
                    <ProblemBox problem=task.problem/>
                    <DataTable caption="Restore drills" columns=&COLUMNS rows=rows on_action=cancel/>
                </section>
            }
            .boxed()
        })
    };
    view! { {move || table()} }.into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::backups::snapshots::ContentSummary;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::{HostId, Timestamp};

    #[test]
    fn drill_row_shows_the_result_and_recovery_time() {
        let mut drill = Drill { ..quorate_domain::fixtures::drill() };
        assert_eq!(result_cell(&drill).search_text(), "running");
        assert!(matches!(row(&drill, true).cells.last(), Some(Cell::Actions(_))), "a running drill can be cancelled");
        assert_eq!(row(&drill, false).cells.last(), Some(&Cell::Empty));
        drill.ended_at = Some(Timestamp(9000));
        drill.recovered_millis = Some(JsonU64(1500));
        drill.content = Some(ContentSummary { keys: JsonU64(12), digest: String::new() });
        assert_eq!(row(&drill, true).cells.len(), COLUMNS.len());
        assert_eq!(row(&drill, true).cells[4].search_text(), "1.5 s");
        assert_eq!(result_cell(&drill).search_text(), "Passed, 12 keys");
        drill.problem = "The restored database has 1 key".into();
        assert_eq!(result_cell(&drill).search_text(), "Failed: The restored database has 1 key");
        (drill.problem, drill.cancelled) = ("Cancelled by anna".into(), true);
        assert_eq!(result_cell(&drill), Cell::badge(Tone::Quiet, "Cancelled by anna"));
        assert_eq!(host_cell(&drill).search_text(), "console machine");
        (drill.host, drill.host_name, drill.needs_cleanup) = (Some(HostId::from_random([3; 10])), "lab3".into(), true);
        assert!(matches!(host_cell(&drill), Cell::LinkNote { text, .. } if text == "lab3"));
        drill.host = None;
        assert_eq!(host_cell(&drill), Cell::Text("lab3".into()), "the name of a removed host is still shown");
    }
}
