//! Orders the cluster list and selects one page of it, on the server.

use super::PAGE_SIZE;
use crate::components::clusters::{backup_status, fleet_rows};
use crate::components::display::Sort;
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::clusters::{ClusterView, HealthLevel};
use quorate_domain::{ClusterId, Timestamp};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

/// Returns the page number and clusters of the requested page, or of the nearest page that exists. `views` must be
/// sorted by name.
pub fn select_page(
    mut views: Vec<Arc<ClusterView>>,
    backups: &HashMap<ClusterId, BackupHealth>,
    sort: Sort,
    page: usize,
    now: Timestamp,
) -> (usize, Vec<ClusterView>) {
    // Sort by health, worst first. A silenced cluster ranks no worse than a cluster that was not polled yet.
    views.sort_by_cached_key(|view| {
        let level = view.health().level;
        Reverse(if view.is_health_silenced(now) { level.min(HealthLevel::Unknown) } else { level })
    });
    if let Some((column, descending)) = sort.filter(|(column, _)| *column < fleet_rows::COLUMNS.len()) {
        let cell = |view: &ClusterView| {
            fleet_rows::row(view, None, now, backup_status::cell(backups.get(&view.id), now)).cells.swap_remove(column)
        };
        let mut keyed: Vec<_> = views.into_iter().map(|view| (cell(&view), view)).collect();
        keyed.sort_by(|(a, _), (b, _)| if descending { b.compare(a) } else { a.compare(b) });
        views = keyed.into_iter().map(|(_, view)| view).collect();
    }
    let page = page.min(views.len().div_ceil(PAGE_SIZE)).max(1);
    (page, views.iter().skip((page - 1) * PAGE_SIZE).take(PAGE_SIZE).map(|view| ClusterView::clone(view)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    fn page_names(views: &[ClusterView], sort: Sort, page: usize) -> (usize, Vec<String>) {
        let (page, views) =
            select_page(views.iter().cloned().map(Arc::new).collect(), &HashMap::new(), sort, page, NOW);
        (page, views.into_iter().map(|view| view.name).collect())
    }

    #[test]
    fn clusters_sort_by_health_with_unhealthy_first_then_silenced_then_healthy() {
        let silenced = ClusterView { notes: sample::notes(NOW), ..sample::view("quiet", 3, 1) };
        let views = [
            sample::view("a", 3, 3),
            sample::view("b", 3, 3),
            silenced,
            sample::view("risk", 3, 2),
            sample::view("z", 3, 1),
        ];
        assert_eq!(page_names(&views, None, 1).1, ["z", "risk", "quiet", "a", "b"]);
    }

    #[test]
    fn sorts_across_pages_and_clamps_the_page_number() {
        let views: Vec<_> = (0..=PAGE_SIZE).map(|n| sample::view(&format!("c{n:03}"), 3, 3)).collect();
        assert_eq!(page_names(&views, Some((0, true)), 2), (2, vec!["c000".to_owned()]));
        assert_eq!(page_names(&views, Some((99, true)), 99), (2, vec![format!("c{PAGE_SIZE:03}")]));
        assert_eq!((page_names(&views, None, 0).1.len(), page_names(&[], None, 3)), (PAGE_SIZE, (1, Vec::new())));
    }
}
