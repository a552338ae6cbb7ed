//! Short success notifications. They use `aria-live="polite"` and disappear automatically, so a toast must never be the
//! only report of an error.

use crate::data::BoxedView;
use leptos::prelude::*;
use std::time::Duration;

const TOAST_DURATION: Duration = Duration::from_secs(5);

/// The visible toasts by ID, and the last ID that was assigned.
#[derive(Clone, Copy)]
pub(crate) struct Toasts(RwSignal<Vec<(u32, String)>>, StoredValue<u32>);

impl Toasts {
    pub(crate) fn provide() -> Self {
        let toasts = Self(RwSignal::new(Vec::new()), StoredValue::new(0));
        provide_context(toasts);
        toasts
    }

    pub(crate) fn get() -> Self {
        expect_context()
    }

    pub(crate) fn show(self, text: impl Into<String>) {
        self.1.update_value(|n| *n += 1);
        let id = self.1.get_value();
        let text = text.into();
        self.0.update(|toasts| toasts.push((id, text)));
        set_timeout(move || self.0.update(|toasts| toasts.retain(|(toast_id, _)| *toast_id != id)), TOAST_DURATION);
    }
}

#[component]
pub(crate) fn ToastList() -> AnyView {
    let toasts = Toasts::get();
    view! {
        <div class="toasts" role="status" aria-live="polite">
            {move || toasts.0.get().into_iter().map(|(_, text)| view! { <p class="toast">{text}</p> }).collect_view()}
        </div>
    }
    .boxed()
}
