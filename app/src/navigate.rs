//! Going to another page from a callback, without a load. Invariant: requests for it may be made anywhere (after an
//! await, too); the router, whose handle belongs to one thread, is touched by one effect in the browser only. A page on which something
//! is not saved is asked before it is left, whichever link, callback or button of the browser leads away.

use leptos::{ev, prelude::*};
use leptos_router::{NavigateOptions, hooks::use_navigate};
use wasm_bindgen::{JsCast, JsValue};
use web_sys::Element;

/// The links that the router follows; the browser asks by itself before it loads another page.
const ROUTER_LINK_SELECTOR: &str = "a[href]:not([target]):not([download]):not([rel~=external])";

/// A page on which something can be typed that is not saved.
#[derive(Clone, Copy)]
struct GuardedPage {
    /// Whether something is.
    unsaved: RwSignal<bool>,
    /// Hears where somebody wants to go.
    on_blocked: Callback<String>,
    /// Says the page's address as it is now.
    current_url: Callback<(), String>,
}

/// The page that is asked before it is left, if it is one.
#[derive(Clone, Copy)]
pub(crate) struct NavigationGuard(StoredValue<Option<GuardedPage>>);

impl NavigationGuard {
    /// Makes it. Before the router: the window tells its listeners in the order in which they came (some browsers tell capturing ones no
    /// earlier), and once the router heard of the browser's Back the page is gone.
    pub(crate) fn provide() {
        let guard = Self(StoredValue::new(None));
        provide_context(guard);
        if cfg!(feature = "hydrate") {
            // For as long as the tab is open.
            window_event_listener(ev::popstate, move |event| guard.on_popstate(&event));
        }
    }

    /// Somebody went back or forward, and the browser is at that address already. Where the page stays, its own comes after that one, as if it
    /// was opened from there.
    fn on_popstate(self, event: &ev::Event) {
        let Some((current_url, path)) = self.unsaved_url().zip(browser_url()) else { return };
        if self.intercept(&path) {
            event.stop_immediate_propagation();
            if let Ok(history) = window().history() {
                let _ = history.push_state_with_url(&JsValue::NULL, "", Some(&current_url));
            }
        }
    }

    /// The address of the page, while something on it is not saved.
    fn unsaved_url(self) -> Option<String> {
        let page = self.0.get_value()?;
        if page.unsaved.try_get_untracked() == Some(true) { page.current_url.try_run(()) } else { None }
    }

    /// Whether somebody is asked before this page is left for `path`.
    fn intercept(self, path: &str) -> bool {
        self.unsaved_url().is_some_and(|current_url| leaves_page(&current_url, path))
            && self.0.get_value().is_some_and(|page| page.on_blocked.try_run(path.to_owned()).is_some())
    }
}

/// Where the browser is.
fn browser_url() -> Option<String> {
    let location = window().location();
    Some([location.pathname().ok()?, location.search().ok()?, location.hash().ok()?].concat())
}

/// Takes the page elsewhere.
#[derive(Clone, Copy)]
pub(crate) struct Navigator {
    requested: RwSignal<Option<(String, bool)>>,
    guard: NavigationGuard,
}

impl Navigator {
    /// Makes it; inside the router.
    pub(crate) fn provide() -> Self {
        let requested = RwSignal::new(None::<(String, bool)>);
        let navigate = use_navigate();
        Effect::new(move |_| {
            if let Some((path, replace)) = requested.get() {
                requested.set(None);
                navigate(&path, NavigateOptions { replace, scroll: !replace, ..NavigateOptions::default() });
            }
        });
        let navigator = Self { requested, guard: expect_context() };
        provide_context(navigator);
        navigator
    }

    /// The one of this page.
    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Goes to `path`, unless something would be lost by that.
    pub(crate) fn go(self, path: impl Into<String>) {
        let path = path.into();
        if !self.guard.intercept(&path) {
            self.requested.set(Some((path, false)));
        }
    }

    /// Goes to `path` in place of where the tab is: no page to go back to.
    pub(crate) fn replace(self, path: impl Into<String>) {
        self.requested.set(Some((path.into(), true)));
    }

    /// While `unsaved` is true nobody is taken to another page: `ask` hears where to instead, and `here` says the page's address. All are the
    /// page's, and end this with it.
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

    /// Hears of a click before the router does, which follows no link whose click was prevented.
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

/// Whether `path` is another page than the one at `here`, and not another place on it.
fn leaves_page(current_url: &str, path: &str) -> bool {
    let page = |path: &str| path.split(['?', '#']).next().unwrap_or_default().to_owned();
    !page(path).is_empty() && page(path) != page(current_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_or_fragment_change_stays_on_the_page() {
        let leaves = |path| leaves_page("/clusters/c-1/keys?key=b", path);
        assert!(leaves("/clusters/c-1") && leaves("/clusters/c-2/keys?key=a"));
        assert!(!leaves("/clusters/c-1/keys?key=a") && !leaves("?key=a") && !leaves("#main"));
    }
}
