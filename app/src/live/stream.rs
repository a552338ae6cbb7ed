//! The browser tab's EventSource. It is closed while the tab is hidden, because browsers allow only six connections per
//! origin. `LiveStore` applies the received messages.

use super::message::Decoder;
use super::{LiveStore, StreamState, Subscription};
use crate::routes;
use leptos::prelude::*;
use leptos::task::spawn_local;
use send_wrapper::SendWrapper;
use std::time::Duration;
use wasm_bindgen::JsCast;
use wasm_bindgen::closure::Closure;
use web_sys::{Event, EventSource, MessageEvent, VisibilityState};

/// SSE event names: the `type` of each message.
pub(super) const SSE_EVENT_NAMES: [&str; 18] = [
    "delta",
    "hello",
    "cluster",
    "cluster_gone",
    "cluster_event",
    "operation",
    "approval",
    "output",
    "journal",
    "snapshot",
    "snapshot_gone",
    "keys",
    "host_changed",
    "host_sweep",
    "console_backups",
    "findings",
    "alert_count",
    "goodbye",
];
/// The delay before reconnecting after the server refused the stream.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// An open event stream. The connection is closed on drop.
pub(super) struct Stream {
    source: EventSource,
    _on_message: Closure<dyn FnMut(MessageEvent)>,
    _on_error: Closure<dyn FnMut(Event)>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.source.set_onerror(None);
        self.source.close();
    }
}

/// Opens the stream, and closes and reopens it as the tab's visibility changes.
pub(super) fn start(live: LiveStore) {
    let on_visibility_change = Closure::<dyn FnMut()>::new(move || {
        if is_tab_hidden() {
            live.stream.set_value(None);
            live.interrupted.set_value(true);
            live.state.set(StreamState::Paused);
        } else {
            open(live);
        }
    });
    let _ =
        document().add_event_listener_with_callback("visibilitychange", on_visibility_change.as_ref().unchecked_ref());
    // The listener must live as long as the tab.
    on_visibility_change.forget();
    if !is_tab_hidden() {
        open(live);
    }
}

fn is_tab_hidden() -> bool {
    document().visibility_state() == VisibilityState::Hidden
}

/// Opens or reopens the stream with the current subscription.
pub(super) fn open(live: LiveStore) {
    if !live.session.is_active() || live.state.get_untracked() == StreamState::Ended {
        return;
    }
    live.stream.set_value(None);
    live.state.set(StreamState::Connecting);
    live.active_subscription.set_value(live.subscription.get_value());
    let url = live.subscription.with_value(|subscription| match subscription {
        Some(Subscription::Output(operation, after)) => {
            format!("/events?deltas=true&operation={operation}&after={after}")
        }
        Some(Subscription::Journals(cluster)) => format!("/events?deltas=true&journals={cluster}"),
        Some(Subscription::Keys(cluster, prefix)) => {
            format!("/events?deltas=true&keys={cluster}&key_prefix={}", routes::escape(&prefix.to_string()))
        }
        None => "/events?deltas=true".to_owned(),
    });
    let Ok(source) = EventSource::new(&url) else { return schedule_reconnect(live) };
    let mut decoder = Decoder::default();
    let message = Closure::<dyn FnMut(MessageEvent)>::new(move |event: MessageEvent| {
        let parsed = event.data().as_string().and_then(|text| decoder.decode(&event.type_(), &text));
        if let Some(message) = parsed {
            live.apply(message);
        }
    });
    for name in SSE_EVENT_NAMES {
        let _ = source.add_event_listener_with_callback(name, message.as_ref().unchecked_ref());
    }
    let error_source = source.clone();
    let error = Closure::<dyn FnMut(Event)>::new(move |_| {
        live.interrupted.set_value(true);
        live.state.set(StreamState::Lost);
        // The browser reconnects after a network error, but not after the server refused the stream.
        if error_source.ready_state() == EventSource::CLOSED {
            schedule_reconnect(live);
        }
    });
    source.set_onerror(Some(error.as_ref().unchecked_ref()));
    live.stream.set_value(Some(SendWrapper::new(Stream { source, _on_message: message, _on_error: error })));
}

/// Reconnects after a delay, unless the session has ended. The session is checked twice, because the `Ended` state is
/// final and a false positive would never be corrected.
pub(super) fn schedule_reconnect(live: LiveStore) {
    set_timeout(
        move || {
            spawn_local(async move {
                if live.session.query_session_ended().await && live.session.refresh_session_ended().await {
                    live.state.set(StreamState::Ended);
                } else if is_tab_hidden() {
                    live.state.set(StreamState::Paused);
                } else {
                    open(live);
                }
            });
        },
        RETRY_DELAY,
    );
}
