//! A radio group with a description per option. A disabled option explains why it cannot be selected.

use super::field::bind_checked;
use super::saved_input::remember;
use crate::data::BoxedView;
use leptos::prelude::*;

pub(crate) struct RadioOption {
    pub(crate) value: String,
    pub(crate) label: AnyView,
    pub(crate) note: AnyView,
    /// Whether the option cannot be selected. If true, `note` must give the reason.
    pub(crate) disabled: bool,
}

/// Renders a group of radio buttons. `legend` labels the group for screen readers.
pub(crate) fn radio_group(
    legend: &'static str,
    name: &'static str,
    value: RwSignal<String>,
    options: Vec<RadioOption>,
    error: Signal<Option<String>>,
) -> AnyView {
    let enabled: Vec<String> =
        options.iter().filter(|option| !option.disabled).map(|option| option.value.clone()).collect();
    remember(legend, value, move |option| enabled.contains(option));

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
                        node_ref=bind_checked(selected, choose)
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
