//! Panels and their headings.

use crate::data::BoxedView;
use leptos::prelude::*;

/// Renders a panel's title with its action buttons.
pub(crate) fn panel_head(title: &'static str, actions: impl IntoView + 'static) -> AnyView {
    let actions = actions.into_any();
    view! { <div class="panel-head"><h2>{title}</h2><div class="page-actions">{actions}</div></div> }.boxed()
}

/// A panel whose title is also its accessible name.
pub(crate) fn titled_panel(title: &'static str, content: impl IntoView + 'static) -> AnyView {
    panel("panel", title, content.into_any())
}

/// Like [`titled_panel`], with the width of a form.
pub(crate) fn narrow_panel(title: &'static str, content: impl IntoView + 'static) -> AnyView {
    panel("panel panel-narrow", title, content.into_any())
}

fn panel(class: &'static str, title: &'static str, content: AnyView) -> AnyView {
    view! { <section class=class aria-label=title><h2>{title}</h2>{content}</section> }.boxed()
}
