//! The banner for a selected key that does not exist.
//!
//! The banner is shown on every tab, and offers to restore the last viewed version. The restore fails
//! if the key has been recreated.

use super::expired_lease::expired_lease_note;
use super::history::restore;
use super::selected_key::{KeyTab, SelectedKey, conflict_error};
use crate::components::RequestTask;
use crate::components::display::{Note, ProblemBox, Tone};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::BoxedView;
use crate::format;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::EditOutcome;

pub(crate) fn deleted_key_banner(selected: SelectedKey) -> AnyView {
    let last_viewed = selected.view.with_untracked(|view| view.as_ref().map(|view| view.meta.mod_revision));
    let can_write = selected.may(Action::WriteKeys);
    let task = RequestTask::new();
    let run = move |allow_permanent: bool| {
        let Some(revision) = last_viewed else { return };
        task.run(move || async move {
            match restore(selected, (revision, None), JsonU64(0), allow_permanent).await? {
                EditOutcome::Done => Ok(()),
                EditOutcome::Conflict => {
                    if selected.is_still_selected() {
                        selected.reload();
                    }
                    Err(conflict_error("it was not restored", "The key has been recreated. Review its current value."))
                }
            }
        });
    };
    let on_restore = Callback::new(move |()| run(false));
    let restore = last_viewed.filter(|_| can_write).map(|_| {
        view! { <Button label="Restore key" variant=ButtonVariant::Primary busy=task.busy on_press=on_restore/> }
    });
    let history = Callback::new(move |()| selected.tab.set(KeyTab::History));
    view! {
        <Note tone=Tone::Risk title=title(last_viewed) role="alert">
            <p>{explanation(last_viewed, can_write)}</p>
            <div class="form-actions">
                {restore}
                <Button label="View history" on_press=history/>
            </div>
            <ProblemBox problem=task.general_error()/>
        </Note>
        {expired_lease_note(task.field_error("allow_permanent"), Callback::new(move |()| run(true)))}
    }
    .boxed()
}

fn title(last_viewed: Option<JsonU64>) -> &'static str {
    if last_viewed.is_some() { "This key was deleted" } else { "Key not found" }
}

fn explanation(last_viewed: Option<JsonU64>, can_write: bool) -> String {
    match last_viewed {
        Some(revision) => {
            let restore = if can_write { " You can restore that version." } else { "" };
            format!("The key no longer exists. You last viewed it at rev {}.{restore}", format::count(revision.0))
        }
        None => "The key was deleted or never existed. Its history shows any earlier versions.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_a_deleted_key_from_a_key_that_was_never_found() {
        assert_eq!((title(Some(JsonU64(7))), title(None)), ("This key was deleted", "Key not found"));
        assert!(explanation(Some(JsonU64(7)), true).ends_with("rev 7. You can restore that version."));
        assert!(explanation(Some(JsonU64(7)), false).ends_with("rev 7."), "restore needs write permission");
        assert!(explanation(None, true).contains("history"));
    }
}
