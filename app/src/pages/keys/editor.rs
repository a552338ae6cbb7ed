//! The value editor.
//!
//! A save writes exactly the entered text, and only if the key is unchanged since editing began. The editor works on
//! the stored bytes: as text if they are valid text, and otherwise as base64, so that no byte is lost.

use super::detail::{SelectedKey, is_missing};
use super::merge;
use crate::components::display::problem::ProblemBox;
use crate::components::forms::button::{Button, ButtonVariant};
use crate::components::forms::field::{Field, Select, TextArea};
use crate::components::task::Task;
use crate::data::{Boxed, memo};
use crate::error::AppError;
use crate::{format, rpc};
use leptos::ev;
use leptos::prelude::*;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DEFAULT_MAX_VALUE_BYTES, EditOutcome, EditResult, Encoding, Key, LeaseChoice, LineEnding, PutKey, Syntax,
    ValueFormat, ValueQuery, ValueView,
};
use quorate_domain::{LeaseId, Problem, ProblemKind};

/// An edit in progress.
#[derive(Clone, Copy)]
pub(super) struct ValueDraft {
    /// The value when editing began.
    pub(super) base: StoredValue<String>,
    /// The mod revision of `base`, which a save must match.
    pub(super) expected_revision: RwSignal<JsonU64>,
    pub(super) text: RwSignal<String>,
    pub(super) encoding: Encoding,
    /// `base` and `text` always use LF; this ending is restored on save.
    line_ending: RwSignal<LineEnding>,
    /// Whether the stored bytes are gzip-compressed.
    gzip: bool,
    syntax: RwSignal<String>,
    lease: RwSignal<String>,
    lease_id: RwSignal<String>,
    /// Set if a save conflicted with a concurrent change.
    pub(super) conflict: RwSignal<Option<WriteConflict>>,
}

/// The editor's text, lease choice and lease ID.
type DraftInput = (String, [String; 2]);

/// The concurrent change that made a save fail.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct WriteConflict {
    /// The current value, or `None` if the key was deleted.
    pub(super) theirs: Option<String>,
    /// The encoding of `theirs`. Binary data cannot be merged with text.
    pub(super) encoding: Encoding,
    /// The mod revision that the next save must match, or 0 if the key was deleted.
    pub(super) revision: JsonU64,
}

impl ValueDraft {
    fn new(view: &ValueView, encoding: Encoding) -> Self {
        let base = LineEnding::Lf.apply(&view.text);
        Self {
            text: RwSignal::new(base.clone()),
            base: StoredValue::new(base),
            expected_revision: RwSignal::new(view.meta.mod_revision),
            encoding,
            line_ending: RwSignal::new(LineEnding::detect(&view.text).unwrap_or(LineEnding::Lf)),
            gzip: view.gzip,
            syntax: RwSignal::new(default_syntax(view, encoding).to_owned()),
            lease: RwSignal::new("keep".to_owned()),
            lease_id: RwSignal::new(String::new()),
            conflict: RwSignal::new(None),
        }
    }

    /// Whether the text or the lease has been changed.
    pub(super) fn is_modified(&self) -> bool {
        self.base.with_value(|base| self.text.with(|text| text != base)) || self.lease.with(|lease| lease != "keep")
    }

    /// The text with the value's own line endings.
    fn stored_text(self) -> String {
        self.text.with(|text| self.line_ending.get().apply(text))
    }

    fn input(self) -> DraftInput {
        (self.text.get_untracked(), [self.lease, self.lease_id].map(|field| field.get_untracked()))
    }

    /// Makes the saved input the new base at `revision`. Returns whether the user has made further changes since the
    /// save was sent.
    fn rebase(self, (text, lease): DraftInput, revision: JsonU64) -> bool {
        if self.input().1 == lease {
            self.lease.set("keep".to_owned());
        }
        self.base.set_value(text);
        self.expected_revision.set(revision);
        self.conflict.set(None);
        untrack(|| self.is_modified())
    }

    /// The syntax that the text is validated against before it is saved.
    pub(super) fn selected_syntax(self) -> Syntax {
        parse_syntax(&self.syntax.read_untracked())
    }

    fn to_request(self, key: Key, syntax: Syntax) -> Result<PutKey, Problem> {
        let choice = lease_choice(&self.lease.get_untracked());
        let lease_id = match choice {
            LeaseChoice::Set => Some(parse_lease(&self.lease_id.get_untracked())?),
            _ => None,
        };
        let value = normalize_value(untrack(|| self.stored_text()), self.encoding);
        Ok(PutKey {
            key,
            expected_revision: self.expected_revision.get_untracked(),
            value,
            encoding: self.encoding,
            syntax,
            lease: Some(choice),
            lease_id,
        })
    }
}

