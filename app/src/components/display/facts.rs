//! A definition list of labels and values.

use super::table::Cell;
use crate::data::BoxedView;
use leptos::prelude::*;

/// Renders (label, value) pairs. Values use the same `Cell` type as tables.
pub(crate) fn fact_list(facts: Vec<(&'static str, Cell)>) -> AnyView {
    let rows = facts
        .into_iter()
        .map(|(label, value)| view! { <div class="fact"><dt>{label}</dt><dd>{value.view()}</dd></div> }.boxed())
        .collect_view();
    view! { <dl class="facts">{rows}</dl> }.boxed()
}
