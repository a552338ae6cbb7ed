//! The state of the Leases tab, shared by the list and the revoke dialog.

use super::pager::LeasePager;
use crate::clock::Clock;
use crate::components::RequestTask;
use crate::data::BoxedView;
use crate::{format, routes, rpc};
use leptos::html;
use leptos::prelude::*;
use quorate_domain::keys::{Key, Lease, LeasePage};
use quorate_domain::{ClusterId, LeaseId, Timestamp};

/// A lease and the time at which it was read.
#[derive(Clone, PartialEq)]
pub(super) struct LeaseWithReadTime {
    pub(super) lease: Lease,
    pub(super) read_at: Timestamp,
}

#[derive(Clone, Copy)]
pub(super) struct LeasesPageState {
    pub(super) cluster: StoredValue<ClusterId>,
    pub(super) leases: RwSignal<Vec<LeaseWithReadTime>>,
    pub(super) pager: RwSignal<LeasePager>,
    pub(super) clock: Clock,
    pub(super) lease_to_revoke: RwSignal<Option<Lease>>,
    pub(super) task: RequestTask,
    pub(super) panel: NodeRef<html::Section>,
}

impl LeasesPageState {
    fn now(self) -> Timestamp {
        let clock = self.clock;
        untrack(move || clock.now())
    }

    pub(super) fn upsert(self, lease: Lease) {
        let read_at = self.now();
        let _ =
            self.leases.try_update(|leases| match leases.iter_mut().find(|existing| existing.lease.id == lease.id) {
                Some(existing) => *existing = LeaseWithReadTime { lease, read_at },
                None => leases.insert(0, LeaseWithReadTime { lease, read_at }),
            });
    }

    pub(super) fn remove(self, id: LeaseId) {
        let _ = self.leases.try_update(|leases| leases.retain(|existing| existing.lease.id != id));
        let _ = self.pager.try_update(|pager| pager.total = pager.total.saturating_sub(1));
    }

    pub(super) fn set_page(self, pager: LeasePager, page: LeasePage) {
        let read_at = self.now();
        let _ = self.pager.try_set(pager.with_page(&page));
        let _ =
            self.leases.try_set(page.leases.into_iter().map(|lease| LeaseWithReadTime { lease, read_at }).collect());
    }

    pub(super) fn load(self, pager: LeasePager) {
        self.task.run(move || async move {
            let page_changed = self.pager.try_with_untracked(|current| current.after() != pager.after()) == Some(true);
            let page = rpc::keys::leases(self.cluster.get_value(), pager.after()).await?;
            self.set_page(pager, page);
            if let Some(panel) = self.panel.try_get_untracked().flatten().filter(|_| page_changed) {
                panel.scroll_into_view();
            }
            Ok(())
        });
    }
}

pub(super) fn key_count_text(count: u64) -> String {
    if count == 0 { "no keys".to_owned() } else { format::plural_grouped(count, "key") }
}

pub(super) fn key_links(state: LeasesPageState, keys: &[Key]) -> AnyView {
    let link = |key: &Key| {
        let href = state.cluster.with_value(|cluster| routes::cluster_key(cluster, key));
        view! { <li><a href=href><bdi><code>{key.to_string()}</code></bdi></a></li> }.boxed()
    };
    keys.iter().map(link).collect_view().into_any()
}
