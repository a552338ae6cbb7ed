//! The value editor.
//!
//! A save writes exactly the entered text, and only if the key is unchanged since editing began. The editor works on
//! the stored bytes: as text if they are valid text, and otherwise as base64, so that no byte is lost.

use super::draft::{ValueDraft, size_text};
use super::merge;
use super::save::{save, save_anyway_button};
use super::selected_key::SelectedKey;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant, Field, Select, prevent_default, select_options};
use crate::data::{BoxedView, memo};
use crate::format;
use crate::pages::keys::value_editor::{syntax_options, value_editor};
use leptos::ev;
use leptos::prelude::*;
use quorate_domain::keys::{Encoding, LineEnding, Syntax};

pub(crate) fn editor(selected: SelectedKey) -> AnyView {
    let Some(draft) = selected.draft.get_untracked() else { return ().into_any() };
    let task = RequestTask::new();
    let current_conflict = memo(move || draft.conflict.get());
    view! {
        {move || match current_conflict.get() {
            Some(conflict) => merge::merge(selected, draft, conflict, task),
            None => form(selected, draft, task),
        }}
    }
    .into_any()
}

fn form(selected: SelectedKey, draft: ValueDraft, task: RequestTask) -> AnyView {
    let submit = prevent_default(move || save(selected, draft, task, draft.selected_syntax()));
    let keydown = move |event: ev::KeyboardEvent| {
        if (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s") {
            event.prevent_default();
            save(selected, draft, task, draft.selected_syntax());
        }
    };
    let size = memo(move || size_text(&draft.text_with_line_endings(), draft.encoding));
    let value_error = task.field_error("value");
    let save_unvalidated = Callback::new(move |()| save(selected, draft, task, Syntax::Any));
    let save_anyway = move || save_anyway_button(draft, value_error, save_unvalidated);
    let cancel = Callback::new(move |()| selected.draft.set(None));
    let (diff_button, diff) = super::changes::draft_diff(selected, draft);
    let is_text = draft.encoding == Encoding::Text;
    let label = if is_text { "Value" } else { "Value (base64)" };
    let gzip_note = draft.gzip.then(|| {
        view! { <p class="muted">"This value is gzip-compressed. You are editing the compressed bytes."</p> }
    });
    let hint =
        if draft.line_ending.get_untracked() == LineEnding::Crlf { "Lines are saved with CRLF endings." } else { "" };
    view! {
        <form class="form key-form" on:submit=submit on:keydown=keydown>
            {gzip_note}
            {value_editor(label, hint, draft.text, draft.syntax.into(), value_error)}
            <p class="muted" class:tone-risk=move || size.with(|(_, large)| *large) role="status">{move || size.with(|(size_label, _)| size_label.clone())}</p>
            <div class="form-grid">
                {is_text.then(|| view! { <Select label="Validation" name="syntax" value=draft.syntax options=syntax_options()/> })}
                {lease_fields(draft.lease, draft.lease_id, task)}
            </div>
            {diff}
            <ProblemBox problem=task.general_error()/>
            <div class="form-actions key-actions">
                <Button label="Save" variant=ButtonVariant::Primary submit=true busy=task.busy/>
                {move || save_anyway()}
                {diff_button}
                <Button label="Cancel" on_press=cancel/>
                <span class="muted"><kbd>"Ctrl S"</kbd>{move || format!(" saves only if the key is still at rev {}", format::count(draft.expected_revision.get().0))}</span>
            </div>
        </form>
    }
    .boxed()
}

fn lease_fields(lease: RwSignal<String>, id: RwSignal<String>, task: RequestTask) -> AnyView {
    let choices =
        select_options(&[("keep", "Keep current"), ("drop", "None (never expires)"), ("set", "Attach another lease…")]);
    let needs_id = memo(move || lease.with(|lease| lease == "set"));
    view! {
        <Select label="Lease" name="lease" value=lease options=choices/>
        {move || needs_id.get().then(|| view! { <Field label="Lease ID" name="lease_id" value=id mono=true error=task.field_error("lease_id")/> })}
    }
    .into_any()
}