/// The default validation syntax, which is the detected format of the current value.
fn default_syntax(view: &ValueView, encoding: Encoding) -> &'static str {
    match (encoding, view.detected) {
        (Encoding::Text, ValueFormat::Json | ValueFormat::Tree) => "json",
        (Encoding::Text, ValueFormat::Yaml) => "yaml",
        _ => "any",
    }
}

pub(super) fn parse_syntax(name: &str) -> Syntax {
    match name {
        "json" => Syntax::Json,
        "yaml" => Syntax::Yaml,
        _ => Syntax::Any,
    }
}

fn lease_choice(name: &str) -> LeaseChoice {
    match name {
        "drop" => LeaseChoice::Drop,
        "set" => LeaseChoice::Set,
        _ => LeaseChoice::Keep,
    }
}

/// Parses a lease ID. Rejects 0.
pub(super) fn parse_lease(text: &str) -> Result<LeaseId, Problem> {
    let invalid = || Problem::field("lease_id", "Enter a lease ID in hexadecimal or decimal, such as 694d77aa9e38260f");
    text.trim().parse::<LeaseId>().ok().filter(|lease| lease.0 != 0).ok_or_else(invalid)
}

/// Prepares a value for sending. Removes whitespace from base64, which is often pasted with line breaks.
pub(super) fn normalize_value(value: String, encoding: Encoding) -> String {
    match encoding {
        Encoding::Text => value,
        Encoding::Base64 => value.split_whitespace().collect(),
    }
}

/// The decoded size of `text` in bytes.
fn decoded_size(text: &str, encoding: Encoding) -> usize {
    match encoding {
        Encoding::Text => text.len(),
        Encoding::Base64 => {
            let digits = text.bytes().filter(|byte| !byte.is_ascii_whitespace() && *byte != b'=').count();
            digits * 3 / 4
        }
    }
}

/// Formats a value's size, and returns whether it exceeds etcd's default limit. The cluster may allow more, so this is
/// only a warning.
pub(super) fn size_text(text: &str, encoding: Encoding) -> (String, bool) {
    let size = decoded_size(text, encoding);
    let large = size > DEFAULT_MAX_VALUE_BYTES;
    let warning = if large { ". etcd rejects values of this size unless --max-request-bytes is raised." } else { "" };
    (format!("Size: {}{warning}", format::bytes(size as u64)), large)
}

/// Loads the full value and opens the editor.
pub(super) fn start_editing(selected: SelectedKey, task: Task) {
    task.run(move || async move {
        let is_text = selected.view.with_untracked(|view| view.as_ref().is_some_and(|view| view.is_text));
        let (full_value, encoding) =
            load_full_value(selected, if is_text { Encoding::Text } else { Encoding::Base64 }).await?;
        if full_value.truncated {
            let problem = Problem::new(ProblemKind::Invalid, "This value is too large to edit in the console")
                .with_detail("Download it, edit it and write it with etcdctl.");
            return Err(problem.into());
        }
        let draft = ValueDraft::new(&full_value, encoding);
        let _ = selected.draft.try_set(Some(draft));
        Ok(())
    });
}

/// Loads the full current value for editing, in the `preferred` encoding, or as base64 if it is not text.
async fn load_full_value(selected: SelectedKey, preferred: Encoding) -> Result<(ValueView, Encoding), AppError> {
    // Copy these first, because another key or page may be open before the second request.
    let (cluster, key, reveal) = (selected.browser.cluster(), selected.name(), selected.revealed());
    let fetch = async |form| {
        let query = ValueQuery { key: key.clone(), revision: None, form: Some(form), all: true, reveal };
        rpc::keys::value(cluster.clone(), query).await
    };
    let form = match preferred {
        Encoding::Text => ValueFormat::Text,
        Encoding::Base64 => ValueFormat::Base64,
    };
    let mut view = fetch(form).await?;
    if editable_encoding(&view).is_none() && !view.masked {
        view = fetch(ValueFormat::Base64).await?;
    }
    let encoding = editable_encoding(&view).ok_or_else(|| {
        let problem = Problem::new(ProblemKind::Conflict, "Cannot edit the value: it is now masked");
        problem.with_detail("Refresh the key and reveal the value first.")
    })?;
    Ok((view, encoding))
}

/// The encoding in which this view can be edited. `None` for display-only forms and masked values.
fn editable_encoding(view: &ValueView) -> Option<Encoding> {
    match view.form {
        _ if view.masked => None,
        ValueFormat::Text if view.is_text => Some(Encoding::Text),
        ValueFormat::Base64 => Some(Encoding::Base64),
        _ => None,
    }
}

