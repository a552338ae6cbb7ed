//! The tabs of a cluster. A tab with two pages has a second row of links.

use crate::data::BoxedView;
use crate::session::Session;
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::{Action, ClusterId};

/// The end of a page's path, and the page's label.
type Page = (&'static str, &'static str);

const TABS: [(&str, Action, &[Page]); 8] = [
    ("Overview", Action::ViewClusters, &[("", ""), ("/operations", "")]),
    ("Keys", Action::ViewKeys, &[("/keys", "Browser"), ("/leases", "Leases")]),
    ("Metrics", Action::ViewClusters, &[("/metrics", "Charts"), ("/activity", "Activity")]),
    ("Logs", Action::CheckHosts, &[("/logs", "")]),
    ("Backups", Action::ViewClusters, &[("/backups", "")]),
    ("Maintenance", Action::ViewClusters, &[("/maintenance", "")]),
    ("Security", Action::ViewClusters, &[("/security", ""), ("/applications/new", "")]),
    ("Config", Action::CheckHosts, &[("/config", "")]),
];

/// Returns the row of tabs, and the links to the labelled pages of the current tab.
pub(super) fn rows(id: &ClusterId) -> (AnyView, Option<AnyView>) {
    let (base, path) = (crate::routes::cluster(id), use_location().pathname.get_untracked());
    let is_open = |page: &Page| path.trim_end_matches('/').strip_prefix(base.as_str()) == Some(page.0);
    let link = |(end, label): Page, is_current: bool| {
        let href = format!("{base}{end}");
        view! { <li><a class="tab" href=href aria-current=is_current.then_some("page")>{label}</a></li> }.boxed()
    };

    let (mut tabs, mut sections) = (Vec::new(), Vec::new());
    for (label, _, pages) in TABS.into_iter().filter(|tab| Session::get().can_in(Some(id), tab.1)) {
        let is_current = pages.iter().any(is_open);
        tabs.push(link((pages[0].0, label), is_current));
        sections.extend(
            pages.iter().filter(|page| is_current && !page.1.is_empty()).map(|page| link(*page, is_open(page))),
        );
    }
    (row("Cluster", "tabs", tabs), (!sections.is_empty()).then(|| row("Section", "tabs sections", sections)))
}

fn row(label: &'static str, class: &'static str, links: Vec<AnyView>) -> AnyView {
    view! { <nav aria-label=label><ul class=class>{links}</ul></nav> }.boxed()
}
