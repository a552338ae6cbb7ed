//! Coloured boxes with an icon, for warnings and status messages.

use super::badge::Tone;
use crate::data::BoxedView;
use leptos::prelude::*;

/// A note with a title. `role` and `label` are for screen readers.
#[component]
pub(crate) fn Note(
    tone: Tone,
    #[prop(into)] title: String,
    #[prop(optional)] role: Option<&'static str>,
    #[prop(optional)] label: Option<&'static str>,
    children: Children,
) -> AnyView {
    view! {
        <div class=format!("note {}", tone.class()) role=role aria-label=label>
            {tone.icon().view()}
            <div><p class="note-title">{title}</p>{children()}</div>
        </div>
    }
    .boxed()
}

/// A note that consists of one paragraph.
pub(crate) fn text_note(tone: Tone, text: impl Into<String>) -> AnyView {
    let text: String = text.into();
    view! { <div class=format!("note {}", tone.class())>{tone.icon().view()}<p>{text}</p></div> }.boxed()
}
