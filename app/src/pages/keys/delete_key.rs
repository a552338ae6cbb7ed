//! The question before a key is deleted. Invariant: it goes only if it is still as it was seen; what was in it is kept, and the page offers to
//! put it back.

use super::detail::{Opened, too_late};
use crate::{
    components::{sure::Sure, task::Task},
    rpc,
};
use leptos::prelude::*;
use quorate_domain::keys::{DeleteKey, EditOutcome};

/// The dialog.
pub(super) fn dialog(opened: Opened, open: RwSignal<bool>, task: Task) -> AnyView {
    let delete = Callback::new(move |()| {
        let delete = DeleteKey { key: opened.name(), seen: opened.seen() };
        task.run(move || {
            let delete = delete.clone();
            async move {
                let answer = rpc::keys::delete_key(opened.browser.cluster(), delete.clone()).await?;
                let _ = open.try_set(false);
                match answer.outcome {
                    EditOutcome::Done => {
                        if opened.is_shown() {
                            opened.browser.go(None);
                        }
                        opened.done(&delete.key, format!("Deleted {}.", delete.key), &answer);
                        Ok(())
                    }
                    EditOutcome::Lost => {
                        opened.browser.changed(&delete.key);
                        Err(too_late("it was not deleted", "Review the current value before you delete the key."))
                    }
                }
            }
        });
    });
    view! {
        <Sure open=open title="Delete this key?" yes="Delete" task=task on_yes=delete>
            <p>"The console keeps the value for a limited time so that you can undo the deletion."</p>
        </Sure>
    }
    .into_any()
}
