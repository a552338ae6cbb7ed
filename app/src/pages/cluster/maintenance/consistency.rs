//! The consistency check, with a link to repair a member whose data differs.

use super::{has_alarm, start_operation_button};
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, Tone, badge, panel_head};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::clusters::CORRUPT;
use quorate_domain::clusters::space::{ConsistencyReport, ConsistencyVerdict, MemberHash};
use quorate_domain::operations::OperationKind;

const COLUMNS: [Column; 3] = [Column::text("Member"), Column::text("Hash"), Column::number("Compact revision")];

pub(super) fn panel(view: ClusterSignal) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let (report, task) = (RwSignal::new(None::<ConsistencyReport>), RequestTask::new());
    let check = task.callback(move || async move {
        let _ = report.try_set(None);
        let _ = report.try_set(Some(rpc::maintenance::consistency_check(id.get_value()).await?));
        Ok(())
    });
    let repairable = memo(move || {
        view.with(|v| has_alarm(v, CORRUPT))
            || report.with(|report| report.as_ref().is_some_and(|r| r.verdict == ConsistencyVerdict::Diverged))
    });
    let repair = move || {
        let button = start_operation_button(
            &id.get_value(),
            OperationKind::RepairCorruption,
            ButtonVariant::Primary,
            "Repair corruption…",
        );
        view! { <div class="form-actions">{button}</div> }.boxed()
    };
    view! {
        <section class="panel" aria-label="Consistency">
            {panel_head("Consistency", view! { <Button label="Check consistency" busy=task.busy on_press=check/> })}
            <ProblemBox problem=task.problem/>
            <div role="status">{move || report.with(|report| report_view(report.as_ref()))}</div>
            {move || repairable.get().then(&repair)}
        </section>
    }
    .boxed()
}

fn report_view(report: Option<&ConsistencyReport>) -> AnyView {
    let Some(report) = report else {
        return view! { <p class="muted">"The check compares the hash of each member's data at one revision. Each member \
         reads its whole database."</p> }
        .boxed();
    };
    let (tone, verdict) = match report.verdict {
        ConsistencyVerdict::Consistent => (Tone::Ok, "Consistent"),
        ConsistencyVerdict::Incomplete => (Tone::Risk, "Incomplete"),
        ConsistencyVerdict::Diverged | ConsistencyVerdict::NoMajority => (Tone::Bad, "Inconsistent"),
    };
    let rows: Vec<Row> = report.members.iter().map(row).collect();
    view! {
        <p>{badge(tone, verdict.into())}" "{format!("{}.", report.summary())}</p>
        <DataTable caption="Member hashes" columns=&COLUMNS rows=Signal::stored(rows)/>
    }
    .boxed()
}

fn row(member: &MemberHash) -> Row {
    let text = member.hash.map_or_else(|| member.error.clone(), |hash| hash.to_string());
    let hash = match (member.differs, member.hash) {
        (true, _) => Cell::badge(Tone::Bad, format!("Differs: {text}")),
        (false, Some(_)) => Cell::Mono(text),
        (false, None) => Cell::Muted(text),
    };
    let compacted = member.hash.map_or(Cell::Empty, |_| Cell::count(member.compact_revision.0));
    Row { key: member.id.to_string(), cells: vec![Cell::Text(member.name.clone()), hash, compacted] }
}
