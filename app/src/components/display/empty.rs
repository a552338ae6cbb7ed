//! The placeholder for an empty list, with a suggested next action.

use crate::data::BoxedView;
use leptos::prelude::*;

pub(crate) fn empty_state(title: &'static str, text: &'static str) -> AnyView {
    empty_state_with_action(title, text, ().into_any())
}

pub(crate) fn empty_state_with_action(title: &'static str, text: &'static str, action: AnyView) -> AnyView {
    view! {
        <div class="empty">
            <p class="empty-title">{title}</p>
            <p>{text}</p>
            {action}
        </div>
    }
    .boxed()
}
