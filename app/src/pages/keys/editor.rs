//! Changing a value. Invariant: what is saved is what was typed, and only if the key is still as it was when the typing began; what is
//! edited are the bytes as they are stored: as text only where all of them are text, and else as base64, so that no byte is lost.

use super::{
    detail::{Opened, is_missing},
    merge,
};
use crate::{
    components::{
        button::{Button, Look},
        field::{Field, Select, TextArea},
        problem::ProblemBox,
        task::Task,
    },
    data::{Boxed, memo},
    error::AppError,
    format, rpc,
};
use leptos::{ev, prelude::*};
use quorate_domain::{
    LeaseId, Problem, ProblemKind,
    keys::{
        DEFAULT_VALUE_MAX, EditAnswer, EditOutcome, Encoding, Form, Key, LeaseChoice, LineEnding, PutKey, Syntax,
        ValueQuery, ValueView,
    },
    wide::Wide,
};

/// A value that is being changed.
#[derive(Clone, Copy)]
pub(super) struct Draft {
    /// The value as it was when the typing began.
    pub(super) base: StoredValue<String>,
    /// The revision of the base: what a save must still find.
    pub(super) seen: RwSignal<Wide>,
    pub(super) text: RwSignal<String>,
    pub(super) encoding: Encoding,
    /// `base` and `text` always use LF; this ending is restored on save.
    line_ending: RwSignal<LineEnding>,
    /// What is edited is packed.
    gzip: bool,
    syntax: RwSignal<String>,
    lease: RwSignal<String>,
    lease_id: RwSignal<String>,
    /// What somebody else wrote meanwhile.
    pub(super) lost: RwSignal<Option<Lost>>,
}

/// The value as it was typed, and what was chosen of its lease.
type Typed = (String, [String; 2]);

/// A race that was lost.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Lost {
    /// What is there now; none when the key is gone.
    pub(super) theirs: Option<String>,
    /// How that is written: bytes cannot be merged with text.
    pub(super) encoding: Encoding,
    /// The revision that the next try must find; 0 when the key is gone.
    pub(super) revision: Wide,
}

impl Draft {
    fn new(view: &ValueView, encoding: Encoding) -> Self {
        let base = LineEnding::Lf.apply(&view.text);
        Self {
            text: RwSignal::new(base.clone()),
            base: StoredValue::new(base),
            seen: RwSignal::new(view.meta.mod_revision),
            encoding,
            line_ending: RwSignal::new(LineEnding::of(&view.text).unwrap_or(LineEnding::Lf)),
            gzip: view.gzip,
            syntax: RwSignal::new(syntax_of(view, encoding).to_owned()),
            lease: RwSignal::new("keep".to_owned()),
            lease_id: RwSignal::new(String::new()),
            lost: RwSignal::new(None),
        }
    }

    /// Whether something was typed.
    pub(super) fn differs(&self) -> bool {
        self.base.with_value(|base| self.text.with(|text| text != base)) || self.lease.with(|lease| lease != "keep")
    }

    /// The text with the value's own line endings.
    fn stored_text(self) -> String {
        self.text.with(|text| self.line_ending.get().apply(text))
    }

    fn typed(self) -> Typed {
        (self.text.get_untracked(), [self.lease, self.lease_id].map(|of_lease| of_lease.get_untracked()))
    }

    /// Once `sent` is there, at `revision`: whether anything was typed since, which is a change of that now.
    fn goes_on(self, (text, lease): Typed, revision: Wide) -> bool {
        if self.typed().1 == lease {
            self.lease.set("keep".to_owned());
        }
        self.base.set_value(text);
        self.seen.set(revision);
        self.lost.set(None);
        untrack(|| self.differs())
    }

    /// What the text is checked for before it is saved.
    pub(super) fn checked(self) -> Syntax {
        syntax_named(&self.syntax.read_untracked())
    }

    fn put(self, key: Key, syntax: Syntax) -> Result<PutKey, Problem> {
        let choice = lease_choice(&self.lease.get_untracked());
        let lease_id = match choice {
            LeaseChoice::Set => Some(parse_lease(&self.lease_id.get_untracked())?),
            _ => None,
        };
        let value = sent(untrack(|| self.stored_text()), self.encoding);
        Ok(PutKey {
            key,
            seen: self.seen.get_untracked(),
            value,
            encoding: self.encoding,
            syntax,
            lease: Some(choice),
            lease_id,
        })
    }
}

