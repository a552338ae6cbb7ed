//! The `<value-editor>` element of `public/editor.js`. A syntax is `json`, `yaml`, `toml`, or `any` for other text.

use crate::components::forms::select_options;
use crate::data::{BoxedView, load_script};
use leptos::prelude::*;

pub(super) fn syntax_options() -> Vec<(String, String)> {
    select_options(&[("any", "None"), ("json", "JSON"), ("yaml", "YAML"), ("toml", "TOML (only marks errors)")])
}

pub(super) fn value_editor(
    label: &'static str,
    hint: &'static str,
    text: RwSignal<String>,
    syntax: Signal<String>,
    error: Signal<Option<String>>,
) -> AnyView {
    Effect::new(|| load_script("/editor.js"));
    view! {
        <div class="field field-editor">
            <span class="editor-label">{label}</span>
            <value-editor
                data-label=label
                data-hint=hint
                data-syntax=move || syntax.get()
                data-error=move || error.get()
                prop:value=move || text.get()
                on:change=move |event: leptos::ev::Event| text.set(event_target_value(&event))
            ></value-editor>
            <p class="field-hint" hidden=hint.is_empty()>{hint}</p>
            <p class="field-error" aria-live="polite">{move || error.get()}</p>
        </div>
    }
    .boxed()
}

pub(super) fn value_viewer(text: String, syntax: &'static str) -> AnyView {
    Effect::new(|| load_script("/editor.js"));
    view! { <value-editor data-label="Value" data-syntax=syntax data-readonly="true" prop:value=text></value-editor> }
        .boxed()
}
