//! The tabs of a cluster. A tab with several pages has a second row of links.

use crate::data::BoxedView;
use crate::session::Session;
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use quorate_domain::{Action, ClusterId};

/// The end of a page's path, its label in the second row, and its title.
type Page = (&'static str, &'static str, &'static str);

const TABS: [(&str, Action, &[Page]); 8] = [
    ("Overview", Action::ViewClusters, &[("", "", "Overview"), ("/operations", "", "Operations")]),
    (
        "Keys",
        Action::ViewKeys,
        &[("/keys", "Browser", "Keys"), ("/keys/space", "Space", "Space"), ("/leases", "Leases", "Leases")],
    ),
    ("Metrics", Action::ViewClusters, &[("/metrics", "Charts", "Metrics"), ("/activity", "Activity", "Activity")]),
    ("Logs", Action::CheckHosts, &[("/logs", "", "Logs")]),
    ("Backups", Action::ViewClusters, &[("/backups", "", "Backups")]),
    ("Maintenance", Action::ViewClusters, &[("/maintenance", "", "Maintenance")]),
    (
        "Security",
        Action::ViewClusters,
        &[("/security", "", "Security"), ("/applications/new", "", "Add an application")],
    ),
    ("Config", Action::CheckHosts, &[("/config", "", "Config")]),
];

/// The current path, without that of the cluster.
fn path_end(id: &ClusterId) -> Option<String> {
    let path = use_location().pathname.get_untracked();
    path.trim_end_matches('/').strip_prefix(crate::routes::cluster(id).as_str()).map(str::to_owned)
}

/// The title of the current page. Connect is the only page with the cluster's header that belongs to no tab.
pub(super) fn title(id: &ClusterId) -> &'static str {
    let end = path_end(id);
    TABS.iter().flat_map(|tab| tab.2).find(|page| end.as_deref() == Some(page.0)).map_or("Connect", |page| page.2)
}

/// Returns the row of tabs, and the links to the labelled pages of the current tab.
pub(super) fn rows(id: &ClusterId) -> (AnyView, Option<AnyView>) {
    let (base, current) = (crate::routes::cluster(id), path_end(id));
    let is_open = |page: &Page| current.as_deref() == Some(page.0);
    let link = |(end, label): (&str, &'static str), is_current: bool| {
        let href = format!("{base}{end}");
        view! { <li><a class="tab" href=href aria-current=is_current.then_some("page")>{label}</a></li> }.boxed()
    };

    let (mut tabs, mut sections) = (Vec::new(), Vec::new());
    for (label, _, pages) in TABS.into_iter().filter(|tab| Session::get().can_in(Some(id), tab.1)) {
        let is_current = pages.iter().any(is_open);
        tabs.push(link((pages[0].0, label), is_current));
        sections.extend(
            pages
                .iter()
                .filter(|page| is_current && !page.1.is_empty())
                .map(|page| link((page.0, page.1), is_open(page))),
        );
    }
    (row("Cluster", "tabs", tabs), (!sections.is_empty()).then(|| row("Section", "tabs sections", sections)))
}

fn row(label: &'static str, class: &'static str, links: Vec<AnyView>) -> AnyView {
    view! { <nav aria-label=label><ul class=class>{links}</ul></nav> }.boxed()
}
