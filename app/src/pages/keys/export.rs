//! The dialog that exports keys. Invariant: what cannot be exported has no link; what is left out is said before anything is loaded. The
//! file itself comes from `/transfers`, streamed, and never goes through this page.

use super::{
    browser::Browser,
    new_key::{KEY_HINT, typed_prefix},
};
use crate::{
    components::{
        button::{Button, Look},
        dialog::Dialog,
        field::{CheckBox, Field, Select},
    },
    data::{Boxed, memo},
    format, routes,
};
use leptos::prelude::*;
use quorate_domain::{
    Action,
    keys::{FILE_MAX, Key},
};

/// The formats: as in requests, as offered, and what each is for.
const FORMATS: [(&str, &str, &str); 4] = [
    (
        "ndjson",
        "NDJSON (one record per line)",
        "Preserves values, leases and revisions exactly. Recommended for import: errors are reported by line.",
    ),
    ("json", "JSON (array)", "The same data as NDJSON, in a single document."),
    ("yaml", "YAML (list)", "The same data as NDJSON, for reading and editing manually. Can be imported up to 64 MiB."),
    (
        "etcdctl",
        "etcdctl-compatible JSON",
        "The format of “etcdctl get --prefix -w json”, with base64 keys and values.",
    ),
];

/// The dialog.
pub(super) fn dialog(browser: Browser, open: RwSignal<bool>) -> AnyView {
    view! { <Dialog open=open title="Export keys">{move || form(browser, open)}</Dialog> }.boxed()
}

/// What a format is for.
fn purpose(format: &str) -> &'static str {
    FORMATS.iter().find(|(name, ..)| *name == format).map_or("", |(_, _, purpose)| purpose)
}

/// A revision, or none where nothing was typed.
pub(super) fn typed_revision(text: &str) -> Result<Option<u64>, String> {
    let digits: String = text.chars().filter(|c| !c.is_whitespace()).collect();
    if digits.is_empty() {
        return Ok(None);
    }
    let number = digits.parse().ok().filter(|revision| *revision > 0);
    number.map(Some).ok_or_else(|| "Enter a revision number, or leave empty for the latest revision".to_owned())
}

fn form(browser: Browser, open: RwSignal<bool>) -> AnyView {
    let prefix = RwSignal::new(untrack(move || browser.here()).to_string());
    let (format, revision) = (RwSignal::new("ndjson".to_owned()), RwSignal::new(String::new()));
    let reveal = RwSignal::new(false);
    let typed = memo(move || {
        let typed = typed_prefix("prefix", &prefix.read());
        let checked = typed.and_then(|key| browser.rights.check(Action::ReadValues, &key, "prefix").map(|()| key));
        checked.map_err(|problem| problem.title)
    });
    let at = memo(move || typed_revision(&revision.read()));
    let link = move || match (typed.get(), at.get()) {
        (Ok(prefix), Ok(at)) => {
            Some(routes::export_file(&browser.cluster(), &prefix, &format.read(), at, reveal.get()))
        }
        _ => None,
    };
    let download = move || match link() {
        Some(link) => view! { <a class=Look::Primary.class() href=link download="">"Download"</a> }.into_any(),
        None => view! { <Button label="Download" look=Look::Primary disabled=true/> }.into_any(),
    };
    let about = move || purpose(&format.read());
    let options = FORMATS.map(|(value, words, _)| (value.to_owned(), words.to_owned())).to_vec();
    let close = Callback::new(move |()| open.set(false));
    view! {
        <div class="form">
            <Field
                label="Prefix (empty for all keys)"
                name="export_prefix"
                value=prefix
                mono=true
                hint=KEY_HINT
                error=Signal::derive(move || typed.with(error_of::<Key>))
            />
            <Select label="Format" name="export_format" value=format options=options/>
            <p class="muted" role="status">{move || about()}</p>
            <p class="muted">{format!("Track or cancel the download in your browser. Files up to {} can be imported.", format::bytes(FILE_MAX))}</p>
            <Field
                label="Revision (optional)"
                name="export_revision"
                value=revision
                hint="All keys are exported at this revision, which must not be compacted. Leave empty for the latest."
                error=Signal::derive(move || at.with(error_of::<Option<u64>>))
            />
            <CheckBox label="Include masked keys" name="export_reveal" value=reveal/>
            <p class="muted" role="status">{move || masked_words(reveal.get())}</p>
            <div class="form-actions">
                {move || download()}
                <Button label="Close" on_press=close/>
            </div>
        </div>
    }
    .boxed()
}

fn error_of<T>(typed: &Result<T, String>) -> Option<String> {
    typed.as_ref().err().cloned()
}

/// What becomes of masked keys.
fn masked_words(reveal: bool) -> &'static str {
    if reveal {
        "Masked keys are exported with their values. This is recorded in the audit log."
    } else {
        "Masked keys are excluded from the file."
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::keys::DOCUMENT_MAX;

    #[test]
    fn a_revision_is_a_number_or_now() {
        assert_eq!(typed_revision("  "), Ok(None));
        assert_eq!(typed_revision("19\u{202f}204"), Ok(Some(19_204)));
        for wrong in ["0", "-1", "yesterday", "99999999999999999999"] {
            assert!(typed_revision(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn each_format_says_what_it_is_for_and_each_choice_what_it_leaves_out() {
        assert!(FORMATS.iter().all(|(name, ..)| !purpose(name).is_empty()));
        assert!(purpose("yaml").contains(&format::bytes(DOCUMENT_MAX)));
        assert!(masked_words(false).contains("excluded") && masked_words(true).contains("audit log"));
    }
}
