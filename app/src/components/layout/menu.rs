//! A menu button with keyboard support (arrows, Home, End, Escape). Focus returns to the button on close, and the list
//! is mounted only while it is open.

use crate::data::BoxedView;
use leptos::prelude::*;
use leptos::{ev, html};
use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement, Node};

#[derive(Clone, Copy)]
pub(crate) enum MenuAction {
    /// Navigates to this path.
    Link(Signal<String>),
    /// Downloads the file at this path.
    Download(Signal<String>),
    /// Runs a callback on the current page.
    Run(Callback<()>),
}

/// A label and its action.
pub(crate) type MenuEntry = (&'static str, MenuAction);

#[derive(Clone, Copy)]
struct Menu {
    open: RwSignal<bool>,
    container: NodeRef<html::Div>,
    button: NodeRef<html::Button>,
    list: NodeRef<html::Ul>,
}

/// Renders a button with the given classes and content, and its menu. `label` is the menu's accessible name.
/// `description` appears above the entries unless it is empty.
pub(crate) fn menu(
    label: &'static str,
    (class, content): (&'static str, AnyView),
    description: Signal<String>,
    entries: Vec<MenuEntry>,
) -> AnyView {
    let menu =
        Menu { open: RwSignal::new(false), container: NodeRef::new(), button: NodeRef::new(), list: NodeRef::new() };
    Effect::new(move |_| {
        if let Some(list) = menu.list.get() {
            focus(list.first_element_child());
        }
    });
    let entries = move || entries.iter().map(|(text, action)| menu.entry(text, *action)).collect_view();
    let list = move || {
        view! {
            <div class="menu">
                <p class="menu-about">{move || description.get()}</p>
                <ul node_ref=menu.list role="menu" aria-label=label>{entries()}</ul>
            </div>
        }
    };
    view! {
        <div
            node_ref=menu.container
            class="menu-around"
            on:keydown=move |event| menu.on_keydown(&event)
            on:focusout=move |event| menu.on_focus_out(&event)
        >
            <button
                node_ref=menu.button
                type="button"
                class=class
                aria-haspopup="menu"
                aria-expanded=move || menu.open.get().to_string()
                on:click=move |_| menu.open.update(|open| *open = !*open)
            >
                {content}
            </button>
            {move || menu.open.get().then(&list)}
        </div>
    }
    .boxed()
}

impl Menu {
    fn entry(self, text: &'static str, action: MenuAction) -> AnyView {
        // Safari focuses a clicked element only if it has a tabindex. Without one, the menu would close before the
        // click.
        match action {
            MenuAction::Link(href) => view! {
                <li role="none">
                    <a role="menuitem" tabindex="-1" class="menu-item" href=move || href.get() on:click=move |_| self.close()>{text}</a>
                </li>
            }
            .boxed(),
            MenuAction::Download(href) => view! {
                <li role="none">
                    <a role="menuitem" tabindex="-1" class="menu-item" href=move || href.get() download="" rel="external" on:click=move |_| self.close()>{text}</a>
                </li>
            }
            .boxed(),
            MenuAction::Run(callback) => view! {
                <li role="none">
                    <button
                        type="button"
                        role="menuitem"
                        tabindex="-1"
                        class="menu-item"
                        on:click=move |_| {
                            self.close();
                            callback.try_run(());
                        }
                    >
                        {text}
                    </button>
                </li>
            }
            .boxed(),
        }
    }

    fn close(self) {
        self.open.set(false);
        if let Some(button) = self.button.get_untracked() {
            let _ = button.focus();
        }
    }

    fn on_keydown(self, event: &ev::KeyboardEvent) {
        let key = event.key();
        match (self.open.get_untracked(), key.as_str()) {
            (true, "Escape") => self.close(),
            (true, "ArrowDown" | "ArrowUp" | "Home" | "End") => self.move_focus(event, &key),
            (false, "ArrowDown") => self.open.set(true),
            _ => return,
        }
        event.prevent_default();
    }

    fn move_focus(self, event: &ev::KeyboardEvent, key: &str) {
        let Some(list) = self.list.get_untracked() else { return };
        let target = event.target().and_then(|target| target.dyn_into::<Element>().ok());
        let item = target.and_then(|element| element.closest("li").ok().flatten());
        focus(match key {
            "ArrowDown" => item.and_then(|item| item.next_element_sibling()).or_else(|| list.first_element_child()),
            "ArrowUp" => item.and_then(|item| item.previous_element_sibling()).or_else(|| list.last_element_child()),
            "End" => list.last_element_child(),
            _ => list.first_element_child(),
        });
    }

    /// Closes the menu when focus moves outside it.
    fn on_focus_out(self, event: &ev::FocusEvent) {
        let next_focus = event.related_target().and_then(|target| target.dyn_into::<Node>().ok());
        let inside = self
            .container
            .get_untracked()
            .is_some_and(|container| next_focus.is_some() && container.contains(next_focus.as_ref()));
        if !inside {
            self.open.set(false);
        }
    }
}

/// Focuses the link or button inside a menu entry.
fn focus(entry: Option<Element>) {
    let inner = entry.and_then(|entry| entry.first_element_child());
    if let Some(inner) = inner.and_then(|inner| inner.dyn_into::<HtmlElement>().ok()) {
        let _ = inner.focus();
    }
}