/// Saves the draft. A conflict opens the merge view.
pub(super) fn save(selected: SelectedKey, draft: ValueDraft, task: Task, syntax: Syntax) {
    if task.busy.get_untracked() {
        return;
    }
    let request = match draft.to_request(selected.name(), syntax) {
        Ok(request) => request,
        Err(problem) => return task.problem.set(Some(problem)),
    };
    let sent_input = draft.input();
    task.run(move || {
        let (request, sent_input) = (request.clone(), sent_input.clone());
        async move {
            let key = request.key.clone();
            let response = rpc::keys::put_key(selected.browser.cluster(), request).await?;
            match response.outcome {
                EditOutcome::Done => {
                    let message = format!("Saved {key} at rev {}.", format::count(response.revision.0));
                    on_saved(selected, draft, sent_input, response.revision);
                    selected.on_edited(&key, message, &response);
                }
                EditOutcome::Conflict if selected.is_shown() => on_conflict(selected, draft, &response).await?,
                // The user discarded the draft by selecting another key.
                EditOutcome::Conflict => {}
            }
            Ok(())
        }
    });
}

/// Closes the saved draft, unless the user changed it during the request. A draft that was opened later, for any key,
/// stays unsaved.
fn on_saved(selected: SelectedKey, draft: ValueDraft, sent_input: DraftInput, revision: JsonU64) {
    if selected.draft.try_with_untracked(|current| current.is_some_and(|current| current.text == draft.text))
        == Some(true)
    {
        let is_modified = draft.rebase(sent_input, revision);
        selected.draft.set(is_modified.then_some(draft));
        selected.browser.unsaved.set(is_modified);
    }
}

async fn on_conflict(selected: SelectedKey, draft: ValueDraft, response: &EditResult) -> Result<(), AppError> {
    let theirs = match &response.current {
        None => None,
        Some(_) => match load_full_value(selected, draft.encoding).await {
            Ok(theirs) => Some(theirs),
            // The key was deleted after the save's response.
            Err(AppError(problem)) if is_missing(&problem) => None,
            Err(error) => return Err(error),
        },
    };
    let conflict = match theirs {
        None => WriteConflict { theirs: None, encoding: draft.encoding, revision: JsonU64(0) },
        Some((theirs, encoding)) => {
            // Keep the other writer's change of line endings, too.
            if let Some(ending) = LineEnding::detect(&theirs.text).filter(|_| theirs.text.contains('\n')) {
                let _ = draft.line_ending.try_set(ending);
            }
            WriteConflict {
                theirs: Some(LineEnding::Lf.apply(&theirs.text)),
                encoding,
                revision: theirs.meta.mod_revision,
            }
        }
    };
    let _ = draft.conflict.try_set(Some(conflict));
    Ok(())
}

pub(super) fn editor(selected: SelectedKey) -> AnyView {
    let Some(draft) = selected.draft.get_untracked() else { return ().into_any() };
    let task = Task::new();
    let current_conflict = memo(move || draft.conflict.get());
    view! {
        {move || match current_conflict.get() {
            Some(conflict) => merge::merge(selected, draft, conflict, task),
            None => form(selected, draft, task),
        }}
    }
    .into_any()
}

/// The button that saves without validation, shown after the server has rejected the value's syntax.
pub(super) fn save_anyway_button(
    draft: ValueDraft,
    value_error: Signal<Option<String>>,
    save: Callback<()>,
) -> Option<AnyView> {
    (value_error.with(Option::is_some) && draft.selected_syntax() != Syntax::Any)
        .then(|| view! { <Button label="Save anyway" on_press=save/> }.into_any())
}

