//! Asks before something is done that somebody may not have meant. Invariant: it is asked one way everywhere: in a dialog, so that
//! the focus goes there and comes back and Esc leaves everything as it is; of its buttons the first one does that, too, because
//! the focus lands on it. What went wrong stays on it until it is opened again.

use super::{
    button::{Button, ButtonVariant},
    dialog::Dialog,
    problem::ProblemBox,
    task::Task,
};
use crate::data::Boxed;
use leptos::prelude::*;

/// The question: `title` asks, the children say what will be, `yes` and `no` are the buttons. `task` is the request that `yes`
/// starts, where there is one; `on_yes` closes when that was answered.
#[component]
pub(crate) fn ConfirmDialog(
    open: RwSignal<bool>,
    #[prop(into)] title: Signal<String>,
    #[prop(into)] confirm_label: Signal<String>,
    #[prop(default = "Cancel")] cancel_label: &'static str,
    #[prop(default = ButtonVariant::Danger)] variant: ButtonVariant,
    #[prop(optional)] task: Option<Task>,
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
    let close = Callback::new(move |()| open.set(false));
    view! {
        <Dialog open=open title=title>
            {children()}
            {task.map(|task| view! { <ProblemBox problem=task.problem/> })}
            <div class="form-actions">
                <Button label=cancel_label on_press=close/>
                <Button label=confirm_label variant=variant busy=busy disabled=disabled on_press=on_confirm/>
            </div>
        </Dialog>
    }
    .boxed()
}
