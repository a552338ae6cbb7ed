//! Marks folders as queues, whose deleted keys are no loss, and removes the marks.

use super::Findings;
use crate::components::RequestTask;
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, Field, close_dialog_button, form};
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{Finding, FindingCode, Queue};
use quorate_domain::{Action, ClusterId, Problem};

/// The button of a finding about a folder.
pub(super) fn mark_button(findings: Findings, finding: &Finding) -> Option<AnyView> {
    let is_offered = finding.code == FindingCode::KeysDeleted && findings.may(Action::ManageSnapshots);
    let prefix = StoredValue::new(finding.keys.first().filter(|_| is_offered)?.clone());

    let (open, task) = (RwSignal::new(false), RequestTask::new());
    let on_confirm = task.callback(move || async move {
        let queue = Queue { prefix: prefix.get_value() };
        let remaining = rpc::findings::set_queue(findings.id.get_value(), queue, true).await?;
        let _ = (open.try_set(false), findings.list.try_set(remaining));
        Ok(())
    });
    let on_press = Callback::new(move |()| open.set(true));
    let button = view! {
        <Button label="This is a queue" variant=ButtonVariant::Bare on_press=on_press/>
        <ConfirmDialog open=open title="Mark the folder as a queue?" confirm_label="Mark as a queue" task=task on_confirm=on_confirm>
            <p>"This loss is accepted, and deleted keys under "<code>{prefix.get_value().label()}</code>" are no longer reported."</p>
            <p>"You can remove the mark under Config → Queues."</p>
        </ConfirmDialog>
    };
    Some(button.boxed())
}

/// Renders the list and the form inside the dialog that `open` controls.
pub(crate) fn editor(id: StoredValue<ClusterId>, open: RwSignal<bool>) -> AnyView {
    let (task, queues, prefix) = (RequestTask::new(), RwSignal::new(None::<Vec<Queue>>), RwSignal::new(String::new()));
    Effect::new(move |_| {
        untrack(|| {
            task.run(move || async move {
                let _ = queues.try_set(Some(rpc::findings::cluster_queues(id.get_value()).await?));
                Ok(())
            });
        });
    });

    let change = move |text: String, is_queue: bool| {
        task.run(move || async move {
            let key = text.parse::<Key>().map_err(|error| Problem::field("prefix", error.to_string()))?;
            let cluster = id.get_value();
            rpc::findings::set_queue(cluster.clone(), Queue { prefix: key }, is_queue).await?;
            let _ =
                (queues.try_set(Some(rpc::findings::cluster_queues(cluster).await?)), prefix.try_set(String::new()));
            Ok(())
        });
    };
    let row = move |queue: Queue| {
        let (label, text) = (queue.prefix.label(), queue.prefix.to_string());
        let unmark = Callback::new(move |()| change(text.clone(), false));
        view! {
            <p class="attention-line"><code>{label}</code><Button label="Unmark" disabled=task.busy on_press=unmark/></p>
        }
        .boxed()
    };
    let list = move || {
        queues.get().map(|queues| match queues.is_empty() {
            true => view! { <p class="muted">"No folder is marked as a queue."</p> }.boxed(),
            false => queues.into_iter().map(row).collect::<Vec<AnyView>>().into_any(),
        })
    };

    let body = view! {
        {list}
        <Field label="Prefix" name="prefix" value=prefix error=task.field_error("prefix") hint="Deleted keys under this prefix are not reported, such as /jobs/"/>
    };
    let buttons = view! {
        <Button label="Mark as a queue" variant=ButtonVariant::Primary submit=true busy=task.busy/>
        {close_dialog_button("Close", open)}
    };
    form(task, Callback::new(move |()| change(prefix.get_untracked(), true)), body.boxed(), buttons.into_any())
}
