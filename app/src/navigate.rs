//! Client-side navigation from callbacks, with a guard for unsaved changes.
//!
//! Navigation can be requested anywhere, including after an await. The router's handle is not `Send`, so only one
//! browser-side effect uses it. A page with unsaved changes can intercept links, callbacks and the browser's Back and
//! Forward buttons.

use leptos::ev;
use leptos::prelude::*;
use leptos_router::NavigateOptions;
use leptos_router::hooks::use_navigate;
use wasm_bindgen::{JsCast, JsValue};
use web_sys::Element;

/// Selects the links that the router handles. For other links, the browser shows its own `beforeunload` prompt.
const ROUTER_LINK_SELECTOR: &str = "a[href]:not([target]):not([download]):not([rel~=external])";

/// A page that can have unsaved changes.
#[derive(Clone, Copy)]
struct GuardedPage {
    unsaved: RwSignal<bool>,
    /// Receives the destination of a blocked navigation.
    on_blocked: Callback<String>,
    /// Returns the page's current URL.
    current_url: Callback<(), String>,
}

/// The currently guarded page, if any.
#[derive(Clone, Copy)]
pub(crate) struct NavigationGuard(StoredValue<Option<GuardedPage>>);

impl NavigationGuard {
    /// Must be called before the router is created. The window calls listeners in registration order (in some browsers,
    /// even capturing ones), and the page is unmounted as soon as the router sees a Back event.
    pub(crate) fn provide() {
        let guard = Self(StoredValue::new(None));
        provide_context(guard);
        if cfg!(feature = "hydrate") {
            // The listener lives as long as the tab.
            window_event_listener(ev::popstate, move |event| guard.on_popstate(&event));
        }
    }

    /// Handles Back and Forward, after the browser has already changed its URL. If navigation is blocked, the page's
    /// own URL is pushed onto the history again.
    fn on_popstate(self, event: &ev::Event) {
        let Some((current_url, path)) = self.unsaved_page_url().zip(browser_url()) else { return };
        if self.intercept(&path) {
            event.stop_immediate_propagation();
            if let Ok(history) = window().history() {
                let _ = history.push_state_with_url(&JsValue::NULL, "", Some(&current_url));
            }
        }
    }

    /// Returns the guarded page's URL if it has unsaved changes.
    fn unsaved_page_url(self) -> Option<String> {
        let page = self.0.get_value()?;
        if page.unsaved.try_get_untracked() == Some(true) { page.current_url.try_run(()) } else { None }
    }

    /// Returns true, and notifies the page, if navigation to `path` needs confirmation.
    fn intercept(self, path: &str) -> bool {
        self.unsaved_page_url().is_some_and(|current_url| leaves_page(&current_url, path))
            && self.0.get_value().is_some_and(|page| page.on_blocked.try_run(path.to_owned()).is_some())
    }
}

/// Returns the path, query and fragment in the address bar.
fn browser_url() -> Option<String> {
    let location = window().location();
    Some([location.pathname().ok()?, location.search().ok()?, location.hash().ok()?].concat())
}

#[derive(Clone, Copy)]
pub(crate) struct Navigator {
    pending_navigation: RwSignal<Option<(String, bool)>>,
    guard: NavigationGuard,
}

impl Navigator {
    /// Must be called inside the router.
    pub(crate) fn provide() -> Self {
        let pending_navigation = RwSignal::new(None::<(String, bool)>);
        let navigate = use_navigate();
        Effect::new(move |_| {
            if let Some((path, replace)) = pending_navigation.get() {
                pending_navigation.set(None);
                navigate(&path, NavigateOptions { replace, scroll: !replace, ..NavigateOptions::default() });
            }
        });
        let navigator = Self { pending_navigation, guard: expect_context() };
        provide_context(navigator);
        navigator
    }

    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Navigates to `path`, unless the guard intercepts it.
    pub(crate) fn go(self, path: impl Into<String>) {
        let path = path.into();
        if !self.guard.intercept(&path) {
            self.pending_navigation.set(Some((path, false)));
        }
    }

    /// Navigates to `path`, replacing the current history entry.
    pub(crate) fn replace(self, path: impl Into<String>) {
        self.pending_navigation.set(Some((path.into(), true)));
    }

    /// Blocks navigation while `unsaved` is true and passes the destination to `on_blocked` instead. `current_url`
    /// returns the page's URL. The guard ends when the page, which owns all three arguments, is unmounted.
    pub(crate) fn guard(
        self,
        unsaved: RwSignal<bool>,
        on_blocked: Callback<String>,
        current_url: Callback<(), String>,
    ) {
        self.guard.0.set_value(Some(GuardedPage { unsaved, on_blocked, current_url }));
        Effect::new(move |_| {
            let handle = window_event_listener(ev::beforeunload, move |event| {
                if unsaved.try_get_untracked() == Some(true) {
                    event.prevent_default();
                }
            });
            on_cleanup(move || handle.remove());
        });
    }

    /// Handles a click before the router does. The router ignores a click whose default action was prevented.
    pub(crate) fn on_click(self, event: &ev::MouseEvent) {
        let has_modifier = event.ctrl_key() || event.meta_key() || event.shift_key() || event.alt_key();
        if has_modifier || event.button() != 0 || event.default_prevented() {
            return;
        }
        let target = event.target().and_then(|target| target.dyn_into::<Element>().ok());
        let link = target.and_then(|element| element.closest(ROUTER_LINK_SELECTOR).ok().flatten());
        if link.and_then(|link| link.get_attribute("href")).is_some_and(|path| self.guard.intercept(&path)) {
            event.prevent_default();
        }
    }
}

/// Whether `path` is a different page from `current_url`, ignoring the query and fragment.
fn leaves_page(current_url: &str, path: &str) -> bool {
    let page = |path: &str| path.split(['?', '#']).next().unwrap_or_default().to_owned();
    !page(path).is_empty() && page(path) != page(current_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_only_the_url_query_or_fragment_does_not_count_as_leaving_the_page() {
        let leaves = |path| leaves_page("/clusters/c-1/keys?key=b", path);
        assert!(leaves("/clusters/c-1") && leaves("/clusters/c-2/keys?key=a"));
        assert!(!leaves("/clusters/c-1/keys?key=a") && !leaves("?key=a") && !leaves("#main"));
    }
}
