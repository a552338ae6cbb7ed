//! The Maintenance tab: restarts and upgrades, database size, defragmentation, the consistency check and removal.

pub(super) mod auto_reclaim;
mod consistency;
mod operations;
mod schedule;
mod sizes;

use super::capabilities::Capabilities;
use super::load_cluster_tab;
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::data::BoxedView;
use crate::error::AppError;
use crate::kinds;
use crate::live::ClusterSignal;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::OperationKind;
use quorate_domain::{Action, ClusterId, Problem};

#[component]
pub(crate) fn Maintenance() -> AnyView {
    load_cluster_tab(panels)
}

fn panels(view: ClusterSignal) -> AnyView {
    let id = view.with_untracked(|v| v.id.clone());
    let may = |action| Session::get().can_in(Some(&id), action);
    let can_run_guarded = may(Action::RunGuarded);
    view! {
        {operations::routine_panel(&view)}
        {sizes::panel(view.clone(), can_run_guarded)}
        {auto_reclaim::panel(&id, may(Action::RunDangerous))}
        <div class="columns">
            {schedule::panel(&view, can_run_guarded)}
            {can_run_guarded.then(|| consistency::panel(view.clone()))}
        </div>
        {operations::removal_panel(&view)}
    }
    .boxed()
}

/// A link to the plan of `kind`, or a disabled button with the reason. Renders nothing if the user may not start the
/// operation.
pub(super) fn start_operation_button(
    id: &ClusterId,
    kind: OperationKind,
    button_variant: ButtonVariant,
    label: &'static str,
) -> AnyView {
    if !Session::get().can_in(Some(id), kind.permission()) {
        return ().into_any();
    }
    let (capabilities, path) = (Capabilities::get(), kinds::path(id, kind, None));
    let button = move || match capabilities.refusal(kind) {
        Some(reason) => view! { <Button label=label disabled=true/><p class="muted">{reason}</p> }.boxed(),
        None => link_button(button_variant, path.clone(), label),
    };
    view! { {move || button()} }.into_any()
}

/// Whether the cluster has the named alarm. Includes alarms of removed members, and CORRUPT alarms that name no member.
fn has_alarm(view: &ClusterView, name: &str) -> bool {
    view.alarms.iter().any(|alarm| alarm.starts_with(name))
}

/// Parses the integer in a form field, or returns an error at `field`.
fn parse_number(value: RwSignal<String>, field: &'static str) -> Result<u32, AppError> {
    let parsed = value.with_untracked(|text| crate::format::parse_number(text));
    parsed.ok_or_else(|| AppError(Problem::field(field, "Enter a whole number")))
}
