//! The heading of a panel.

use crate::data::Boxed;
use leptos::prelude::*;

/// Renders a panel's title with its action buttons.
pub(crate) fn panel_head(title: &'static str, actions: impl IntoView + 'static) -> AnyView {
    let actions = actions.into_any();
    view! { <div class="panel-head"><h2>{title}</h2><div class="page-actions">{actions}</div></div> }.boxed()
}
