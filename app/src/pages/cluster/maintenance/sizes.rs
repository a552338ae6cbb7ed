//! Each member's database size against the quota, and the operations that free space.

use super::{has_alarm, parse_number, start_operation_button};
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, Icon, Row, RowAction, Tone};
use crate::components::forms::{ButtonVariant, Field, dialog_buttons, form, link_button, open_dialog_button};
use crate::components::layout::Dialog;
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::navigate::Navigator;
use crate::{format, kinds, routes};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::space::{DEFAULT_KEEP_REVISIONS, fragmentation};
use quorate_domain::clusters::{CORRUPT, ClusterView, MemberRole, MemberView, NOSPACE};
use quorate_domain::operations::OperationKind;

const COLUMNS: [Column; 7] = [
    Column::text("Member"),
    Column::text("Status"),
    Column::text("Size / quota"),
    Column::number("In use"),
    Column::number("Not in use"),
    Column::number("Fragmentation"),
    Column::actions(),
];

pub(super) fn panel(view: ClusterSignal, can_run_guarded: bool) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let out_of_space = {
        let view = view.clone();
        memo(move || view.with(|v| has_alarm(v, NOSPACE)))
    };
    let rows = memo(move || view.with(|v| v.members.iter().map(|m| row(v, m, can_run_guarded)).collect::<Vec<_>>()));
    let navigator = Navigator::get();
    let defragment = Callback::new(move |(member, _): (String, &'static str)| {
        navigator.go(kinds::path(&id.get_value(), OperationKind::Defragment, member.parse().ok()));
    });
    let compacting = RwSignal::new(false);
    let compact = can_run_guarded.then(|| open_dialog_button("Compact…", compacting));
    view! {
        <section class="panel" aria-label="Database size">
            <div class="panel-head">
                <h2>"Database size"</h2>
                <div class="page-actions">
                    {link_button(ButtonVariant::Plain, routes::cluster_space(&id.get_value()), "View space usage")}
                    {compact}
                    {start_operation_button(&id.get_value(), OperationKind::Defragment, ButtonVariant::Plain, "Defragment all…")}
                </div>
            </div>
            <div role="status">{move || out_of_space.get().then(|| no_space_note(&id.get_value()))}</div>
            <DataTable caption="Database size" columns=&COLUMNS rows=rows on_action=defragment/>
            <p class="muted">"The quota limits the file size. Compaction frees old revisions inside the file, and \
             defragmentation then shrinks the file."</p>
        </section>
        <Dialog open=compacting title="Compact the history">{compact_form(id, compacting)}</Dialog>
    }
    .boxed()
}

fn no_space_note(id: &ClusterId) -> AnyView {
    view! {
        <div class="note tone-bad">
            {Icon::Bad.view()}
            <div>
                <p class="note-title">"NOSPACE alarm: the cluster accepts only reads and deletes"</p>
                <p>"Reclaiming space compacts the history, defragments each member and disarms the alarm."</p>
                <div class="form-actions">
                    {start_operation_button(id, OperationKind::ReclaimSpace, ButtonVariant::Primary, "Reclaim space…")}
                    {start_operation_button(id, OperationKind::EditSettings, ButtonVariant::Plain, "Raise quota…")}
                </div>
            </div>
        </div>
    }
    .boxed()
}

fn row(view: &ClusterView, member: &MemberView, can_run_guarded: bool) -> Row {
    let name = member.name.clone();
    let name = if view.leader == Some(member.id) { Cell::Leader(name) } else { Cell::Text(name) };
    let (tone, text) = match [CORRUPT, NOSPACE].into_iter().find(|alarm| member.has_alarm(alarm)) {
        _ if member.poll_failed() => (Tone::Bad, "Unreachable"),
        Some(alarm) => (Tone::Bad, alarm),
        None if member.is_healthy() => (Tone::Ok, "No alarms"),
        None => (Tone::Quiet, "Unknown"),
    };
    let mut cells = vec![name, Cell::badge(tone, text)];
    // Hide the last status of an unreachable member, because it would look current.
    if let Some(status) = member.status.as_ref().filter(|_| !member.poll_failed()) {
        let (size, in_use) = (status.db_size.0, status.db_size_in_use.0);
        let percent = fragmentation(size, in_use);
        let quota_usage = match view.quota {
            Some(quota) => {
                let text = format!("{} / {}", format::bytes(size), format::bytes(quota.0));
                Cell::Meter { value: size, max: quota.0, text }
            }
            None => Cell::Number { value: size, text: format!("{} / unknown", format::bytes(size)) },
        };
        let fragmentation_cell = Cell::Number { value: percent.into(), text: format!("{percent}%") };
        cells.extend([quota_usage, Cell::bytes(in_use), Cell::bytes(size.saturating_sub(in_use)), fragmentation_cell]);
    }
    cells.resize(COLUMNS.len() - 1, Cell::Empty);
    let can_defragment = can_run_guarded && member.is_healthy() && member.role != MemberRole::Learner;
    let action = can_defragment.then_some(RowAction { id: "defragment", label: "Defragment…" });
    cells.push(Cell::Actions(action.into_iter().collect()));
    Row { key: member.id.to_string(), cells }
}

fn compact_form(id: StoredValue<ClusterId>, open: RwSignal<bool>) -> AnyView {
    let (keep, task, navigator) =
        (RwSignal::new(DEFAULT_KEEP_REVISIONS.to_string()), RequestTask::new(), Navigator::get());
    let submit = Callback::new(move |()| match parse_number(keep, "keep") {
        Ok(keep) => navigator.go(format!("/clusters/{}/change/compact/{keep}", id.get_value())),
        Err(error) => task.problem.set(Some(error.0)),
    });
    let fields = view! {
        <p>"Compaction permanently deletes old revisions of all keys. Current values are kept."</p>
        <Field label="Revisions to keep" name="keep" value=keep error=task.field_error("keep") hint="Watchers that lag by more revisions are canceled."/>
    };
    form(task, submit, fields.into_any(), dialog_buttons("Review the plan", task, open))
}
