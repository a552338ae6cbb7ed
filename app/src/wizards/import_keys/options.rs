//! The parsing options of an upload, and the report on how a file was parsed.

use crate::components::display::{Note, Tone};
use crate::components::forms::{CheckBox, Readings, Select};
use crate::data::{BoxedView, memo};
use crate::wizards::option;
use leptos::prelude::*;
use quorate_domain::keys::{ImportDecoding, ImportFormat, ImportSwitch, ParseReport};
use quorate_domain::reading::Reading;

/// The parsing options: the form fields, and the answers to the file's questions.
#[derive(Clone, Copy)]
pub(super) struct OptionFields {
    format: RwSignal<String>,
    decode: RwSignal<String>,
    literal_backslashes: RwSignal<bool>,
    pub(super) answers: Readings,
}

impl OptionFields {
    pub(super) fn new() -> Self {
        let fields = Self {
            format: RwSignal::new(String::new()),
            decode: RwSignal::new(String::new()),
            literal_backslashes: RwSignal::new(false),
            answers: Readings::new(),
        };
        fields.link_backslash_answer();
        fields
    }

    /// The check box follows the answer to the question about backslashes, and clearing it withdraws that answer.
    fn link_backslash_answer(self) {
        let Some(literal) = ImportSwitch::LiteralBackslashes.reading(true) else { return };
        let parameter = literal.parameter.clone();
        let is_answer = move |answer: &Reading| answer.parameter == literal.parameter && answer.value == literal.value;
        let is_answered = memo(move || self.answers.get().iter().any(&is_answer));

        Effect::new(move |previous: Option<()>| {
            let is_answered = is_answered.get();
            if previous.is_some() && self.literal_backslashes.get_untracked() != is_answered {
                self.literal_backslashes.set(is_answered);
            }
        });
        Effect::new(move |_| {
            if !self.literal_backslashes.get() && is_answered.get_untracked() {
                self.answers.forget(&parameter);
            }
        });
    }

    pub(super) fn reset(self) {
        self.format.set(String::new());
        self.decode.set(String::new());
        self.literal_backslashes.set(false);
        self.answers.clear();
    }

    /// The selected options, or `None` after the user has left the page.
    pub(super) fn get(self) -> Option<Vec<Reading>> {
        let fields = [("format", self.format.try_get()?), ("decode", self.decode.try_get()?)];
        let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
        let mut options: Vec<Reading> = fields.map(|(name, value)| Reading::new(name, value, "")).collect();
        if self.literal_backslashes.try_get()? {
            options.extend(ImportSwitch::LiteralBackslashes.reading(true));
        }
        // A field that is set takes precedence over an earlier answer.
        let mut answers = self.answers.get();
        answers.retain(|answer| options.iter().all(|option| option.parameter != answer.parameter));
        options.extend(answers);
        // The same options must compare equal, whether they come from a field or from an answer.
        options.sort_by(|a, b| a.parameter.cmp(&b.parameter));
        Some(options)
    }

    pub(super) fn view(self) -> AnyView {
        let mut formats = vec![option("", "Detect automatically")];
        formats.extend(ImportFormat::ALL.map(|format| option(format.as_str(), format.label())));
        let mut decodings = vec![option("", "Detect automatically")];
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
