//! The cluster list, least healthy first. The server filters, sorts and paginates the list; the event stream keeps the
//! visible rows current.

pub(super) mod checklist;
mod filter;

use crate::clock::{Clock, sleep};
use crate::components::clusters::findings::fleet_findings_panel;
use crate::components::clusters::{backup_status, fleet_rows};
use crate::components::display::{DataTable, Sort, empty_state_with_action, problem_view};
use crate::components::forms::{ButtonVariant, link_button, query_param_signal};
use crate::components::{denied, load};
use crate::data::{BoxedView, PageData, memo};
use crate::live::{LiveStore, StreamState, stale_since};
use crate::pages::page_head;
use crate::rpc::fleet::{FleetPage, PAGE_SIZE};
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use leptos_router::hooks::use_query_map;
use quorate_domain::clusters::fleet::SavedFilter;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, Problem};
use std::time::Duration;

/// The minimum interval between event-triggered reloads of the list.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The number of `MIN_RELOAD_INTERVAL` intervals after which the list is reloaded without an event. Label and size changes
/// publish no event.
const IDLE_RELOAD_TICKS: u32 = 10;

/// The clusters on the current page, and the pagination counts.
#[derive(Clone, Debug, PartialEq)]
struct ClusterListing {
    ids: Vec<ClusterId>,
    page: usize,
    matching: usize,
    total: usize,
}

#[component]
pub(crate) fn Fleet() -> AnyView {
    let query = use_query_map();
    let can_set_up = Session::get().can(Action::ManageHosts);
    let data = PageData::new(move || {
        let (filter, page) =
            query.with_untracked(|query| (query.get("q").unwrap_or_default(), page_number(query.get_str("page"))));
        async move {
            let page = rpc::fleet::list_clusters(filter, None, page).await?;
            let setup_checklist = if can_set_up { rpc::checklist::get_checklist().await? } else { None };
            Ok((page, rpc::fleet::saved_filters().await?, rpc::findings::fleet_findings().await?, setup_checklist))
        }
    });
    let can_install = Session::get().can(Action::RunDangerous);
    let mut actions = vec![link_button(ButtonVariant::Bare, routes::REPORT, "Audit report")];
    if can_install {
        actions.push(link_button(ButtonVariant::Plain, routes::ADOPT, "Adopt"));
        actions.push(link_button(ButtonVariant::Plain, routes::INSTALL, "Install a cluster"));
    }
    view! {
        {page_head("Clusters", actions.into_any())}
        {load(data, |(page, filters, findings, setup_checklist)| {
            let checklist = checklist::panel(setup_checklist, page.views.first().map(|view| view.id.clone()));
            view! { {fleet_findings_panel(findings)} {checklist} {cluster_list(page, filters)} }.boxed()
        })}
    }
    .boxed()
}

fn page_number(text: Option<&str>) -> usize {
    text.and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Seeds the live store with the page's clusters.
fn seed_listing(live: LiveStore, page: FleetPage) -> ClusterListing {
    let ids: Vec<ClusterId> = page.views.iter().map(|view| view.id.clone()).collect();
    live.seed(page.views, ids.len() == page.total);
    live.backups().seed(page.backups);
    ClusterListing { ids, page: page.page, matching: page.matching, total: page.total }
}

fn cluster_list(page: FleetPage, filters: Vec<SavedFilter>) -> AnyView {
    let (live, clock, filter_text) = (LiveStore::get(), Clock::get(), query_param_signal("q"));
    let (listing, sort) = (RwSignal::new(seed_listing(live, page)), RwSignal::new(None));
    let problem = keep_listing_current(listing, filter_text, sort);
    let rows = memo(move || {
        let (now, stream_off) = (clock.now(), live.state() == StreamState::Off);
        let row = |id: &ClusterId| {
            let backup = backup_status::cell(live.backups().get(id).as_ref(), now);
            Some(live.cluster(id)?.with(|view| {
                let stale = if stream_off { None } else { stale_since(view.taken_at, now, view.tick_millis) };
                let mut row = fleet_rows::row(view, stale, now, backup);
                if stale.is_none() && live.is_closed_for_restore(view) {
                    row.cells[fleet_rows::HEALTH_COLUMN] = fleet_rows::closed_cell();
                }
                row
            }))
        };
        listing.with(|listing| listing.ids.iter().filter_map(row).collect::<Vec<_>>())
    });
    let is_empty = memo(move || listing.with(|listing| listing.total == 0));
    let status = memo(move || listing.with(ClusterListing::status));
    let link = move |label: &'static str, target_page: fn(&ClusterListing) -> Option<usize>| {
        let href = memo(move || Some(filter::page_url(filter_text.get().trim(), listing.with(target_page)?)));
        view! { {move || href.get().map(|href| link_button(ButtonVariant::Plain, href, label))} }.into_any()
    };
    view! {
        {move || if is_empty.get() {
            no_clusters_view()
        } else {
            view! {
                {filter::filter_bar(filter_text, filters.clone())}
                {move || problem.with(|problem| problem.as_ref().map(problem_view))}
                <DataTable caption="Clusters" columns=&fleet_rows::COLUMNS rows=rows sort=sort/>
                <div class="pager">
                    <p class="muted" role="status">{move || status.get()}</p>
                    {link("Previous page", |listing| (listing.page > 1).then_some(listing.page - 1))}
                    {link("Next page", |listing| (listing.page * PAGE_SIZE < listing.matching).then_some(listing.page + 1))}
                </div>
            }.boxed()
        }}
    }
    .into_any()
}

