//! Bulk actions on the listed hosts: checking and labelling.
//!
//! The actions apply to the hosts that match the filter, and the buttons show the number of those hosts. The server
//! publishes a check's progress to all browser tabs.

use super::filter::HostListParams;
use super::rows::EvaluatedHost;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::display::labels::parse_labels;
use crate::components::forms::{Button, ButtonVariant, Field, dialog_buttons, form};
use crate::components::layout::{Dialog, Toasts};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::bulk_hosts::{BulkCheckProgress, HostSelection};
use quorate_domain::{Action, HostId};

/// Formats the progress, such as `34 of 100 hosts checked, 2 failed`.
fn progress_text(sweep: BulkCheckProgress) -> String {
    let failed = if sweep.failed == 0 { String::new() } else { format!(", {} failed", sweep.failed) };
    format!("{} of {} checked{failed}", sweep.done, format::plural(sweep.total as usize, "host"))
}

/// The toast message for a finished or cancelled check.
fn result_text(sweep: BulkCheckProgress) -> String {
    if sweep.done < sweep.total { format!("Cancelled: {}", progress_text(sweep)) } else { progress_text(sweep) }
}

/// Returns a signal that follows the bulk check's progress.
pub(super) fn live_check_progress(initial: BulkCheckProgress) -> RwSignal<BulkCheckProgress> {
    let (sweep, toasts) = (RwSignal::new(initial), Toasts::get());
    let update = move |updated: BulkCheckProgress| {
        let before = sweep.try_get_untracked().unwrap_or_default();
        if before.running && !updated.running {
            toasts.show(result_text(updated));
        }
        let _ = sweep.try_set(updated);
    };
    let reload = move || {
        spawn_local(async move {
            // A message that arrives during the request is newer than the response.
            let before = sweep.try_get_untracked();
            if let Ok(current) = rpc::bulk_hosts::get_host_sweep().await
                && sweep.try_get_untracked() == before
            {
                update(current);
            }
        });
    };
    LiveStore::get().keep_current(reload, move |message| {
        if let LiveMessage::HostSweep { sweep } = message {
            update(sweep);
        }
    });
    sweep
}

/// Renders the buttons, or the progress while a check is running. `visible` are the hosts that match the filter.
pub(super) fn actions(
    params: HostListParams,
    visible: Memo<Vec<EvaluatedHost>>,
    sweep: RwSignal<BulkCheckProgress>,
) -> AnyView {
    let session = Session::get();
    let (can_check, can_label) = (session.can(Action::CheckHosts), session.can(Action::ManageHosts));
    let count = memo(move || visible.with(Vec::len));
    let filtered = memo(move || params.query.with(|query| !query.trim().is_empty()));
    let button_text = move |verb: &str| match (filtered.get(), count.get()) {
        (false, _) => format!("{verb} all"),
        (true, n) => format!("{verb} {n} shown"),
    };
    let is_empty = Signal::derive(move || count.get() == 0);
    let task = RequestTask::new();
    let start_check = Callback::new(move |()| {
        let filter = params.query.get_untracked();
        let selection = HostSelection { hosts: None, filter: (!filter.trim().is_empty()).then_some(filter) };
        task.run(move || async move {
            let _ = sweep.try_set(rpc::bulk_hosts::check_hosts(selection).await?);
            Ok(())
        });
    });
    let labels_open = RwSignal::new(false);
    let title = Signal::derive(move || format!("Label {}", format::plural(count.get(), "host")));
    let ids =
        move || visible.with_untracked(|visible| visible.iter().map(|evaluated| evaluated.host.id.clone()).collect());
    let running = memo(move || sweep.with(|sweep| sweep.running));
    let label_button_text = Signal::derive(move || format!("{}…", button_text("Label")));
    let check_button_text = Signal::derive(move || button_text("Check"));
    view! {
        <div class="many">
            {move || if running.get() {
                progress(sweep, can_check)
            } else {
                can_check.then(|| view! { <Button label=check_button_text busy=task.busy disabled=is_empty on_press=start_check/> }).into_any()
            }}
            {can_label.then(|| view! {
                <Button label=label_button_text variant=ButtonVariant::Bare disabled=is_empty on_press=Callback::new(move |()| labels_open.set(true))/>
                <Dialog open=labels_open title=title>{move || label_form(ids(), labels_open)}</Dialog>
            })}
            <ProblemBox problem=task.problem/>
        </div>
    }
    .boxed()
}

fn progress(sweep: RwSignal<BulkCheckProgress>, can_cancel: bool) -> AnyView {
    let task = RequestTask::new();
    let cancel = task.callback(move || async move {
        rpc::bulk_hosts::cancel_host_sweep().await?;
        Ok(())
    });
    let text = move || progress_text(sweep.get());
    let (done, total) =
        (move || sweep.with(|sweep| sweep.done.to_string()), move || sweep.with(|sweep| sweep.total.to_string()));
    view! {
        <div class="sweep">
            <span>{move || text()}</span>
            <progress aria-label="Hosts checked" value={move || done()} max={move || total()}></progress>
            {can_cancel.then(|| view! { <Button label="Cancel" busy=task.busy on_press=cancel/> })}
            <ProblemBox problem=task.problem/>
        </div>
    }
    .boxed()
}

/// The form that labels the hosts that were listed when the dialog opened.
fn label_form(hosts: Vec<HostId>, open: RwSignal<bool>) -> AnyView {
    let (to_set, to_remove) = (RwSignal::new(String::new()), RwSignal::new(String::new()));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let submit = task.callback(move || async move {
        let selection = HostSelection { hosts: Some(hosts), filter: None };
        let changed = rpc::bulk_hosts::label_hosts(selection, parse_labels(to_set), parse_labels(to_remove)).await?;
        toasts.show(format!("Labels updated on {}", format::plural(changed as usize, "host")));
        let _ = open.try_set(false);
        Ok(())
    });
    let fields = view! {
        <Field label="Set" name="set_labels" value=to_set mono=true error=task.field_error("set")
            placeholder="env=prod rack=4a" hint="key=value, separated by spaces. Existing values for these keys are replaced. Other labels are kept."/>
        <Field label="Remove" name="drop_labels" value=to_remove mono=true error=task.field_error("drop")
            placeholder="rack" hint="Label keys, separated by spaces."/>
    };
    form(task, submit, fields.into_any(), dialog_buttons("Label", task, open))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_the_progress_and_result_of_a_bulk_check() {
        let sweep = BulkCheckProgress { done: 34, total: 100, failed: 0, running: true };
        assert_eq!(progress_text(sweep), "34 of 100 hosts checked");
        let ended = BulkCheckProgress { failed: 2, running: false, ..sweep };
        assert_eq!(result_text(ended), "Cancelled: 34 of 100 hosts checked, 2 failed");
        assert_eq!(result_text(BulkCheckProgress { done: 100, ..ended }), "100 of 100 hosts checked, 2 failed");
    }
}
