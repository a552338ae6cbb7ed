//! Undoes a key edit, and asks before it recreates a key whose history is unknown or whose lease is gone.

use super::browser::KeyBrowser;
use super::detail::expired_lease::expired_lease_note;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::Button;
use crate::data::BoxedView;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::KeyUndoId;
use quorate_domain::keys::Key;

#[derive(Clone, Copy)]
pub(super) struct Undo {
    pub(super) task: RequestTask,
    browser: KeyBrowser,
    /// The dialog to close after a response.
    dialog: Option<RwSignal<bool>>,
    /// The last undo record and key, and whether the user accepted its unknown history.
    last_request: StoredValue<Option<(KeyUndoId, Key, bool)>>,
}

impl Undo {
    pub(super) fn new(browser: KeyBrowser, dialog: Option<RwSignal<bool>>) -> Self {
        Self { task: RequestTask::new(), browser, dialog, last_request: StoredValue::new(None) }
    }

    pub(super) fn run(self, id: KeyUndoId, key: Key, accept_unknown_history: bool) {
        self.send(id, key, accept_unknown_history, false);
    }

    fn send(self, id: KeyUndoId, key: Key, accept_unknown_history: bool, allow_permanent: bool) {
        self.task.run(move || async move {
            let _ = self.last_request.try_set_value(Some((id.clone(), key.clone(), accept_unknown_history)));
            let response =
                rpc::keys::undo_edit(self.browser.cluster(), id, accept_unknown_history, allow_permanent).await?;
            if let Some(open) = self.dialog {
                let _ = open.try_set(false);
            }
            self.browser.on_undo_response(&key, &response);
            Ok(())
        });
    }

    pub(super) fn problem_view(self) -> AnyView {
        let unknown_history = self.task.field_error("accept_unknown_history");
        let question = move || {
            let (id, key, _) = unknown_history.get().and(self.last_request.get_value())?;
            let name = key.to_string();
            let on_press = Callback::new(move |()| self.run(id.clone(), key.clone(), true));
            let view = view! {
                <div class="form-actions"><Button label="Recreate anyway" on_press=on_press/><bdi><code>{name}</code></bdi></div>
            };
            Some(view.boxed())
        };
        let without_lease = Callback::new(move |()| {
            if let Some((id, key, accept_unknown_history)) = self.last_request.get_value() {
                self.send(id, key, accept_unknown_history, true);
            }
        });
        let lease_error = self.task.field_error("allow_permanent");
        let other_problem =
            Signal::derive(move || self.task.problem.get().filter(|_| lease_error.with(Option::is_none)));
        view! { <ProblemBox problem=other_problem/>{move || question()}{expired_lease_note(lease_error, without_lease)} }.boxed()
    }
}
