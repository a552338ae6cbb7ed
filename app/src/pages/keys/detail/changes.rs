//! The changes to the open key: those of the draft, and those that another client made in etcd.

use super::draft::ValueDraft;
use super::selected_key::{SelectedKey, find_key_meta, single_key_query};
use crate::clock::sleep;
use crate::components::RequestTask;
use crate::components::display::diff::diff_view;
use crate::components::display::{ProblemBox, Tone, text_note};
use crate::components::forms::Button;
use crate::data::{BoxedView, memo};
use crate::rpc;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::Action;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::ValueDiff;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(3);
const CONTEXT_LINES: usize = 3;

/// Returns the button, and the diff that it shows until the next edit.
pub(super) fn draft_diff(selected: SelectedKey, draft: ValueDraft) -> (AnyView, AnyView) {
    let (task, shown) = (RequestTask::new(), RwSignal::new(None::<(String, ValueDiff)>));
    let show = task.callback(move || async move {
        let text = draft.text.get_untracked();
        let [from, to] = draft.base.with_value(|base| changed_parts(base, &text));
        let diff = rpc::keys::diff_texts(selected.browser.cluster(), from, to).await?;
        shown.try_set(Some((text, diff)));
        Ok(())
    });

    let content = move || {
        shown.with(|shown| {
            let (_, diff) = shown.as_ref().filter(|(text, _)| draft.text.with(|current| current == text))?;
            let note = if diff.same {
                Some("The value is unchanged.")
            } else {
                diff.truncated.then_some("Only the first changes are shown.")
            };
            Some(view! { {(!diff.same).then(|| diff_view(&diff.lines))}<p class="muted">{note}</p> }.boxed())
        })
    };
    let button = view! { <Button label="Show changes" busy=task.busy on_press=show/> };
    (button.boxed(), view! { {move || content()}<ProblemBox problem=task.problem/> }.boxed())
}

/// Drops the equal lines at both ends, so that a change late in a large value is within the diff's limit.
pub(super) fn changed_parts(from: &str, to: &str) -> [String; 2] {
    let [from, to] = [from, to].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let head = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
    let tail = from[head..].iter().rev().zip(to[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    [from, to].map(|lines| {
        lines[head.saturating_sub(CONTEXT_LINES)..lines.len() - tail.saturating_sub(CONTEXT_LINES)].concat()
    })
}

/// The revision of a listing, and the key's mod revision in it.
type Listed = (JsonU64, Option<JsonU64>);

pub(super) fn outdated_note(selected: SelectedKey) -> AnyView {
    let listed = RwSignal::new(None::<Listed>);
    if selected.browser.snapshot().is_none() && selected.may(Action::ViewKeys) {
        Effect::new(move |_| spawn_local(poll(selected, listed)));
    }

    let message = memo(move || {
        let loaded = selected.view.with(|view| Some(view.as_ref()?.meta.mod_revision))?;
        let (shown, advice) = match selected.draft.get() {
            Some(draft) if draft.conflict.with(Option::is_some) => return None,
            Some(draft) => {
                (draft.expected_revision.get(), "Your draft is kept, and Save asks how to resolve the conflict")
            }
            None if selected.is_missing.get() => return None,
            None => (loaded, "Choose Refresh to update the view"),
        };

        // The index can be older than the value.
        let (_, current) =
            listed.get().filter(|(revision, current)| *revision > shown && current.unwrap_or(JsonU64(0)) != shown)?;
        Some(format!("This key was {} in etcd. {advice}.", if current.is_some() { "changed" } else { "deleted" }))
    });
    view! { <div aria-live="polite">{move || message.get().map(|text| text_note(Tone::Risk, text))}</div> }.boxed()
}

/// Reads only metadata, because each read of a masked value is audited.
async fn poll(selected: SelectedKey, listed: RwSignal<Option<Listed>>) {
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(key) = selected.key.try_get_value() else { return };

        if !document().hidden()
            && let Ok(page) = rpc::keys::keys_page(selected.browser.cluster(), single_key_query(key.clone())).await
        {
            listed.try_set(Some((page.revision, find_key_meta(page, &key).map(|meta| meta.mod_revision))));
        }
    }
}
