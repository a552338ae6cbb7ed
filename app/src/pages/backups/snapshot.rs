//! The page of one snapshot: details, verification, accompanying files and actions. It follows the event stream and
//! navigates away when the snapshot is deleted.

mod bundle_files;
mod facts;

use super::actions::{self, SnapshotDialogs};
use super::drills;
use super::list::state_cell;
use crate::components::display::titled_panel;
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::load;
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::pages::{browser_tab_title, load_by_path_id};
use crate::session::Session;
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::{Drill, Snapshot, SnapshotState, Vault};
use quorate_domain::keys::Key;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, SnapshotId};

#[component]
pub(crate) fn SnapshotPage() -> AnyView {
    let data = load_by_path_id("snapshot", |id: SnapshotId| async move {
        let snapshot = rpc::snapshots::snapshot(id).await?;
        let drills = rpc::opened_snapshots::drills(snapshot.cluster.clone()).await?;
        Ok((snapshot, rpc::vaults::vaults().await?, drills))
    });
    load(data, |(snapshot, vaults, drills)| page(&snapshot, vaults, drills))
}

/// The page's state. The snapshot is held in a one-element list, so that the action dialogs of the snapshot table can
/// be reused.
#[derive(Clone, Copy)]
struct SnapshotPageState {
    id: StoredValue<SnapshotId>,
    snapshots: RwSignal<Vec<Snapshot>>,
    drills: RwSignal<Vec<Drill>>,
}

impl SnapshotPageState {
    fn with<T>(self, f: impl FnOnce(&Snapshot) -> T) -> Option<T> {
        self.snapshots.with(|snapshots| snapshots.first().map(f))
    }

    /// Stores the updated snapshot and reloads its drills, because a finished drill is published as a snapshot update.
    fn update(self, snapshot: Snapshot) {
        let (id, cluster) = (snapshot.id.clone(), snapshot.cluster.clone());
        let Some(before) = self.snapshots.try_get_untracked() else { return };
        if !before.contains(&snapshot) {
            self.snapshots.set(vec![snapshot]);
        }
        spawn_local(async move {
            if let Ok(drills) = rpc::opened_snapshots::drills(cluster).await {
                let _ = self.drills.try_set(drills_of_snapshot(drills, &id));
            }
        });
    }

    fn subscribe(self) {
        let id = self.id.get_value();
        let navigator = Navigator::get();
        let apply = move |message| match message {
            // Events omit the name of a held folder.
            LiveMessage::Snapshot { snapshot } if snapshot.id == id && snapshot.hold.is_some() => self.reload(),
            LiveMessage::Snapshot { snapshot } if snapshot.id == id => self.update(*snapshot),
            LiveMessage::SnapshotGone { snapshot } if snapshot == id => navigator.go(routes::BACKUPS),
            _ => {}
        };
        LiveStore::get().keep_current(move || self.reload(), apply);
    }

    fn reload(self) {
        let (id, before) = (self.id.get_value(), self.snapshots.try_get_untracked());
        spawn_local(async move {
            // An update that arrived on the event stream during the request is at least as recent.
            if let Ok(snapshot) = rpc::snapshots::snapshot(id).await
                && self.snapshots.try_get_untracked() == before
            {
                self.update(snapshot);
            }
        });
    }
}

fn drills_of_snapshot(drills: Vec<Drill>, id: &SnapshotId) -> Vec<Drill> {
    drills.into_iter().filter(|drill| drill.snapshot == *id).collect()
}

fn page(snapshot: &Snapshot, vaults: Vec<Vault>, drills: Vec<Drill>) -> AnyView {
    let id = snapshot.id.clone();
    let page_state = SnapshotPageState {
        id: StoredValue::new(id.clone()),
        snapshots: RwSignal::new(vec![snapshot.clone()]),
        drills: RwSignal::new(drills_of_snapshot(drills, &id)),
    };
    page_state.subscribe();
    let vaults = RwSignal::new(vaults);
    let actions = SnapshotDialogs::new(page_state.snapshots, vaults);
    let (title, name) = (snapshot.name.clone(), snapshot.name.clone());
    let state = memo(move || page_state.with(state_cell));
    let in_progress = memo(move || page_state.with(|s| s.state == SnapshotState::Taking) == Some(true));
    let is_good = memo(move || page_state.with(Snapshot::is_good) == Some(true));
    let can_read = Session::get().can_in(snapshot.cluster.as_ref(), Action::ReadSnapshots);
    let compare = routes::compare_snapshot(&id, &Key::default());
    let compare =
        move || (can_read && is_good.get()).then(|| link_button(ButtonVariant::Plain, compare.clone(), "Compare…"));
    // Without a cluster, no key rules say which names a user may see.
    let (space, can_view_space) = (routes::snapshot_space(&id), can_read || snapshot.cluster.is_some());
    let space = move || {
        (can_view_space && is_good.get()).then(|| link_button(ButtonVariant::Plain, space.clone(), "View space usage"))
    };
    let details_view = move || {
        page_state
            .with(|s| vaults.with(|vaults| facts::details_view(s, vaults.iter().find(|vault| vault.id == s.vault))))
    };
    let deleted_note = move || {
        page_state.snapshots.with(Vec::is_empty).then(|| view! { <p role="status">"This snapshot was deleted."</p> })
    };
    view! {
        {browser_tab_title(move || title.clone())}
        <header class="page-head">
            <h1 class="snapshot-name"><bdi>{name}</bdi></h1>
            <div class="cluster-health" role="status" aria-live="polite">{move || state.get().map(|state| state.view())}</div>
            <div class="page-actions">{move || space()}{move || compare()}</div>
        </header>
        {move || deleted_note()}
        {move || in_progress.get().then(|| progress(page_state, actions))}
        {actions_panel(page_state, actions)}
        <div class="columns">
            {titled_panel("Details", details_view)}
            {titled_panel("Verification", move || page_state.with(facts::verification_view))}
        </div>
        {drills::panel(page_state.drills)}
        {move || (can_read && is_good.get()).then(|| bundle_files::panel(page_state.id.get_value()))}
        {actions.view()}
    }
    .boxed()
}

/// The actions that the user is permitted to run, with their descriptions.
fn actions_panel(page_state: SnapshotPageState, actions: SnapshotDialogs) -> AnyView {
    let panel = move || {
        let snapshot =
            page_state.snapshots.with(|snapshots| snapshots.first().cloned()).filter(actions::has_actions)?;
        Some(titled_panel("Actions", actions.action_list(&snapshot)))
    };
    view! { {move || panel()} }.into_any()
}

/// The progress bar of a snapshot that is being taken.
fn progress(page_state: SnapshotPageState, actions: SnapshotDialogs) -> AnyView {
    let text = move || page_state.with(facts::progress_text);
    let received = move || page_state.with(|s| s.bytes.0.min(s.expected.0)).unwrap_or_default().to_string();
    let total = move || page_state.with(|s| s.expected.0.max(1)).unwrap_or(1).to_string();
    let cancel = Callback::new(move |()| actions.cancel(page_state.id.get_value()));
    let can_cancel = move |s: &Snapshot| Session::get().can_in(s.cluster.as_ref(), Action::TakeSnapshots);
    let cancel =
        (page_state.with(can_cancel) == Some(true)).then(|| view! { <Button label="Cancel" on_press=cancel/> });
    view! {
        <div class="opening">
            <p role="status">{move || text()}</p>
            <progress aria-label="Bytes transferred" value=received max=total></progress>
            {cancel}
        </div>
    }
    .boxed()
}
