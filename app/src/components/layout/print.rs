//! Printing of plans. Collapsed sections are expanded for printing and restored afterwards.
//!
//! The layout is in `style/_print.scss`. The print header appears only on paper, because the screen shows the same
//! information elsewhere.

use crate::clock::Clock;
use crate::components::forms::{Button, ButtonVariant};
use crate::data::BoxedView;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::Timestamp;

const COLLAPSED_SELECTOR: &str = "main details:not([open])";
const EXPANDED_SELECTOR: &str = "main details[data-printed]";

/// Expands all `<details>` elements before printing and collapses them again afterwards.
pub(crate) fn expand_details_on_print() {
    Effect::new(move |_| {
        let before = window_event_listener_untyped("beforeprint", |_| expand_all_details());
        let after = window_event_listener_untyped("afterprint", |_| collapse_printed_details());
        on_cleanup(move || {
            before.remove();
            after.remove();
        });
    });
}

fn expand_all_details() {
    // An opened element no longer matches the selector, so the loop terminates.
    while let Ok(Some(details)) = document().query_selector(COLLAPSED_SELECTOR) {
        let _ = details.set_attribute("data-printed", "");
        if details.set_attribute("open", "").is_err() {
            return;
        }
    }
}

fn collapse_printed_details() {
    while let Ok(Some(details)) = document().query_selector(EXPANDED_SELECTOR) {
        let _ = details.remove_attribute("open");
        if details.remove_attribute("data-printed").is_err() {
            return;
        }
    }
}

pub(crate) fn print_button() -> AnyView {
    let print = Callback::new(|()| {
        let _ = window().print();
    });
    view! { <Button label="Print" variant=ButtonVariant::Bare on_press=print/> }.boxed()
}

/// The header of a printed plan: cluster, digest, user and time. `actor` is a label such as "Reviewed by" and a user
/// name. `at` defaults to now.
pub(crate) fn print_header(
    cluster: String,
    digest: String,
    actor: (&'static str, String),
    at: Option<Timestamp>,
) -> AnyView {
    let at = at.unwrap_or_else(|| untrack(|| Clock::get().now()));
    let line = |name: &'static str, value: String| {
        let value = if value.is_empty() { "–".to_owned() } else { value };
        view! { <div><dt>{name}</dt><dd>{value}</dd></div> }.boxed()
    };
    view! {
        <dl class="print-head">
            {line("Cluster", cluster)}
            {line("Plan", digest)}
            {line(actor.0, actor.1)}
            {move || line("Time", crate::format::time(at))}
            {line("Printed by", untrack(|| Session::get().name()))}
        </dl>
    }
    .boxed()
}
