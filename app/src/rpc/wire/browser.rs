//! Sends a call from the browser.

use super::{decode_error, network_error};
use crate::error::AppError;
use crate::session::Session;
use leptos::prelude::{untrack, window};
use quorate_domain::{Problem, ProblemKind};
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
static SESSION: Cell<Option<Session>> = const { Cell::new(None) };
}

/// Records the user's input for as long as the tab is open.
pub(crate) fn track_input() {
    let listener = Closure::<dyn Fn()>::new(|| LAST_INPUT.set(js_sys::Date::now())).into_js_value();
    for name in ["click", "input", "keydown", "pointerdown", "popstate", "wheel"] {
        // In the capture phase, no handler can hide the event.
        let _ = window().add_event_listener_with_callback_and_bool(name, listener.unchecked_ref(), true);
    }
}

/// Lets calls detect the end of `session`, and stop after it.
pub(crate) fn track_session(session: Session) {
    SESSION.set(Some(session));
}

/// Returns whether the response is a success, and its body. `role` is the one that the call declares.
pub(in crate::rpc) fn post(path: &'static str, role: &str, body: serde_json::Result<String>) -> ResponseFuture {
    let session = SESSION.get().filter(|_| role != "anyone");
    Box::pin(SendWrapper::new(async move {
        let body = body.map_err(|_| decode_error())?;
        let is_active = js_sys::Date::now() - LAST_INPUT.get() < ACTIVE_MILLIS;

        // A user who has logged in again in another tab can still save a draft in this one.
        if let Some(session) = session
            && untrack(|| session.has_ended())
            && (!is_active || session.query_session_ended().await)
        {
            return Err(
                Problem::new(ProblemKind::Unauthenticated, "You are not logged in, or the session ended").into()
            );
        }

        let (status, text) = fetch(path, body, is_active).await.map_err(|_| network_error())?;
        // A hidden tab has no event stream that would report the end.
        if let Some(session) = session.filter(|_| status == ProblemKind::Unauthenticated.status()) {
            session.recheck();
        }
        Ok(((200..300).contains(&status), text))
    }))
}

async fn fetch(path: &str, body: String, is_active: bool) -> Result<(u16, String), JsValue> {
    let headers = web_sys::Headers::new()?;
    headers.set("content-type", "application/json")?;
    headers.set(crate::rpc::USER_ACTIVE_HEADER, if is_active { "true" } else { "false" })?;

    let init = web_sys::RequestInit::new();
    init.set_method("POST");
    init.set_headers(&headers);
    init.set_body(&body.into());

    let response: web_sys::Response =
        JsFuture::from(window().fetch_with_str_and_init(path, &init)).await?.dyn_into()?;
    let text = JsFuture::from(response.text()?).await?;
    Ok((response.status(), text.as_string().unwrap_or_default()))
}
