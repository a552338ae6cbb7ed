//! Times, with the exact time in `datetime` and in the tooltip. The text starts at the server-rendered value, and is
//! updated from the console's clock and the selected time zone.

use crate::clock::Clock;
use crate::data::{BoxedView, memo};
use crate::format;
use leptos::prelude::*;
use quorate_domain::Timestamp;

/// Renders "4 min ago".
pub(crate) fn ago(at: Timestamp) -> AnyView {
    time_tag(at, |at, now| format::ago(now.since(at)))
}

/// Renders "4 min", for narrow columns.
pub(crate) fn age(at: Timestamp) -> AnyView {
    time_tag(at, |at, now| format::age(now.since(at)))
}

/// Renders "in 4 min".
pub(crate) fn until(at: Timestamp) -> AnyView {
    time_tag(at, |at, now| format::until(at.since(now)))
}

/// Renders the date and time, such as `2026-11-23 19:17:02 UTC+01:00`.
pub(crate) fn absolute(at: Timestamp) -> AnyView {
    view! { <time datetime=at.to_rfc3339()>{move || format::time(at)}</time> }.boxed()
}

/// Renders the time of day, such as `08:04:17.123`. The tooltip includes the date.
pub(crate) fn clock_time(at: Timestamp) -> AnyView {
    let text = move || format!("{}.{:03}", format::time(at).get(11..19).unwrap_or_default(), at.0.rem_euclid(1000));
    view! { <time datetime=at.to_rfc3339() title={move || format::time(at)}>{move || text()}</time> }.boxed()
}

fn time_tag(at: Timestamp, format_text: fn(Timestamp, Timestamp) -> String) -> AnyView {
    let clock = Clock::get();
    // The memo updates the text node only when the text changes, not every second.
    let text = memo(move || format_text(at, clock.now()));
    view! { <time datetime=at.to_rfc3339() title={move || format::time(at)}>{move || text.get()}</time> }.boxed()
}