/// Reloads the listing when the filter, sort order or page changes, and when clusters may have changed position.
/// Returns the error of a reload after which the rows do not match the user's choice.
fn keep_listing_current(
    listing: RwSignal<ClusterListing>,
    filter_text: RwSignal<String>,
    sort: RwSignal<Sort>,
) -> RwSignal<Option<Problem>> {
    let problem = RwSignal::new(None);
    let (live, query) = (LiveStore::get(), use_query_map());
    // Show the first page while the typed filter differs from the filter in the URL.
    let page = memo(move || {
        query.with(|query| {
            page_number(query.get_str("page").filter(|_| query.get_str("q").unwrap_or_default() == filter_text.get()))
        })
    });
    let listing_params =
        move || Some((filter_text.try_get_untracked()?, sort.try_get_untracked()?, page.try_get_untracked()?));
    let reload = move |is_awaited: bool| async move {
        let Some(requested) = listing_params() else { return };
        let response = rpc::fleet::list_clusters(requested.0.clone(), requested.1, requested.2).await;
        match response {
            _ if listing_params() != Some(requested) => {}
            Ok(page) => {
                listing.set(seed_listing(live, page));
                problem.set(None);
            }
            Err(error) if is_awaited => problem.set(Some(error.0)),
            Err(_) => {}
        }
    };
    let ticks_since_reload = StoredValue::new(0);
    let mark_outdated = move || ticks_since_reload.set_value(IDLE_RELOAD_TICKS);
    live.keep_current(mark_outdated, move |message| {
        if matches!(
            message,
            LiveMessage::ClusterEvent { .. } | LiveMessage::ClusterGone { .. } | LiveMessage::Operation { .. }
        ) {
            mark_outdated();
        }
    });
    Effect::new(move |previous_run: Option<()>| {
        let _ = (filter_text.get(), sort.get(), page.get());
        if previous_run.is_some() {
            return spawn_local(reload(true));
        }
        spawn_local(async move {
            loop {
                sleep(MIN_RELOAD_INTERVAL).await;
                let Some(ticks) = ticks_since_reload.try_get_value() else { return };
                let due = ticks >= IDLE_RELOAD_TICKS && live.try_is_offline() == Some(false);
                ticks_since_reload.set_value(if due { 0 } else { ticks + 1 });
                if due {
                    reload(false).await;
                }
            }
        });
    });
    problem
}

impl ClusterListing {
    fn status(&self) -> String {
        let mut parts = Vec::new();
        if self.matching > PAGE_SIZE {
            let before = (self.page - 1) * PAGE_SIZE;
            parts.push(format!("Clusters {} to {} of {}.", before + 1, before + self.ids.len(), self.matching));
        }
        if self.matching < self.total {
            parts.push(format!("{} hidden by the filter.", format::plural(self.total - self.matching, "cluster")));
        }
        parts.join(" ")
    }
}

fn no_clusters_view() -> AnyView {
    // The Hosts page offers the installation as soon as a host is ready.
    let action = match Session::get().can(Action::ManageHosts) {
        true => link_button(ButtonVariant::Primary, routes::HOSTS, "Set up hosts"),
        false => denied(&["Install a cluster"], Action::RunDangerous, None),
    };
    empty_state_with_action("No clusters yet", "Add your servers as hosts, then install etcd on three of them.", action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_shows_the_page_range_and_the_count_of_filtered_out_clusters() {
        let status = |page, matching, total| {
            ClusterListing { ids: vec![ClusterId::from_random([1; 10]); 2], page, matching, total }.status()
        };
        assert_eq!(status(1, 2, 2), "");
        assert_eq!(status(2, 52, 53), "Clusters 51 to 52 of 52. 1 cluster hidden by the filter.");
    }
}
