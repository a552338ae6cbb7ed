//! A form on its page or in its dialog: its fields, what is wrong with none of them, its buttons. Invariant: Enter and the button do the
//! same, and the browser never sends it by itself. It takes made views and no types, so that it is compiled once.

use super::{
    button::{Button, ButtonVariant},
    problem::ProblemBox,
    task::Task,
};
use crate::data::Boxed;
use leptos::prelude::*;

/// The form of `task`; `submit` starts it.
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

/// The buttons of a form in the dialog that is `open`.
pub(crate) fn dialog_buttons(submit_label: &'static str, task: Task, open: RwSignal<bool>) -> AnyView {
    view! {
        <Button label=submit_label variant=ButtonVariant::Primary submit=true busy=task.busy/>
        <Button label="Cancel" on_press=Callback::new(move |()| open.set(false))/>
    }
    .into_any()
}
