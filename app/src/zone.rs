//! The time zone of displayed times: the browser's, unless the user has selected UTC.
//!
//! The server does not know the browser's zone, so it renders UTC, and so does hydration. The zone changes afterwards,
//! which updates every view that formatted a time in a closure or memo. Offsets come from JavaScript's `Date`, so the
//! wasm needs no time zone database.

use leptos::prelude::*;
use quorate_domain::Timestamp;
use wasm_bindgen::JsValue;

/// The `localStorage` item that exists if the user has selected UTC.
const UTC_STORAGE_KEY: &str = "quorate-utc";

thread_local! {
    // Not a context, because event handlers and background tasks also format times.
    static USE_LOCAL_ZONE: ArcRwSignal<bool> = ArcRwSignal::new(false);
}

/// Applies the stored choice after hydration.
pub(crate) fn restore() {
    Effect::new(move |_| {
        let utc = storage().and_then(|storage| storage.get_item(UTC_STORAGE_KEY).ok().flatten());
        USE_LOCAL_ZONE.with(|signal| signal.set(utc.is_none()));
    });
}

/// Applies and stores a choice. Works only in the browser.
pub(crate) fn select(local: bool) {
    USE_LOCAL_ZONE.with(|signal| signal.set(local));
    if let Some(storage) = storage() {
        let _ = if local { storage.remove_item(UTC_STORAGE_KEY) } else { storage.set_item(UTC_STORAGE_KEY, "true") };
    }
}

/// Whether times are shown in the browser's zone. Reactive readers are notified of a change.
pub(crate) fn is_local() -> bool {
    cfg!(feature = "hydrate") && USE_LOCAL_ZONE.with(|signal| signal.get())
}

/// The minutes by which the selected zone is ahead of UTC at the time `at`.
pub(crate) fn offset_minutes(at: Timestamp) -> i64 {
    if !is_local() {
        return 0;
    }
    let minutes_behind = js_sys::Date::new(&JsValue::from_f64(at.0 as f64)).get_timezone_offset() as i64;
    -minutes_behind
}

fn storage() -> Option<web_sys::Storage> {
    window().local_storage().ok()?
}
