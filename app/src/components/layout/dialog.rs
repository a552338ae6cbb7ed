//! A modal dialog built on the native `<dialog>` element, which traps focus, closes on Esc and restores focus. The
//! content is mounted only while the dialog is open.

use crate::data::BoxedView;
use leptos::html;
use leptos::prelude::*;

/// `open` is a two-way binding: closing the dialog sets it to false.
#[component]
pub(crate) fn Dialog(open: RwSignal<bool>, #[prop(into)] title: Signal<String>, children: ChildrenFn) -> AnyView {
    let element = NodeRef::<html::Dialog>::new();
    Effect::new(move |_| {
        let should_open = open.get();
        if let Some(dialog) = element.get() {
            match (should_open, dialog.open()) {
                (true, false) => {
                    let _ = dialog.show_modal();
                }
                (false, true) => dialog.close(),
                _ => {}
            }
        }
    });
    // The close event arrives one frame late, when the dialog may already have been reopened.
    let on_close = move |_: leptos::ev::Event| {
        if !element.try_get_untracked().flatten().is_some_and(|dialog| dialog.open()) {
            open.set(false);
        }
    };
    view! {
        <dialog node_ref=element class="dialog" aria-label=move || title.get() on:close=on_close>
            {move || {
                open.get().then(|| view! { <h2 class="dialog-title">{move || title.get()}</h2> {children()} })
            }}
        </dialog>
    }
    .boxed()
}

/// Returns an `open` signal that is true while `selected` is `Some`. Closing the dialog clears `selected`.
pub(crate) fn dialog_open_signal<T: Clone + Send + Sync + 'static>(selected: RwSignal<Option<T>>) -> RwSignal<bool> {
    let open = RwSignal::new(false);
    // Set a signal only if its value changes. `set` always notifies, so the two effects would otherwise loop forever.
    Effect::new(move |_| {
        let should_open = selected.with(Option::is_some);
        if open.get_untracked() != should_open {
            open.set(should_open);
        }
    });
    Effect::new(move |_| {
        if !open.get() && selected.with_untracked(Option::is_some) {
            selected.set(None);
        }
    });
    open
}