/// What a new value is checked for at first: what the old one was.
fn syntax_of(view: &ValueView, encoding: Encoding) -> &'static str {
    match (encoding, view.detected) {
        (Encoding::Text, Form::Json | Form::Tree) => "json",
        (Encoding::Text, Form::Yaml) => "yaml",
        _ => "any",
    }
}

pub(super) fn syntax_named(name: &str) -> Syntax {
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

/// A lease's id as it was typed.
pub(super) fn parse_lease(text: &str) -> Result<LeaseId, Problem> {
    let wrong = || Problem::field("lease_id", "Enter a lease ID in hexadecimal or decimal, such as 694d77aa9e38260f");
    text.trim().parse::<LeaseId>().ok().filter(|lease| lease.0 != 0).ok_or_else(wrong)
}

/// A value as it is sent: base64 is often copied with its lines broken, which says nothing.
pub(super) fn sent(value: String, encoding: Encoding) -> String {
    match encoding {
        Encoding::Text => value,
        Encoding::Base64 => value.split_whitespace().collect(),
    }
}

/// Bytes that a text will be.
fn size_of(text: &str, encoding: Encoding) -> usize {
    match encoding {
        Encoding::Text => text.len(),
        Encoding::Base64 => {
            let digits = text.bytes().filter(|byte| !byte.is_ascii_whitespace() && *byte != b'=').count();
            digits * 3 / 4
        }
    }
}

/// The size of a value, and whether it exceeds etcd's default limit. The cluster may allow more, so that is only a warning.
pub(super) fn size_words(text: &str, encoding: Encoding) -> (String, bool) {
    let size = size_of(text, encoding);
    let large = size > DEFAULT_VALUE_MAX;
    let warning = if large { ". etcd rejects values of this size unless --max-request-bytes is raised." } else { "" };
    (format!("Size: {}{warning}", format::bytes(size as u64)), large)
}

/// Reads the whole value and opens the editor.
pub(super) fn begin(opened: Opened, task: Task) {
    task.run(move || async move {
        let is_text = opened.view.with_untracked(|view| view.as_ref().is_some_and(|view| view.is_text));
        let (whole, encoding) = whole(opened, if is_text { Encoding::Text } else { Encoding::Base64 }).await?;
        if whole.cut {
            let problem = Problem::new(ProblemKind::Invalid, "This value is too large to edit in the console")
                .with_detail("Download it, edit it and write it with etcdctl.");
            return Err(problem.into());
        }
        let draft = Draft::new(&whole, encoding);
        let _ = opened.draft.try_set(Some(draft));
        Ok(())
    });
}

/// The whole value as it is now, as it is edited: as `wanted`, unless it is no text (any more).
async fn whole(opened: Opened, wanted: Encoding) -> Result<(ValueView, Encoding), AppError> {
    // Another key, or another page, may be open before the second question.
    let (cluster, key, reveal) = (opened.browser.cluster(), opened.name(), opened.revealed());
    let ask = async |form| {
        let query = ValueQuery { key: key.clone(), revision: None, form: Some(form), all: true, reveal };
        rpc::keys::value(cluster.clone(), query).await
    };
    let form = match wanted {
        Encoding::Text => Form::Text,
        Encoding::Base64 => Form::Base64,
    };
    let mut view = ask(form).await?;
    if editable(&view).is_none() && !view.masked {
        view = ask(Form::Base64).await?;
    }
    let encoding = editable(&view).ok_or_else(|| {
        let problem = Problem::new(ProblemKind::Conflict, "Cannot edit the value: it is now masked");
        problem.with_detail("Refresh the key and reveal the value first.")
    })?;
    Ok((view, encoding))
}

/// How what is shown can be edited; none for a form that is made for the eye, and for what is masked.
fn editable(view: &ValueView) -> Option<Encoding> {
    match view.form {
        _ if view.masked => None,
        Form::Text if view.is_text => Some(Encoding::Text),
        Form::Base64 => Some(Encoding::Base64),
        _ => None,
    }
}

/// Sends the draft; a race that is lost leads to the merge.
pub(super) fn save(opened: Opened, draft: Draft, task: Task, syntax: Syntax) {
    if task.busy.get_untracked() {
        return;
    }
    let put = match draft.put(opened.name(), syntax) {
        Ok(put) => put,
        Err(problem) => return task.problem.set(Some(problem)),
    };
    let sent = draft.typed();
    task.run(move || {
        let (put, sent) = (put.clone(), sent.clone());
        async move {
            let key = put.key.clone();
            let answer = rpc::keys::put_key(opened.browser.cluster(), put).await?;
            match answer.outcome {
                EditOutcome::Done => {
                    let words = format!("Saved {key} at rev {}.", format::count(answer.revision.0));
                    saved(opened, draft, sent, answer.revision);
                    opened.done(&key, words, &answer);
                }
                EditOutcome::Lost if opened.is_shown() => lost(opened, draft, &answer).await?,
                // Whoever opened another key gave up what was typed.
                EditOutcome::Lost => {}
            }
            Ok(())
        }
    });
}

/// Closes the draft that was saved, unless more was typed while that was on its way. One that was opened since, of this key or another, is
/// as unsaved as before.
fn saved(opened: Opened, draft: Draft, sent: Typed, revision: Wide) {
    if opened.draft.try_with_untracked(|open| open.is_some_and(|open| open.text == draft.text)) == Some(true) {
        let more = draft.goes_on(sent, revision);
        opened.draft.set(more.then_some(draft));
        opened.browser.unsaved.set(more);
    }
}

async fn lost(opened: Opened, draft: Draft, answer: &EditAnswer) -> Result<(), AppError> {
    let theirs = match &answer.theirs {
        None => None,
        Some(_) => match whole(opened, draft.encoding).await {
            Ok(theirs) => Some(theirs),
            // Deleted since the answer.
            Err(AppError(problem)) if is_missing(&problem) => None,
            Err(error) => return Err(error),
        },
    };
    let lost = match theirs {
        None => Lost { theirs: None, encoding: draft.encoding, revision: Wide(0) },
        Some((theirs, encoding)) => {
            // Keep the other writer's change of line endings, too.
            if let Some(ending) = LineEnding::of(&theirs.text).filter(|_| theirs.text.contains('\n')) {
                let _ = draft.line_ending.try_set(ending);
            }
            Lost { theirs: Some(LineEnding::Lf.apply(&theirs.text)), encoding, revision: theirs.meta.mod_revision }
        }
    };
    let _ = draft.lost.try_set(Some(lost));
    Ok(())
}

/// The editor.
pub(super) fn editor(opened: Opened) -> AnyView {
    let Some(draft) = opened.draft.get_untracked() else { return ().into_any() };
    let task = Task::new();
    let raced = memo(move || draft.lost.get());
    view! {
        {move || match raced.get() {
            Some(lost) => merge::merge(opened, draft, lost, task),
            None => form(opened, draft, task),
        }}
    }
    .into_any()
}

/// The way to save what is not what it is checked for, once the console refused it for that.
pub(super) fn anyway(draft: Draft, wrong: Signal<Option<String>>, save: Callback<()>) -> Option<AnyView> {
    (wrong.with(Option::is_some) && draft.checked() != Syntax::Any)
        .then(|| view! { <Button label="Save anyway" on_press=save/> }.into_any())
}

fn form(opened: Opened, draft: Draft, task: Task) -> AnyView {
    let submit = move |event: ev::SubmitEvent| {
        event.prevent_default();
        save(opened, draft, task, draft.checked());
    };
    let keydown = move |event: ev::KeyboardEvent| {
        if (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("s") {
            event.prevent_default();
            save(opened, draft, task, draft.checked());
        }
    };
    let size = memo(move || size_words(&draft.stored_text(), draft.encoding));
    let wrong = task.field("value");
    let unchecked = Callback::new(move |()| save(opened, draft, task, Syntax::Any));
    let anyway = move || anyway(draft, wrong, unchecked);
    let cancel = Callback::new(move |()| opened.draft.set(None));
    let checks = [("any", "None"), ("json", "JSON"), ("yaml", "YAML")];
    let checks = checks.map(|(value, words)| (value.to_owned(), words.to_owned())).to_vec();
    let text = draft.encoding == Encoding::Text;
    let label = if text { "Value" } else { "Value (base64)" };
    let packed = draft.gzip.then(|| {
        view! { <p class="muted">"This value is gzip-compressed. You are editing the compressed bytes."</p> }
    });
    let hint =
        if draft.line_ending.get_untracked() == LineEnding::Crlf { "Lines are saved with CRLF endings." } else { "" };
    view! {
        <form class="form key-form" on:submit=submit on:keydown=keydown>
            {packed}
            <TextArea label=label name="value" value=draft.text rows=16 error=wrong hint=hint/>
            <p class="muted" class:tone-risk=move || size.with(|(_, large)| *large) role="status">{move || size.with(|(words, _)| words.clone())}</p>
            <div class="form-grid">
                {text.then(|| view! { <Select label="Validation" name="syntax" value=draft.syntax options=checks/> })}
                {lease_fields(draft.lease, draft.lease_id, task)}
            </div>
            <ProblemBox problem=task.general()/>
            <div class="form-actions key-actions">
                <Button label="Save" look=Look::Primary submit=true busy=task.busy/>
                {move || anyway()}
                <Button label="Cancel" on_press=cancel/>
                <span class="muted"><kbd>"Ctrl S"</kbd>{move || format!(" saves only if the key is still at rev {}", format::count(draft.seen.get().0))}</span>
            </div>
        </form>
    }
    .boxed()
}

fn lease_fields(lease: RwSignal<String>, id: RwSignal<String>, task: Task) -> AnyView {
    let choices = [("keep", "Keep current"), ("drop", "None (never expires)"), ("set", "Attach another lease…")];
    let choices = choices.map(|(value, words)| (value.to_owned(), words.to_owned())).to_vec();
    let set = memo(move || lease.with(|lease| lease == "set"));
    view! {
        <Select label="Lease" name="lease" value=lease options=choices/>
        {move || set.get().then(|| view! { <Field label="Lease ID" name="lease_id" value=id mono=true error=task.field("lease_id")/> })}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn the_size_counts_bytes_and_warns_above_the_default_limit() {
        assert_eq!(size_of("ключ", Encoding::Text), 8);
        assert_eq!(size_of("AAE=\n", Encoding::Base64), 2);
        assert_eq!(size_of("AAEC", Encoding::Base64), 3);
        assert!(!size_words(&"x".repeat(DEFAULT_VALUE_MAX), Encoding::Text).1);
        let (words, too_large) = size_words(&"x".repeat(DEFAULT_VALUE_MAX + 1), Encoding::Text);
        assert!(too_large && words.contains("--max-request-bytes"), "{words}");
    }

    #[test]
    fn only_what_gives_every_byte_back_is_edited() {
        let mut view = sample::key_value("/a", "x");
        assert_eq!(editable(&view), Some(Encoding::Text));
        view.form = Form::Json;
        assert_eq!(editable(&view), None, "it was indented for the eye");
        (view.form, view.is_text) = (Form::Text, false);
        assert_eq!(editable(&view), None, "what is inside of gzip is not what is stored");
        view.form = Form::Hex;
        assert_eq!(editable(&view), None);
        view.form = Form::Base64;
        assert_eq!(editable(&view), Some(Encoding::Base64));
        view.masked = true;
        assert_eq!(editable(&view), None);
    }

    #[test]
    fn an_edit_keeps_crlf_line_endings() {
        Owner::new().with(|| {
            let view = sample::key_value("/a", "a=1\r\nb=2\r\n");
            let draft = Draft::new(&view, Encoding::Text);
            assert_eq!(draft.text.get_untracked(), "a=1\nb=2\n");
            draft.text.set("a=1\nb=3\nc=4\n".into());
            assert_eq!(draft.put(view.key, Syntax::Any).expect("a request").value, "a=1\r\nb=3\r\nc=4\r\n");
        });
    }

    #[test]
    fn a_value_is_checked_for_what_it_was() {
        let mut view = sample::key_value("/a", "{}");
        view.detected = Form::Json;
        assert_eq!(syntax_of(&view, Encoding::Text), "json");
        assert_eq!(syntax_of(&view, Encoding::Base64), "any");
        assert_eq!(syntax_named("yaml"), Syntax::Yaml);
    }

    #[test]
    fn a_lease_is_given_in_hex_and_never_zero() {
        assert_eq!(parse_lease(" 694d "), Ok(LeaseId(0x694d)));
        for wrong in ["", "0", "lease", "-1"] {
            assert_eq!(parse_lease(wrong).expect_err("wrong").fields[0].field, "lease_id", "{wrong:?}");
        }
        assert_eq!((lease_choice("drop"), lease_choice("")), (LeaseChoice::Drop, LeaseChoice::Keep));
    }
}
