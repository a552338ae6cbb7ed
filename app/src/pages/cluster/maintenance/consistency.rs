//! The consistency check, with a link to repair a member whose data differs.

use super::{has_alarm, start_operation_button};
use crate::components::RequestTask;
use crate::components::denied;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, Tone, badge, panel_head};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::session::Session;
use crate::{kinds, rpc};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::CORRUPT;
use quorate_domain::clusters::consistency::{ConsistencyReport, ConsistencyVerdict, MemberHash};
use quorate_domain::operations::OperationKind;

const COLUMNS: [Column; 4] = [
    Column::text("Member"),
    Column::text("Hash"),
    Column::number("Missing revisions"),
    Column::number("Compact revision"),
];

pub(super) fn panel(view: ClusterSignal) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let (report, task) = (RwSignal::new(None::<ConsistencyReport>), RequestTask::new());
    let check = task.callback(move || async move {
        let _ = report.try_set(None);
        let _ = report.try_set(Some(rpc::maintenance::consistency_check(id.get_value()).await?));
        Ok(())
    });
    let repairable = memo(move || {
        report.with(|report| match report {
            Some(report) if report.has_difference() => report.trusts_majority(),
            _ => view.with(|v| has_alarm(v, CORRUPT)),
        })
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
        <section id="consistency" class="panel" aria-label="Consistency">
            {panel_head("Consistency", view! { <Button label="Check consistency" busy=task.busy on_press=check/> })}
            <ProblemBox problem=task.problem/>
            <div role="status">{move || report.with(|report| report_view(report.as_ref()))}</div>
            {move || report.with(|report| source_choice(&id.get_value(), report.as_ref()?))}
            {move || repairable.get().then(&repair)}
        </section>
    }
    .boxed()
}

/// One link for each version of the data, if the console cannot tell which version is right.
fn source_choice(id: &ClusterId, report: &ConsistencyReport) -> Option<AnyView> {
    let kind = OperationKind::RepairCorruption;
    if !report.has_difference() || report.trusts_majority() {
        return None;
    }
    if !Session::get().can_in(Some(id), kind.permission()) {
        return Some(denied(&["Choose the source…"], kind.permission(), Some(id)));
    }

    let link = |version: &Vec<&MemberHash>| {
        let href = kinds::review_path(id, kind, &serde_json::json!({"cluster": id, "source": version[0].id}));
        let label = format!("Keep the data of {}…", version[0].name);
        view! { <a class=ButtonVariant::Plain.class() href=href>{label}</a> }.boxed()
    };
    let links: Vec<AnyView> = report.versions().iter().map(link).collect();
    let hint = "A member without missing revisions is usually right. The repair saves each version as a snapshot.";
    Some(view! { <p class="muted">{hint}</p><div class="form-actions">{links}</div> }.boxed())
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
    let rows: Vec<Row> =
        report.members.iter().map(|member| row(member, report.suspects().contains(&member.id))).collect();
    view! {
        <p>{badge(tone, verdict.into())}" "{format!("{}.", report.summary())}</p>
        <DataTable caption="Member hashes" columns=&COLUMNS rows=Signal::stored(rows)/>
    }
    .boxed()
}

fn row(member: &MemberHash, is_suspect: bool) -> Row {
    let text = member.hash.map_or_else(|| member.error.clone(), |hash| hash.to_string());
    let hash = match (is_suspect, member.hash) {
        (true, _) => Cell::badge(Tone::Bad, format!("Differs: {text}")),
        (false, Some(_)) => Cell::Mono(text),
        (false, None) => Cell::Muted(text),
    };
    let compacted = member.hash.map_or(Cell::Empty, |_| Cell::count(member.compact_revision.0));
    let missing = if member.hash.is_some() || member.lacks_revision {
        Cell::count(member.missing_revisions.0)
    } else {
        Cell::Empty
    };
    Row { key: member.id.to_string(), cells: vec![Cell::Text(member.name.clone()), hash, missing, compacted] }
}