fn form(selected: SelectedKey, draft: ValueDraft, task: Task) -> AnyView {
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        save(selected, draft, task, draft.selected_syntax());
    };
    let keydown = move |event: ev::KeyboardEvent| {
        if (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s") {
            event.prevent_default();
            save(selected, draft, task, draft.selected_syntax());
        }
    };
    let size = memo(move || size_text(&draft.stored_text(), draft.encoding));
    let value_error = task.field_error("value");
    let save_unvalidated = Callback::new(move |()| save(selected, draft, task, Syntax::Any));
    let save_anyway = move || save_anyway_button(draft, value_error, save_unvalidated);
    let cancel = Callback::new(move |()| selected.draft.set(None));
    let syntax_options = [("any", "None"), ("json", "JSON"), ("yaml", "YAML")];
    let syntax_options =
        syntax_options.map(|(value, option_label)| (value.to_owned(), option_label.to_owned())).to_vec();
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
            <TextArea label=label name="value" value=draft.text rows=16 error=value_error hint=hint/>
            <p class="muted" class:tone-risk=move || size.with(|(_, large)| *large) role="status">{move || size.with(|(size_label, _)| size_label.clone())}</p>
            <div class="form-grid">
                {is_text.then(|| view! { <Select label="Validation" name="syntax" value=draft.syntax options=syntax_options/> })}
                {lease_fields(draft.lease, draft.lease_id, task)}
            </div>
            <ProblemBox problem=task.general_error()/>
            <div class="form-actions key-actions">
                <Button label="Save" variant=ButtonVariant::Primary submit=true busy=task.busy/>
                {move || save_anyway()}
                <Button label="Cancel" on_press=cancel/>
                <span class="muted"><kbd>"Ctrl S"</kbd>{move || format!(" saves only if the key is still at rev {}", format::count(draft.expected_revision.get().0))}</span>
            </div>
        </form>
    }
    .boxed()
}

fn lease_fields(lease: RwSignal<String>, id: RwSignal<String>, task: Task) -> AnyView {
    let choices = [("keep", "Keep current"), ("drop", "None (never expires)"), ("set", "Attach another lease…")];
    let choices = choices.map(|(value, label)| (value.to_owned(), label.to_owned())).to_vec();
    let needs_id = memo(move || lease.with(|lease| lease == "set"));
    view! {
        <Select label="Lease" name="lease" value=lease options=choices/>
        {move || needs_id.get().then(|| view! { <Field label="Lease ID" name="lease_id" value=id mono=true error=task.field_error("lease_id")/> })}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn size_counts_bytes_and_warns_above_the_default_limit() {
        assert_eq!(decoded_size("ключ", Encoding::Text), 8);
        assert_eq!(decoded_size("AAE=\n", Encoding::Base64), 2);
        assert_eq!(decoded_size("AAEC", Encoding::Base64), 3);
        assert!(!size_text(&"x".repeat(DEFAULT_MAX_VALUE_BYTES), Encoding::Text).1);
        let (text, too_large) = size_text(&"x".repeat(DEFAULT_MAX_VALUE_BYTES + 1), Encoding::Text);
        assert!(too_large && text.contains("--max-request-bytes"), "{text}");
    }

    #[test]
    fn only_lossless_forms_are_editable() {
        let mut view = sample::key_value("/a", "x");
        assert_eq!(editable_encoding(&view), Some(Encoding::Text));
        view.form = ValueFormat::Json;
        assert_eq!(editable_encoding(&view), None, "it was indented for the eye");
        (view.form, view.is_text) = (ValueFormat::Text, false);
        assert_eq!(editable_encoding(&view), None, "what is inside of gzip is not what is stored");
        view.form = ValueFormat::Hex;
        assert_eq!(editable_encoding(&view), None);
        view.form = ValueFormat::Base64;
        assert_eq!(editable_encoding(&view), Some(Encoding::Base64));
        view.masked = true;
        assert_eq!(editable_encoding(&view), None);
    }

    #[test]
    fn edit_keeps_crlf_line_endings() {
        Owner::new().with(|| {
            let view = sample::key_value("/a", "a=1\r\nb=2\r\n");
            let draft = ValueDraft::new(&view, Encoding::Text);
            assert_eq!(draft.text.get_untracked(), "a=1\nb=2\n");
            draft.text.set("a=1\nb=3\nc=4\n".into());
            assert_eq!(draft.to_request(view.key, Syntax::Any).expect("a request").value, "a=1\r\nb=3\r\nc=4\r\n");
        });
    }

    #[test]
    fn default_syntax_is_the_detected_format() {
        let mut view = sample::key_value("/a", "{}");
        view.detected = ValueFormat::Json;
        assert_eq!(default_syntax(&view, Encoding::Text), "json");
        assert_eq!(default_syntax(&view, Encoding::Base64), "any");
        assert_eq!(parse_syntax("yaml"), Syntax::Yaml);
    }

    #[test]
    fn parses_hex_lease_ids_and_rejects_zero() {
        assert_eq!(parse_lease(" 694d "), Ok(LeaseId(0x694d)));
        for invalid in ["", "0", "lease", "-1"] {
            assert_eq!(parse_lease(invalid).expect_err("wrong").fields[0].field, "lease_id", "{invalid:?}");
        }
        assert_eq!((lease_choice("drop"), lease_choice("")), (LeaseChoice::Drop, LeaseChoice::Keep));
    }
}
