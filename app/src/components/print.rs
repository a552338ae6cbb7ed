//! Plans on paper. Invariant: what is printed is all of it: folds are open while a print is made and as they were after it; how it
//! looks is `style/_print.scss`. The head stands on paper alone, because on the screen the page says the same elsewhere.

use super::button::{Button, Look};
use crate::{clock::Clock, data::Boxed, session::Session};
use leptos::prelude::*;
use quorate_domain::Timestamp;

const FOLDED: &str = "main details:not([open])";
const OPENED: &str = "main details[data-printed]";

/// Opens folds for a print, and closes them after it.
pub(crate) fn watch_prints() {
    Effect::new(move |_| {
        let before = window_event_listener_untyped("beforeprint", |_| unfold());
        let after = window_event_listener_untyped("afterprint", |_| fold());
        on_cleanup(move || {
            before.remove();
            after.remove();
        });
    });
}

fn unfold() {
    // Each one that was found is open from then on, so that this ends.
    while let Ok(Some(fold)) = document().query_selector(FOLDED) {
        let _ = fold.set_attribute("data-printed", "");
        if fold.set_attribute("open", "").is_err() {
            return;
        }
    }
}

fn fold() {
    while let Ok(Some(fold)) = document().query_selector(OPENED) {
        let _ = fold.remove_attribute("open");
        if fold.remove_attribute("data-printed").is_err() {
            return;
        }
    }
}

/// The button.
pub(crate) fn print_button() -> AnyView {
    let print = Callback::new(|()| {
        let _ = window().print();
    });
    view! { <Button label="Print" look=Look::Bare on_press=print/> }.boxed()
}

/// What a sheet of paper has to say of a plan: of which cluster, which plan, who and when. `who` is what somebody did with it and the
/// name; without a moment it is now.
pub(crate) fn print_head(
    cluster: String,
    digest: String,
    who: (&'static str, String),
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
            {line(who.0, who.1)}
            {line("Time", at.to_utc_text())}
            {line("Printed by", untrack(|| Session::get().name()))}
        </dl>
    }
    .boxed()
}
