//! A form with fields, a general error and buttons.
//!
//! Enter and the submit button do the same thing, and native submission is always prevented. The function takes
//! `AnyView`s rather than generics so that it is compiled only once.

use super::button::{Button, ButtonVariant};
use crate::components::display::problem::ProblemBox;
use crate::components::task::Task;
use crate::data::Boxed;
use leptos::prelude::*;

/// Renders a form that shows the errors of `task`. `submit` starts the task.
pub(crate) fn form(task: Task, submit: Callback<()>, fields: AnyView, buttons: AnyView) -> AnyView {
    view! {
        <form
            class="form"
            on:submit=move |event| {
                event.prevent_default();
                submit.try_run(());
            }
        >
            {fields}
            <ProblemBox problem=task.general_error()/>
            <div class="form-actions">{buttons}</div>
        </form>
    }
    .boxed()
}

/// The submit and Cancel buttons of a form in a dialog.
pub(crate) fn dialog_buttons(submit_label: &'static str, task: Task, open: RwSignal<bool>) -> AnyView {
    view! {
        <Button label=submit_label variant=ButtonVariant::Primary submit=true busy=task.busy/>
        <Button label="Cancel" on_press=Callback::new(move |()| open.set(false))/>
    }
    .into_any()
}
