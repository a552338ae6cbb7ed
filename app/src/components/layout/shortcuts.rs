//! Global keyboard shortcuts and the help dialog that `?` opens.
//!
//! Shortcuts never intercept typing. Every shortcut in the app must be listed in the dialog.

use super::dialog::Dialog;
use crate::data::BoxedView;
use crate::session::Session;
use leptos::ev;
use leptos::prelude::*;
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement};

/// Key combinations and their descriptions.
const SHORTCUTS: [(&[&str], &str); 9] = [
    (&["Ctrl K", "⌘ K"], "Go to a cluster, host or page, or start an action"),
    (&["/"], "Filter or search the current list"),
    (&["?"], "Show keyboard shortcuts"),
    (&["Esc"], "Close a dialog, menu or search results"),
    (&["↑", "↓", "Home", "End"], "Move through a menu, the command palette or the key list"),
    (&["←", "→"], "Collapse or expand a folder"),
    (&["Enter"], "Open the selected item"),
    (&["Ctrl S", "⌘ S"], "Save the edited value"),
    (&["Tab"], "Move to the next button, link or field; the first link on each page skips the navigation"),
];

#[derive(Clone, Copy)]
pub(crate) struct Shortcuts {
    open: RwSignal<bool>,
    session: Session,
}

impl Shortcuts {
    /// Creates the dialog state and registers the global key listener.
    pub(crate) fn provide() -> Self {
        let shortcuts = Self { open: RwSignal::new(false), session: Session::get() };
        Effect::new(move |_| {
            let handle = window_event_listener(ev::keydown, move |event| shortcuts.on_keydown(&event));
            on_cleanup(move || handle.remove());
        });
        shortcuts
    }

    pub(crate) fn show(self) {
        self.open.set(true);
    }

    fn on_keydown(self, event: &ev::KeyboardEvent) {
        let has_modifier = event.ctrl_key() || event.meta_key() || event.alt_key();
        if has_modifier || event.default_prevented() || !self.session.is_active() || is_input_captured(event) {
            return;
        }
        match event.key().as_str() {
            "?" => self.show(),
            "/" if focus_search() => {}
            _ => return,
        }
        event.prevent_default();
    }
}

/// Whether the user is typing in a field or a dialog is open. Dialogs handle their own keys.
fn is_input_captured(event: &ev::KeyboardEvent) -> bool {
    let target = event.target().and_then(|target| target.dyn_into::<Element>().ok());
    let editable = "input, textarea, select, [contenteditable], value-editor";
    let typing = target.is_some_and(|element| element.closest(editable).ok().flatten().is_some());
    typing || document().query_selector("dialog[open]").ok().flatten().is_some()
}

/// Focuses the page's first search field. Returns false if there is none.
fn focus_search() -> bool {
    let element = document().query_selector("main input[type=search]").ok().flatten();
    element.and_then(|field| field.dyn_into::<HtmlElement>().ok()).is_some_and(|field| field.focus().is_ok())
}

#[component]
pub(crate) fn ShortcutsDialog(shortcuts: Shortcuts) -> AnyView {
    let lines = || {
        let line = |(keys, description): &(&'static [&'static str], &'static str)| {
            let keys = keys.iter().map(|key| view! { <kbd>{*key}</kbd>" " }.into_any()).collect_view();
            view! { <div><dt>{keys}</dt><dd>{*description}</dd></div> }.boxed()
        };
        SHORTCUTS.iter().map(line).collect_view()
    };
    view! {
        <Dialog open=shortcuts.open title="Keyboard shortcuts">
            <dl class="shortcuts">{lines()}</dl>
        </Dialog>
    }
    .boxed()
}
