//! The parsing options of an upload, and the report on how a file was parsed.

use crate::components::display::{Note, Tone};
use crate::components::forms::{CheckBox, Select};
use crate::data::BoxedView;
use crate::wizards::option;
use leptos::prelude::*;
use quorate_domain::keys::{ImportDecoding, ImportFormat, ImportOptions, ParseReport};

/// The form fields for [`ImportOptions`].
#[derive(Clone, Copy)]
pub(super) struct OptionFields {
    format: RwSignal<String>,
    decode: RwSignal<String>,
    literal_backslashes: RwSignal<bool>,
}

impl OptionFields {
    pub(super) fn new() -> Self {
        Self {
            format: RwSignal::new(String::new()),
            decode: RwSignal::new(String::new()),
            literal_backslashes: RwSignal::new(false),
        }
    }

    pub(super) fn reset(self) {
        self.format.set(String::new());
        self.decode.set(String::new());
        self.literal_backslashes.set(false);
    }

    /// The selected options, or `None` after the user has left the page.
    pub(super) fn get(self) -> Option<ImportOptions> {
        let (format, decode) = (self.format.try_get()?, self.decode.try_get()?);
        Some(ImportOptions {
            format: ImportFormat::ALL.into_iter().find(|candidate| candidate.as_str() == format),
            decode: ImportDecoding::ALL.into_iter().find(|candidate| candidate.as_str() == decode),
            literal_backslashes: self.literal_backslashes.try_get()?,
        })
    }

    pub(super) fn view(self) -> AnyView {
        let mut formats = vec![option("", "Detect automatically")];
        formats.extend(ImportFormat::ALL.map(|format| option(format.as_str(), format.label())));
        let mut decodings = vec![option("", "Nothing")];
        decodings.extend(ImportDecoding::ALL.map(|decoding| option(decoding.as_str(), decoding.label())));
        view! {
            <div class="form-grid">
                <Select label="Format" name="format" value=self.format options=formats/>
                <Select label="Decode" name="decode" value=self.decode options=decodings/>
            </div>
            <CheckBox label="Literal backslashes" name="literal_backslashes" value=self.literal_backslashes/>
        }
        .boxed()
    }
}

/// Renders a file's format and its parse warnings.
pub(super) fn report(report: &ParseReport) -> AnyView {
    let warnings = (!report.warnings.is_empty()).then(|| {
        let items = report.warnings.iter().map(|warning| view! { <li>{warning.message.clone()}</li> }).collect_view();
        view! {
            <Note tone=Tone::Risk title="Check the preview before you import" role="group" label="Warnings">
                <ul class="import-problems">{items}</ul>
            </Note>
        }
    });
    view! {
        <p>{report.summary()}</p>
        {warnings}
    }
    .boxed()
}
