//! The current time on a page.
//!
//! The first render uses the server's time, both on the server and in the browser. After that, the browser's clock is
//! offset to match the server's, so that a wrong client clock does not distort relative times.

use leptos::prelude::*;
use quorate_domain::Timestamp;
use std::time::Duration;
use wasm_bindgen::JsValue;
use wasm_bindgen_futures::JsFuture;

/// The page's estimate of the console's time. It ticks once a second.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    now: RwSignal<Timestamp>,
    /// Console time minus browser time, in milliseconds. `None` before hydration.
    offset: RwSignal<Option<i64>>,
}

impl Clock {
    /// Provides a clock that starts at the time of the server-side render.
    pub(crate) fn provide() -> Self {
        let rendered_at = SharedValue::new(server_now).into_inner();
        let clock = Self { now: RwSignal::new(rendered_at), offset: RwSignal::new(None) };
        provide_context(clock);
        Effect::new(move |_| {
            clock.sync(rendered_at);
            set_interval(move || clock.tick(), Duration::from_secs(1));
        });
        clock
    }

    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// Returns the current time. Reactive readers are notified every second.
    pub(crate) fn now(self) -> Timestamp {
        self.now.get()
    }

    /// Adjusts the clock offset from a message that the console sent at `at`. Network delay only reduces the observed
    /// offset, so the largest observed offset is the most accurate.
    pub(crate) fn sync(self, at: Timestamp) {
        let observed = at.0 - browser_now();
        let current = self.offset.get_untracked();
        if current.is_none_or(|current| observed > current) {
            self.offset.set(Some(observed));
            self.tick();
        }
    }

    fn tick(self) {
        let now = Timestamp(browser_now() + self.offset.get_untracked().unwrap_or(0));
        // Never move backwards: a decreasing age looks like a bug.
        if now > self.now.get_untracked() {
            self.now.set(now);
        }
    }
}

/// Waits for `time`. Works only in the browser.
pub(crate) async fn sleep(time: Duration) {
    let timer = js_sys::Promise::new(&mut |resolve, _| {
        let resolve = move || {
            let _ = resolve.call0(&JsValue::UNDEFINED);
        };
        set_timeout(resolve, time);
    });
    let _ = JsFuture::from(timer).await;
}

/// The browser's own clock in milliseconds, for measuring durations.
pub(crate) fn browser_now() -> i64 {
    js_sys::Date::now() as i64
}

#[cfg(feature = "ssr")]
fn server_now() -> Timestamp {
    use_context::<std::sync::Arc<dyn crate::rpc::Backend>>().map_or(Timestamp(0), |backend| backend.now())
}

#[cfg(not(feature = "ssr"))]
fn server_now() -> Timestamp {
    Timestamp(0)
}
