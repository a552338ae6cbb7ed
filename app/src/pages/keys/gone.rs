//! The chosen key is not there (any more). Invariant: it is said whatever of the key is looked at, and what was seen of it last is one
//! press away as long as etcd keeps it; it is put back only if nobody made the key anew.

use super::{
    detail::{Opened, Tab, too_late},
    history::restore,
};
use crate::{
    components::{
        button::{Button, Look},
        icon::Icon,
        problem::ProblemBox,
        task::Task,
    },
    data::Boxed,
    format,
};
use leptos::prelude::*;
use quorate_domain::{Action, keys::EditOutcome, wide::Wide};

/// What stands above the rest of a key that is gone.
pub(super) fn note(opened: Opened) -> AnyView {
    let seen = opened.view.with_untracked(|view| view.as_ref().map(|view| view.meta.mod_revision));
    let write = opened.may(Action::WriteKeys);
    let task = Task::new();
    let back = Callback::new(move |()| {
        let Some(revision) = seen else { return };
        task.run(move || async move {
            match restore(opened, revision, Wide(0)).await? {
                EditOutcome::Done => Ok(()),
                EditOutcome::Lost => {
                    if opened.is_shown() {
                        opened.read();
                    }
                    Err(too_late("it was not restored", "The key has been recreated. Review its current value."))
                }
            }
        });
    });
    let restore = seen.filter(|_| write).map(|_| {
        view! { <Button label="Restore key" look=Look::Primary busy=task.busy on_press=back/> }
    });
    let history = Callback::new(move |()| opened.tab.set(Tab::History));
    view! {
        <div class="note tone-risk" role="alert">
            {Icon::Risk.view()}
            <div>
                <p class="note-title">{title(seen)}</p>
                <p>{words(seen, write)}</p>
                <div class="form-actions">
                    {restore}
                    <Button label="View history" on_press=history/>
                </div>
                <ProblemBox problem=task.problem/>
            </div>
        </div>
    }
    .boxed()
}

fn title(seen: Option<Wide>) -> &'static str {
    if seen.is_some() { "This key was deleted" } else { "Key not found" }
}

fn words(seen: Option<Wide>, write: bool) -> String {
    match seen {
        Some(revision) => {
            let restore = if write { " You can restore that version." } else { "" };
            format!("The key no longer exists. You last viewed it at rev {}.{restore}", format::count(revision.0))
        }
        None => {
            "The key was deleted or never existed. Its history shows any versions since the last compaction.".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_was_seen_is_told_from_one_that_never_was() {
        assert_eq!((title(Some(Wide(7))), title(None)), ("This key was deleted", "Key not found"));
        assert!(words(Some(Wide(7)), true).ends_with("rev 7. You can restore that version."));
        assert!(words(Some(Wide(7)), false).ends_with("rev 7."), "whoever may not write is offered nothing");
        assert!(words(None, true).contains("history"));
    }
}
