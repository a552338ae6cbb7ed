//! Keeps the visible part of the tree current. It reads only the console's key index, so it adds no load to etcd.

use super::{KeyBrowser, query};
use crate::clock::sleep;
use crate::pages::keys::tree::{Tree, is_overtaken};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::keys::{IndexPhase, KeyQuery};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A hidden page keeps the index alive with one of this many polls.
const HIDDEN_POLL_SHARE: u32 = 10;
const MARGIN_ROWS: usize = 30;

impl KeyBrowser {
    /// Runs until the page closes.
    pub(super) async fn follow_index(self) {
        let mut shown = None;
        for poll in 0_u32.. {
            sleep(POLL_INTERVAL).await;
            let Some(cluster) = self.cluster.try_get_value() else { return };
            if document().hidden() && !poll.is_multiple_of(HIDDEN_POLL_SHARE) {
                continue;
            }

            let progress = self.index_progress();
            let Ok(index) = rpc::keys::key_index(cluster).await else { continue };
            let current =
                Some((index.revision, self.viewport.rows.try_get_value(), self.tree.try_with_untracked(Tree::len)));
            let is_outdated = index.phase == IndexPhase::Live && shown != current;
            self.update_index_state(index, progress);
            if is_outdated && self.refresh_visible_rows().await.is_some() {
                shown = current;
            }
        }
    }

    async fn refresh_visible_rows(self) -> Option<()> {
        let (top, count) = self.viewport.rows.try_get_value()?;
        let rows = top.saturating_sub(MARGIN_ROWS)..top + count + MARGIN_ROWS;
        let (generation, windows) = self.tree.with_untracked(|tree| (tree.generation(), tree.windows(rows.clone())));

        for (prefix, after) in windows {
            let location = self.location.try_get_untracked()?;
            let query = KeyQuery {
                after: after.clone(),
                limit: 2 * rows.len() as u32,
                ..query(prefix.clone(), &location, None)
            };
            let shown = || self.tree.try_with_untracked(|tree| tree.revision(&prefix)).flatten();
            let revision = shown();
            let page = rpc::keys::keys_page(self.cluster(), query).await.ok()?;
            self.tree.try_with_untracked(Tree::generation).filter(|current| *current == generation)?;
            if is_overtaken(revision, shown(), Some(page.revision)) {
                return None;
            }
            self.update_in_place(|tree| tree.patch(&prefix, after.as_ref(), page, location.descending));
        }
        Some(())
    }

    fn update_in_place(self, change: impl FnOnce(&mut Tree)) {
        let (top, count) = self.viewport.rows.get_value();
        let active = self.active_row.get_untracked();
        let before = self.tree.with_untracked(|tree| [tree.rows(top..top + count), tree.rows(active..active + 1)]);
        self.tree.update(change);

        let [top_shift, active_shift] = before.map(|rows| self.tree.with_untracked(|tree| tree.displacement(&rows)));
        if (top_shift, active_shift) != (0, 0) {
            // At the top of the list, new rows come into view.
            self.viewport.shift.set(Some(if top == 0 { 0 } else { top_shift }));
            self.active_row.set(active.saturating_add_signed(active_shift));
        }
    }
}
