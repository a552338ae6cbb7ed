//! A form with fields, a general error and buttons.
//!
//! Enter and the submit button both call the `submit` callback, and native submission is always prevented. `form` takes
//! `AnyView`s rather than generics so that it is compiled only once.

use super::button::{Button, ButtonVariant};
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::button::close_dialog_button;
use crate::data::BoxedView;
use leptos::ev::SubmitEvent;
use leptos::prelude::*;

/// Renders a form that shows the errors of `task`. `submit` starts the task.
pub(crate) fn form(task: RequestTask, submit: Callback<()>, fields: AnyView, buttons: AnyView) -> AnyView {
    view! {
        <form class="form" on:submit=prevent_default(move || _ = submit.try_run(()))>
            {fields}
            <ProblemBox problem=task.general_error()/>
            <div class="form-actions">{buttons}</div>
        </form>
    }
    .boxed()
}

/// The submit and Cancel buttons of a form in a dialog.
pub(crate) fn dialog_buttons(submit_label: &'static str, task: RequestTask, open: RwSignal<bool>) -> AnyView {
    view! {
        <Button label=submit_label variant=ButtonVariant::Primary submit=true busy=task.busy/>
        {close_dialog_button("Cancel", open)}
    }
    .into_any()
}

/// The general error and the buttons at the end of a form in a dialog.
pub(crate) fn dialog_footer(submit_label: &'static str, task: RequestTask, open: RwSignal<bool>) -> AnyView {
    view! {
        <ProblemBox problem=task.general_error()/>
        <div class="form-actions">{dialog_buttons(submit_label, task, open)}</div>
    }
    .into_any()
}

/// Returns a submit handler that calls `submit` instead of the browser's native submission.
pub(crate) fn prevent_default(submit: impl Fn() + 'static) -> impl Fn(SubmitEvent) + 'static {
    move |event: SubmitEvent| {
        event.prevent_default();
        submit();
    }
}

/// The submit button of a form outside a dialog.
pub(crate) fn submit_button(label: &'static str, task: RequestTask) -> AnyView {
    view! { <Button label=label variant=ButtonVariant::Primary submit=true busy=task.busy/> }.into_any()
}
