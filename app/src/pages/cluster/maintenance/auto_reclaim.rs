//! The setting that lets the console reclaim space by itself.

use super::super::security::FetchedData;
use crate::components::RequestTask;
use crate::components::display::{Cell, ProblemBox, fact_list, panel_head};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, open_dialog_button};
use crate::data::{BoxedView, memo};
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::unattended::AutoReclaim;

const TITLE: &str = "Automatic space reclamation";

pub(super) fn panel(id: &ClusterId, is_admin: bool) -> AnyView {
    let stored: FetchedData<AutoReclaim> = FetchedData::new(id, rpc::maintenance::get_auto_reclaim);
    let is_enabled = memo(move || stored.value.with(|value| value.as_ref().map(|state| state.enabled)));
    let enabling = RwSignal::new(false);
    let on_enabled = Callback::new(move |()| {
        stored.task.load(stored.value, move || rpc::maintenance::get_auto_reclaim(stored.cluster.get_value()));
    });
    let disable = stored.task.callback(move || async move {
        let state = rpc::maintenance::set_auto_reclaim(stored.cluster.get_value(), false).await?;
        let _ = stored.value.try_set(Some(state));
        Ok(())
    });
    let button = move || {
        Some(if is_enabled.get().filter(|_| is_admin)? {
            view! { <Button label="Disable" busy=stored.task.busy on_press=disable/> }.into_any()
        } else {
            open_dialog_button("Enable…", enabling)
        })
    };
    view! {
        <section class="panel" aria-label=TITLE>
            {panel_head(TITLE, button)}
            <ProblemBox problem=stored.task.problem/>
            {move || stored.value.get().map(facts)}
            {enable_dialog(id.clone(), enabling, on_enabled)}
        </section>
    }
    .boxed()
}

pub(in crate::pages::cluster) fn enable_dialog(
    id: ClusterId,
    open: RwSignal<bool>,
    on_enabled: Callback<()>,
) -> AnyView {
    let task = RequestTask::new();
    let enable = task.callback(move || async move {
        rpc::maintenance::set_auto_reclaim(id, true).await?;
        let _ = (open.try_set(false), on_enabled.try_run(()));
        Ok(())
    });
    view! {
        <ConfirmDialog open=open title="Reclaim space automatically?" confirm_label="Enable" variant=ButtonVariant::Primary task=task on_confirm=enable>
            <p>"After a NOSPACE alarm, the console defragments the members and disarms the alarm, at most once in 24 hours."</p>
            <p>"If that is not enough, it takes a snapshot and deletes the history. Current keys are never changed."</p>
        </ConfirmDialog>
    }
    .boxed()
}

fn facts(state: AutoReclaim) -> AnyView {
    let AutoReclaim { enabled, attempt, blocked } = state;
    let status = match enabled {
        true => "On. A NOSPACE alarm starts Reclaim space, at most once in 24 hours.",
        false => "Off. After a NOSPACE alarm, etcd rejects writes until somebody reclaims space.",
    };
    let mut facts = vec![("Status", Cell::Text(status.into()))];
    if let Some(attempt) = attempt {
        let result = Cell::Link { href: routes::operation(&attempt.id), text: attempt.state.label().into() };
        facts.extend([("Last attempt", Cell::Ago(attempt.started_at)), ("Result", result)]);
    }
    facts.extend((!blocked.is_empty()).then_some(("Blocked", Cell::Text(blocked))));
    fact_list(facts)
}
