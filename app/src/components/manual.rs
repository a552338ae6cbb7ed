//! Links to the manual, which the server renders outside this app.

use crate::data::BoxedView;
use crate::kinds;
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::manual;

/// A link to `section`. It opens a new tab, so that a form or a plan on the current page is kept.
pub(crate) fn manual_link(section: &str) -> AnyView {
    let href = manual::path(section);
    view! { <a class="manual-link" href=href target="_blank">"Learn more"</a> }.boxed()
}

/// A link to the current wizard's section.
pub(crate) fn wizard_link() -> Option<AnyView> {
    let kind = use_location().pathname.with_untracked(|path| kinds::kind_for_wizard_path(path))?;
    Some(manual_link(manual::section_for_operation(kind)))
}
