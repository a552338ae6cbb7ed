//! The overview's timeline: the cluster's events, merged with its operations and snapshots.

use crate::components::RequestTask;
use crate::components::clusters::revert_previews::RevertPreviews;
use crate::components::clusters::timeline::{
    MAX_ENTRIES, TimelineEntry, entry_list, link_revert_previews, newest_entries, upsert_entries,
};
use crate::components::display::{ProblemBox, panel_head};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::live::LiveStore;
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterEvent;
use quorate_domain::live::LiveMessage;

/// The number of entries on one page. `rpc::clusters::cluster_events` returns as many events.
pub(super) const PAGE_SIZE: u32 = 50;

#[derive(Clone, Copy)]
struct Timeline {
    entries: RwSignal<Vec<TimelineEntry>>,
    /// The sequence number of the oldest event that was loaded.
    oldest_event_seq: StoredValue<Option<i64>>,
    /// The number of entries to show. The events and the activity (operations and snapshots) are each loaded up to this
    /// number, so the merged list has no gaps.
    limit: RwSignal<u32>,
}

impl Timeline {
    fn add(self, new: Vec<TimelineEntry>) {
        let _ = self.entries.try_update(|entries| upsert_entries(entries, new));
    }

    /// Loads the page of events before `before`, and the latest `limit` operations and snapshots. Returns the sequence
    /// number of the page's oldest event.
    async fn load(self, id: ClusterId, before: Option<i64>, limit: u32) -> Result<Option<i64>, AppError> {
        let events = rpc::clusters::cluster_events(id.clone(), before).await?;
        let mut entries = rpc::overview::cluster_activity(id, limit).await?;
        entries.extend(events.iter().map(TimelineEntry::event));
        self.add(entries);
        Ok(events.last().map(|event| event.seq))
    }

    fn keep_current(self, id: ClusterId) {
        let reload_id = id.clone();
        let reload = move || {
            let id = reload_id.clone();
            spawn_local(async move {
                let _ = self.load(id, None, PAGE_SIZE).await;
            });
        };
        LiveStore::get().keep_current(reload, move |message| match message {
            LiveMessage::ClusterEvent { event } if event.cluster == id => self.add(vec![TimelineEntry::event(&event)]),
            LiveMessage::Operation { summary, .. } if summary.cluster.as_ref() == Some(&id) => {
                self.add(vec![TimelineEntry::operation(&summary)]);
            }
            LiveMessage::Snapshot { snapshot } if snapshot.cluster.as_ref() == Some(&id) => {
                self.add(vec![TimelineEntry::snapshot(&snapshot)]);
            }
            LiveMessage::SnapshotGone { snapshot } => {
                let _ = self.entries.try_update(|entries| entries.retain(|entry| entry.id != snapshot.as_str()));
            }
            _ => {}
        });
    }
}

/// Renders the timeline from the first page of `events` and the first page of `activity` (operations and snapshots).
pub(super) fn panel(id: ClusterId, events: &[ClusterEvent], mut activity: Vec<TimelineEntry>) -> AnyView {
    activity.extend(events.iter().map(TimelineEntry::event));
    let timeline = Timeline {
        entries: RwSignal::new(activity),
        oldest_event_seq: StoredValue::new(events.last().map(|event| event.seq)),
        limit: RwSignal::new(PAGE_SIZE),
    };
    timeline.keep_current(id.clone());
    let previews = RevertPreviews::new(&id);
    let shown = memo(move || {
        let mut entries = newest_entries(timeline.entries.get(), timeline.limit.get());
        if previews.can_run {
            link_revert_previews(&mut entries, &previews.list.get(), |members| previews.review_path(members));
        }
        entries
    });
    let has_older = memo(move || {
        let limit = timeline.limit.get();
        limit < MAX_ENTRIES && shown.with(Vec::len) == limit as usize
    });
    let head =
        panel_head("Timeline", link_button(ButtonVariant::Plain, routes::cluster_operations(&id), "All operations"));
    let task = RequestTask::new();
    let load_older = task.callback(move || async move {
        let (before, limit) = (timeline.oldest_event_seq.get_value(), timeline.limit.get_untracked() + PAGE_SIZE);
        let oldest = timeline.load(id, before, limit).await?;
        // The page may have been unmounted by now.
        let _ = timeline.oldest_event_seq.try_set_value(oldest.or(before));
        let _ = timeline.limit.try_set(limit);
        Ok(())
    });
    let older_button = move || {
        has_older.get().then(|| {
            view! { <Button label="Load older events" variant=ButtonVariant::Bare busy=task.busy on_press=load_older/><ProblemBox problem=task.problem/> }
                .into_any()
        })
    };
    view! { <section class="panel" aria-label="Timeline">{head}{entry_list(shown)}{move || older_button()}</section> }
        .boxed()
}
