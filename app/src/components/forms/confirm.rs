//! The confirmation dialog for all actions that a user might trigger by mistake.
//!
//! Esc cancels. Cancel is the first button because it receives the initial focus. An error stays visible until the
//! dialog is reopened.

use super::button::{Button, ButtonVariant};
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::button::close_dialog_button;
use crate::components::layout::Dialog;
use crate::data::BoxedView;
use leptos::prelude::*;

/// A confirmation dialog. `title` is the question, and the children describe the consequences. `task` tracks the
/// request that `on_confirm` starts, if any. `on_confirm` must close the dialog when that request succeeds.
#[component]
pub(crate) fn ConfirmDialog(
    open: RwSignal<bool>,
    #[prop(into)] title: Signal<String>,
    #[prop(into)] confirm_label: Signal<String>,
    #[prop(default = "Cancel")] cancel_label: &'static str,
    #[prop(default = ButtonVariant::Danger)] variant: ButtonVariant,
    #[prop(optional)] task: Option<RequestTask>,
    #[prop(optional, into)] disabled: Signal<bool>,
    on_confirm: Callback<()>,
    children: ChildrenFn,
) -> AnyView {
    Effect::new(move |_| {
        if let (true, Some(task)) = (open.get(), task) {
            task.problem.set(None);
        }
    });
    let busy = Signal::derive(move || task.is_some_and(|task| task.busy.get()));
    view! {
        <Dialog open=open title=title>
            {children()}
            {task.map(|task| view! { <ProblemBox problem=task.problem/> })}
            <div class="form-actions">
                {close_dialog_button(cancel_label, open)}
                <Button label=confirm_label variant=variant busy=busy disabled=disabled on_press=on_confirm/>
            </div>
        </Dialog>
    }
    .boxed()
}
