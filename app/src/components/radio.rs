//! One of a few, each with its words: for choices that need more than a line of a list. Invariant: what cannot be chosen says why, and is
//! never the chosen one by a press.

use super::field::checked_ref;
use crate::data::Boxed;
use leptos::prelude::*;

/// A line to choose.
pub(crate) struct RadioOption {
    /// What the value becomes.
    pub(crate) value: String,
    /// Its name.
    pub(crate) label: AnyView,
    /// What it means.
    pub(crate) note: AnyView,
    /// It cannot be chosen; the note says why.
    pub(crate) disabled: bool,
}

/// The lines; `legend` names them for those who cannot see them.
pub(crate) fn radio_group(
    legend: &'static str,
    name: &'static str,
    value: RwSignal<String>,
    options: Vec<RadioOption>,
    error: Signal<Option<String>>,
) -> AnyView {
    let option = |option: RadioOption| {
        let (own_value, new_value) = (option.value.clone(), option.value.clone());
        let selected = Signal::derive(move || value.with(|value| *value == own_value));
        let choose = Callback::new(move |checked: bool| {
            if checked {
                value.set(new_value.clone());
            }
        });
        view! {
            <div class="choice" class:choice-refused=option.disabled>
                <label class="check-box">
                    <input
                        node_ref=checked_ref(selected, choose)
                        type="radio"
                        name=name
                        value=option.value
                        disabled=option.disabled
                        checked=selected.get_untracked()
                        on:change=move |_| {
                            choose.try_run(true);
                        }
                    />
                    <span class="choice-name">{option.label}</span>
                </label>
                <div class="choice-note">{option.note}</div>
            </div>
        }
        .boxed()
    };
    let options = options.into_iter().map(option).collect_view();
    view! {
        <fieldset class="choice-list">
            <legend class="sr-only">{legend}</legend>
            {options}
        </fieldset>
        <p class="field-error" aria-live="polite">{move || error.get()}</p>
    }
    .boxed()
}
