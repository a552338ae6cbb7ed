//! The question that an ambiguous file or list raises, and the readings that the user has selected.

use super::button::{Button, ButtonVariant};
use crate::components::RequestTask;
use crate::components::display::{Note, Tone};
use crate::data::{BoxedView, memo};
use leptos::prelude::*;
use quorate_domain::reading::Reading;

/// The cause of a doubt, and the possible readings.
type Question = (String, Vec<Reading>);

/// The selected readings, at most one for each parameter.
#[derive(Clone, Copy)]
pub(crate) struct Readings(RwSignal<Vec<Reading>>);

impl Readings {
    pub(crate) fn new() -> Self {
        Self(RwSignal::new(Vec::new()))
    }

    pub(crate) fn get(self) -> Vec<Reading> {
        self.0.try_get().unwrap_or_default()
    }

    /// Forgets the readings, which apply only to the input that raised their questions.
    pub(crate) fn clear(self) {
        if self.0.try_with_untracked(Vec::is_empty) == Some(false) {
            self.0.set(Vec::new());
        }
    }

    pub(crate) fn forget(self, parameter: &str) {
        self.0.update(|selected| selected.retain(|reading| reading.parameter != parameter));
    }

    /// Renders the error of an upload's file, as a question if the console offers readings.
    pub(crate) fn upload_view(self, task: RequestTask, on_change: Callback<()>) -> AnyView {
        let question = memo(move || {
            task.problem
                .get()
                .filter(|problem| !problem.readings.is_empty())
                .map(|problem| (problem.title, problem.readings))
        });
        let error = task.field_error("file");
        view! {
            <p class="field-error" role="alert">{move || error.get().filter(|_| question.with(Option::is_none))}</p>
            {self.view(question, on_change)}
        }
        .into_any()
    }

    /// Renders the open question and the selected readings. `on_change` should read the input again.
    pub(crate) fn view(self, question: Memo<Option<Question>>, on_change: Callback<()>) -> AnyView {
        let button = move |reading: Reading| {
            let label = reading.label.clone();
            let select = Callback::new(move |()| {
                self.0.update(|selected| {
                    selected.retain(|other| other.parameter != reading.parameter);
                    selected.push(reading.clone());
                });
                on_change.try_run(());
            });
            view! { <Button label=label on_press=select/> }
        };
        let question = move || {
            question.get().map(|(cause, readings)| {
                let buttons = readings.into_iter().map(button).collect_view();
                view! {
                    <Note tone=Tone::Risk title="Select a reading" role="group" label="Readings">
                        <p role="alert">{cause}</p>
                        <div class="form-actions">{buttons}</div>
                    </Note>
                }
            })
        };
        let reset = Callback::new(move |()| {
            self.clear();
            on_change.try_run(());
        });
        let selected = move || {
            let labels: Vec<String> = self.get().into_iter().map(|reading| reading.label).collect();
            (!labels.is_empty()).then(|| {
                view! {
                    <p>
                        {format!("Selected: {} ", labels.join(" · "))}
                        <Button label="Change" variant=ButtonVariant::Bare on_press=reset/>
                    </p>
                }
            })
        };
        view! {
            {move || selected()}
            {move || question()}
        }
        .boxed()
    }
}
