//! Sends a call from the browser.

use super::{decode_error, network_error};
use crate::error::AppError;
use leptos::prelude::window;
use send_wrapper::SendWrapper;
use std::cell::Cell;
use std::pin::Pin;
use wasm_bindgen::closure::Closure;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;

type ResponseFuture = Pin<Box<dyn Future<Output = Result<(bool, String), AppError>> + Send>>;

const ACTIVE_MILLIS: f64 = 5000.0;

thread_local! {
static LAST_INPUT: Cell<f64> = const { Cell::new(0.0) };
}

/// Records the user's input for as long as the tab is open.
pub(crate) fn track_input() {
    let listener = Closure::<dyn Fn()>::new(|| LAST_INPUT.set(js_sys::Date::now())).into_js_value();
    for name in ["click", "input", "keydown", "pointerdown", "popstate", "wheel"] {
        // In the capture phase, no handler can hide the event.
        let _ = window().add_event_listener_with_callback_and_bool(name, listener.unchecked_ref(), true);
    }
}

/// Returns whether the response is a success, and its body.
pub(in crate::rpc) fn post(path: &'static str, body: serde_json::Result<String>) -> ResponseFuture {
    Box::pin(SendWrapper::new(async move {
        let body = body.map_err(|_| decode_error())?;
        fetch(path, body).await.map_err(|_| network_error())
    }))
}

async fn fetch(path: &str, body: String) -> Result<(bool, String), JsValue> {
    let headers = web_sys::Headers::new()?;
    headers.set("content-type", "application/json")?;
    let is_active = js_sys::Date::now() - LAST_INPUT.get() < ACTIVE_MILLIS;
    headers.set(crate::rpc::USER_ACTIVE_HEADER, if is_active { "true" } else { "false" })?;

    let init = web_sys::RequestInit::new();
    init.set_method("POST");
    init.set_headers(&headers);
    init.set_body(&body.into());

    let response: web_sys::Response =
        JsFuture::from(window().fetch_with_str_and_init(path, &init)).await?.dyn_into()?;
    let text = JsFuture::from(response.text()?).await?;
    Ok((response.ok(), text.as_string().unwrap_or_default()))
}
