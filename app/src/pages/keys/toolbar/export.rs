//! The dialog that exports keys.
//!
//! The dialog reports which keys the file lacks. The file is streamed from `/transfers` and never passes through this
//! page.

use crate::components::display::{ProblemBox, Tone, text_note};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Field, Select, close_dialog_button};
use crate::components::layout::Dialog;
use crate::components::{RequestTask, start_download_with_notice};
use crate::data::{BoxedView, memo};
use crate::pages::keys::browser::KeyBrowser;
use crate::pages::keys::input::{KEY_HINT, parse_prefix, parse_revision};
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::keys::{Key, MAX_FILE_BYTES};

/// The export formats, as (request value, label, description).
const FORMATS: [(&str, &str, &str); 4] = [
    (
        "ndjson",
        "NDJSON (one record per line)",
        "Recommended for import. Has exact values, revisions and lease IDs, but not the leases: an import skips a key \
         whose lease is gone, unless you choose to create it without one.",
    ),
    ("json", "JSON (array)", "The same data as NDJSON, in a single document."),
    ("yaml", "YAML (list)", "The same data as NDJSON, for reading and editing manually. Can be imported up to 64 MiB."),
    (
        "etcdctl",
        "etcdctl-compatible JSON",
        "The format of “etcdctl get --prefix -w json”, with base64 keys and values.",
    ),
];

pub(crate) fn dialog(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    view! { <Dialog open=open title="Export keys">{move || form(browser, open)}</Dialog> }.boxed()
}

fn format_description(format: &str) -> &'static str {
    FORMATS.iter().find(|(name, ..)| *name == format).map_or("", |(_, _, description)| description)
}

fn form(browser: KeyBrowser, open: RwSignal<bool>) -> AnyView {
    let prefix = RwSignal::new(untrack(move || browser.current_folder()).to_string());
    let (format, revision) = (RwSignal::new("ndjson".to_owned()), RwSignal::new(String::new()));
    let (reveal, notice) = (RwSignal::new(false), RwSignal::new(None::<String>));
    let parsed_prefix = memo(move || {
        let parsed_prefix = parse_prefix("prefix", &prefix.read());
        let checked =
            parsed_prefix.and_then(|key| browser.permissions.check(Action::ReadValues, &key, "prefix").map(|()| key));
        checked.map_err(|problem| problem.title)
    });
    let parsed_revision = memo(move || parse_revision(&revision.read()));
    let link = move || match (parsed_prefix.get(), parsed_revision.get()) {
        (Ok(prefix), Ok(parsed_revision)) => {
            Some(routes::export_file(&browser.cluster(), &prefix, &format.read(), parsed_revision, reveal.get()))
        }
        _ => None,
    };
    let (link, task) = (memo(link), RequestTask::new().using_dialog_input());
    let is_invalid = memo(move || link.with(Option::is_none));
    let download = Callback::new(move |()| {
        if let Some(link) = link.get_untracked() {
            start_download_with_notice(task, link, notice);
        }
    });
    let description = move || format_description(&format.read());
    let options = FORMATS.map(|(value, label, _)| (value.to_owned(), label.to_owned())).to_vec();
    view! {
        <div class="form">
            <Field
                label="Prefix (empty for all keys)"
                name="export_prefix"
                verbatim=true
                value=prefix
                mono=true
                hint=KEY_HINT
                error=Signal::derive(move || parsed_prefix.with(error_message::<Key>))
            />
            <Select label="Format" name="export_format" value=format options=options/>
            <p class="muted" role="status">{move || description()}</p>
            <p class="muted">{format!("Track or cancel the download in your browser. Files up to {} can be imported.", format::bytes(MAX_FILE_BYTES))}</p>
            <Field
                label="Revision (optional)"
                name="export_revision"
                value=revision
                hint="All keys are exported at this revision, which must not be compacted. Leave empty for the latest."
                error=Signal::derive(move || parsed_revision.with(error_message::<Option<u64>>))
            />
            <CheckBox label="Include masked keys" name="export_reveal" value=reveal/>
            <p class="muted" role="status">{move || masked_keys_message(reveal.get())}</p>
            <div role="status">{move || notice.get().map(|text| text_note(Tone::Risk, text))}</div>
            <ProblemBox problem=task.problem/>
            <div class="form-actions">
                <Button label="Download" variant=ButtonVariant::Primary busy=task.busy disabled=is_invalid on_press=download/>
                {close_dialog_button("Close", open)}
            </div>
        </div>
    }
    .boxed()
}

fn error_message<T>(result: &Result<T, String>) -> Option<String> {
    result.as_ref().err().cloned()
}

/// Explains whether masked keys are exported.
fn masked_keys_message(reveal: bool) -> &'static str {
    if reveal {
        "Masked keys are exported with their values. This is recorded in the audit log."
    } else {
        "Masked keys are excluded from the file."
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::keys::MAX_DOCUMENT_BYTES;

    #[test]
    fn describes_each_format_and_the_masked_keys_option() {
        assert!(FORMATS.iter().all(|(name, ..)| !format_description(name).is_empty()));
        assert!(format_description("yaml").contains(&format::bytes(MAX_DOCUMENT_BYTES)));
        assert!(masked_keys_message(false).contains("excluded") && masked_keys_message(true).contains("audit log"));
    }
}
