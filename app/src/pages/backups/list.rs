//! The snapshot table, for one cluster or for all clusters. It is sorted newest first, loaded in pages and updated from
//! the event stream.

use super::actions::{self, SnapshotDialogs};
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction, Tone, empty_state};
use crate::components::forms::{Button, ButtonVariant};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotCursor, SnapshotOrigin, SnapshotState, Vault};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, SnapshotId};

const SINGLE_CLUSTER_COLUMNS: [Column; 9] = [
    Column::text("Name"),
    Column::text("Taken"),
    Column::text("State"),
    Column::number("Revision"),
    Column::number("Keys"),
    Column::number("Size"),
    Column::text("Origin"),
    Column::text("Storage"),
    Column::actions(),
];

/// The columns of the table for all clusters, which also shows each snapshot's cluster.
const ALL_CLUSTERS_COLUMNS: [Column; 10] = [
    Column::text("Name"),
    Column::text("Cluster"),
    Column::text("Taken"),
    Column::text("State"),
    Column::number("Revision"),
    Column::number("Keys"),
    Column::number("Size"),
    Column::text("Origin"),
    Column::text("Storage"),
    Column::actions(),
];

/// The snapshot's progress or verification state.
pub(crate) fn state_cell(snapshot: &Snapshot) -> Cell {
    match snapshot.state {
        SnapshotState::Taking => {
            let (value, max) = (snapshot.bytes.0, snapshot.expected.0);
            let percent = value.min(max).saturating_mul(100).checked_div(max);
            let label = if snapshot.origin == SnapshotOrigin::Upload { "uploading" } else { "in progress" };
            let text = percent.map_or_else(|| label.into(), |percent| format!("{label}, {percent} %"));
            Cell::Meter { value, max: max.max(1), text }
        }
        SnapshotState::Failed => Cell::badge(Tone::Bad, format!("Failed: {}", snapshot.problem)),
        SnapshotState::Good if snapshot.archived => Cell::badge(Tone::Risk, "Archived"),
        SnapshotState::Good if snapshot.unavailable.is_some() => Cell::badge(Tone::Bad, "Storage unavailable"),
        SnapshotState::Good if snapshot.rejected_by_etcd => {
            Cell::badge(Tone::Bad, format!("Not restorable: {}", snapshot.problem))
        }
        SnapshotState::Good if snapshot.too_new_for.is_some() => {
            Cell::badge(Tone::Risk, format!("Needs etcd {}", snapshot.version_label().unwrap_or_default()))
        }
        SnapshotState::Good if snapshot.discarded => Cell::badge(Tone::Quiet, "Discarded data"),
        SnapshotState::Good if snapshot.after_loss => Cell::badge(Tone::Risk, "After data loss"),
        SnapshotState::Good if !snapshot.problem.is_empty() => {
            Cell::badge(Tone::Risk, format!("Good: {}", snapshot.problem))
        }
        SnapshotState::Good if snapshot.content.is_some() => Cell::badge(Tone::Ok, "Verified"),
        SnapshotState::Good if snapshot.locked => Cell::badge(Tone::Quiet, "Encrypted, cannot be verified"),
        SnapshotState::Good if snapshot.etcd_checksum_valid == Some(true) => {
            Cell::badge(Tone::Ok, "Checksums valid, not verified yet")
        }
        SnapshotState::Good => Cell::badge(Tone::Quiet, "No etcd checksum, not verified yet"),
    }
}

/// Shows who or what created the snapshot.
pub(crate) fn origin_cell(snapshot: &Snapshot) -> Cell {
    match &snapshot.origin {
        SnapshotOrigin::Manual => Cell::Text(format!("manual, by {}", snapshot.actor)),
        SnapshotOrigin::Schedule { .. } => Cell::Text("schedule".into()),
        SnapshotOrigin::Operation { .. } if snapshot.discovered => Cell::Text("operation".into()),
        SnapshotOrigin::Operation { operation } => {
            Cell::Link { href: routes::operation(operation), text: "operation".into() }
        }
        SnapshotOrigin::Upload => Cell::Text(format!("uploaded by {}", snapshot.actor)),
        SnapshotOrigin::Continuous { .. } => Cell::Text("continuous backup".into()),
        SnapshotOrigin::Fenced { .. } => Cell::Text(format!("fenced member {}", snapshot.member)),
        SnapshotOrigin::PointInTime { .. } => Cell::Text(format!("point in time, by {}", snapshot.actor)),
    }
}

/// Such as `until 2027-02-04: last copy of 30 keys in /apps/billing/`.
pub(super) fn hold_text(snapshot: &Snapshot) -> Option<String> {
    snapshot.hold.as_ref().map(|hold| format!("until {}: {}", format::date(hold.until), hold.reason()))
}

fn actions_cell(snapshot: &Snapshot, may_cancel: bool, has_actions: bool, mut shortcuts: Vec<RowAction>) -> Cell {
    let taking = snapshot.state == SnapshotState::Taking;
    let button = if taking && may_cancel {
        Some(RowAction { id: "cancel", label: "Cancel" })
    } else if !taking && has_actions {
        Some(RowAction { id: "choose", label: "Actions…" })
    } else {
        None
    };
    shortcuts.extend(button);
    if shortcuts.is_empty() { Cell::Empty } else { Cell::Actions(shortcuts) }
}

fn row(snapshot: &Snapshot, vaults: &[Vault], all_clusters: bool, buttons: Cell) -> Row {
    let source = (!snapshot.member.is_empty()).then(|| format!("from {}", snapshot.member));
    let protected = snapshot.protected.then(|| "protected".to_owned());
    let discovered = snapshot.discovered.then(|| "discovered".to_owned());
    let held = hold_text(snapshot).map(|text| format!("held {text}"));
    let own_note = (!snapshot.note.is_empty()).then(|| format!("“{}”", snapshot.note));
    let note = [own_note, source, discovered, protected, held].into_iter().flatten().collect::<Vec<_>>().join(", ");
    let number = |value: Option<u64>| value.map_or(Cell::Empty, Cell::count);
    let size = Cell::bytes(snapshot.bytes.0);
    let mut cells = vec![
        Cell::LinkNote { href: routes::snapshot(&snapshot.id), text: snapshot.name.clone(), note },
        Cell::Ago(snapshot.at),
        state_cell(snapshot),
        number(snapshot.revision.map(|revision| revision.0)),
        number(snapshot.content.as_ref().map(|content| content.keys.0)),
        size,
        origin_cell(snapshot),
    ];
    if all_clusters {
        let name = snapshot.cluster_name.clone();
        cells.insert(
            1,
            match &snapshot.cluster {
                Some(cluster) => Cell::Link { href: routes::cluster_backups(cluster), text: name },
                None => Cell::Muted(name),
            },
        );
    }
    let vault = vaults.iter().find(|vault| vault.id == snapshot.vault);
    cells.push(vault.map_or(Cell::Empty, |vault| Cell::Text(vault.name.clone())));
    cells.push(buttons);
    Row { key: snapshot.id.to_string(), cells }
}

/// A cluster ID and a state name to filter by. An empty string matches everything.
#[derive(Clone, Debug, Default, PartialEq)]
struct SnapshotFilter {
    cluster: String,
    state: String,
}

impl SnapshotFilter {
    fn matches(&self, snapshot: &Snapshot) -> bool {
        let cluster = snapshot.cluster.as_ref().map_or("", ClusterId::as_str);
        (self.cluster.is_empty() || self.cluster == cluster)
            && (self.state.is_empty() || self.state == snapshot.state.as_str())
    }
}

/// Inserts, updates or removes a snapshot in the sorted list. Unless the list is `fully_loaded`, a snapshot that is
/// older than all loaded snapshots is skipped, because it belongs to a later page.
fn merge_snapshot(snapshots: &mut Vec<Snapshot>, snapshot: Snapshot, filter: &SnapshotFilter, fully_loaded: bool) {
    let existing = snapshots.iter().position(|existing| existing.id == snapshot.id);
    let is_finished =
        |index: usize| snapshots.get(index).is_some_and(|existing| existing.state != SnapshotState::Taking);
    if snapshot.state == SnapshotState::Taking && existing.is_some_and(is_finished) {
        // The response to the start request arrived after the completion event. This happens with small snapshots.
        return;
    }
    match (existing, filter.matches(&snapshot)) {
        (Some(index), true) => snapshots[index] = snapshot,
        (Some(index), false) => {
            snapshots.remove(index);
        }
        (None, true) => {
            let index = snapshots.iter().position(|existing| existing.at <= snapshot.at);
            if let Some(index) = index.or(fully_loaded.then_some(snapshots.len())) {
                snapshots.insert(index, snapshot);
            }
        }
        (None, false) => {}
    }
}

/// The state of a snapshot table and its filters.
#[derive(Clone, Copy)]
pub(super) struct SnapshotList {
    pub(super) snapshots: RwSignal<Vec<Snapshot>>,
    pub(super) cluster: RwSignal<String>,
    pub(super) state: RwSignal<String>,
    /// Whether older snapshots may exist.
    has_more: RwSignal<bool>,
    task: RequestTask,
}

impl SnapshotList {
    /// Creates a list from its first page. If `cluster` is `None`, it covers all clusters.
    pub(super) fn new(first_page: Vec<Snapshot>, cluster: Option<&ClusterId>) -> Self {
        let list = Self {
            has_more: RwSignal::new(is_full_page(&first_page)),
            snapshots: RwSignal::new(first_page),
            cluster: RwSignal::new(cluster.map_or_else(String::new, ToString::to_string)),
            state: RwSignal::new(String::new()),
            task: RequestTask::new(),
        };
        let apply = move |message| match message {
            // Events omit the name of a held folder, which not every user may see.
            LiveMessage::Snapshot { snapshot } if snapshot.hold.is_some() => spawn_local(async move {
                if let Ok(named) = rpc::snapshots::snapshot(snapshot.id.clone()).await {
                    list.upsert(named);
                }
            }),
            LiveMessage::Snapshot { snapshot } => list.upsert(*snapshot),
            LiveMessage::SnapshotGone { snapshot } => {
                let _ = list.snapshots.try_update(|snapshots| snapshots.retain(|existing| existing.id != snapshot));
            }
            _ => {}
        };
        LiveStore::get().keep_current(move || list.reload(), apply);
        Effect::new(move |previous: Option<SnapshotFilter>| {
            let filter = SnapshotFilter { cluster: list.cluster.get(), state: list.state.get() };
            if previous.is_some_and(|previous| previous != filter) {
                list.reload();
            }
            filter
        });
        list
    }

    fn filter(self) -> SnapshotFilter {
        let value_of = |signal: RwSignal<String>| signal.try_get_untracked().unwrap_or_default();
        SnapshotFilter { cluster: value_of(self.cluster), state: value_of(self.state) }
    }

    pub(super) fn upsert(self, snapshot: Snapshot) {
        let (filter, has_more) = (self.filter(), self.has_more.try_get_untracked() == Some(true));
        let _ = self.snapshots.try_update(|snapshots| merge_snapshot(snapshots, snapshot, &filter, !has_more));
    }

    /// Reloads the first page.
    fn reload(self) {
        self.load_page(None);
    }

    fn load_page(self, after: Option<SnapshotCursor>) {
        self.task.run(move || {
            let mut after = after.clone();
            async move {
                loop {
                    let filter = self.filter();
                    let (cluster, state) = (filter.cluster.parse().ok(), SnapshotState::parse(&filter.state));
                    let before = self.snapshots.try_get_untracked().unwrap_or_default();
                    let mut page = rpc::snapshots::list_snapshots(cluster, state, after.clone()).await?;
                    if filter != self.filter() {
                        // The filter changed during the request, so start again from the first page.
                        after = None;
                        continue;
                    }
                    let _ = self.has_more.try_set(is_full_page(&page));
                    let _ = self.snapshots.try_update(|snapshots| {
                        // Do not overwrite updates or deletions that arrived on the event stream during the request.
                        page.retain(|loaded| {
                            before.iter().find(|s| s.id == loaded.id) == snapshots.iter().find(|s| s.id == loaded.id)
                        });
                        if after.is_none() {
                            snapshots.retain(|existing| !before.contains(existing));
                        }
                        page.into_iter().for_each(|snapshot| merge_snapshot(snapshots, snapshot, &filter, true));
                    });
                    return Ok(());
                }
            }
        });
    }

    /// Renders the table. `all_clusters` adds the cluster column.
    pub(super) fn view(self, vaults: RwSignal<Vec<Vault>>, all_clusters: bool) -> AnyView {
        let actions = SnapshotDialogs::new(self.snapshots, vaults);
        let (session, navigator) = (Session::get(), Navigator::get());
        let rows = memo(move || {
            let to_row = |snapshot: &Snapshot| {
                let is_allowed = |action: Action| session.can_in(snapshot.cluster.as_ref(), action);
                let may_cancel = is_allowed(Action::TakeSnapshots);
                let shortcuts = vaults.with(|vaults| {
                    actions::shortcuts(snapshot, vaults.iter().find(|vault| vault.id == snapshot.vault), is_allowed)
                });
                let buttons = actions_cell(snapshot, may_cancel, actions::has_actions(snapshot), shortcuts);
                vaults.with(|vaults| row(snapshot, vaults, all_clusters, buttons))
            };
            self.snapshots.with(|snapshots| snapshots.iter().map(to_row).collect::<Vec<_>>())
        });
        let on_action = Callback::new(move |(key, action): (String, &'static str)| {
            let Ok(id) = key.parse::<SnapshotId>() else { return };
            match action {
                "cancel" => actions.cancel(id),
                "download" => actions.download(&id),
                "restore" => {
                    let path = self
                        .snapshots
                        .with_untracked(|snapshots| snapshots.iter().find(|s| s.id == id).map(actions::restore_path));
                    if let Some(path) = path {
                        navigator.go(path);
                    }
                }
                _ => actions.selected.set(Some(id)),
            }
        });
        let load_older = Callback::new(move |()| {
            self.load_page(self.snapshots.with_untracked(|snapshots| snapshots.last().map(SnapshotCursor::after)))
        });
        let is_empty = memo(move || self.snapshots.with(Vec::is_empty));
        let columns: &'static [Column] = if all_clusters { &ALL_CLUSTERS_COLUMNS } else { &SINGLE_CLUSTER_COLUMNS };
        let table = move || {
            if is_empty.get() {
                let filtered = self.state.with(|state| !state.is_empty());
                empty_list(filtered || (all_clusters && self.cluster.with(|cluster| !cluster.is_empty())))
            } else {
                view! {
                    <div class="snapshot-list">
                        <DataTable caption="Snapshots" columns=columns rows=rows filter=true on_action=on_action/>
                    </div>
                }
                .into_any()
            }
        };
        let load_more_button = move || {
            self.has_more
                .get()
                .then(|| view! { <Button label="Load older" variant=ButtonVariant::Bare busy=self.task.busy on_press=load_older/> })
        };
        view! {
            <ProblemBox problem=self.task.problem/>
            {move || table()}
            {move || load_more_button()}
            {actions.view()}
        }
        .boxed()
    }
}

fn is_full_page(page: &[Snapshot]) -> bool {
    page.len() >= rpc::snapshots::PAGE_SIZE as usize
}

fn empty_list(filtered: bool) -> AnyView {
    if filtered {
        empty_state("No matching snapshots", "Change the cluster or state filter.")
    } else {
        empty_state("No snapshots yet", "Take a snapshot, add a schedule or upload a snapshot.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::json_u64::JsonU64;

    fn snapshot_at(number: u8, at: i64) -> Snapshot {
        Snapshot { id: SnapshotId::from_random([number; 10]), at: Timestamp(at), ..sample::snapshot() }
    }

    #[test]
    fn row_has_a_cell_for_each_column_in_both_tables() {
        let (snapshot, vaults) = (sample::snapshot(), [sample::vault()]);
        assert_eq!(row(&snapshot, &vaults, false, Cell::Empty).cells.len(), SINGLE_CLUSTER_COLUMNS.len());
        let all_clusters_row = row(&snapshot, &vaults, true, Cell::Empty);
        assert_eq!(all_clusters_row.cells.len(), ALL_CLUSTERS_COLUMNS.len());
        assert_eq!(all_clusters_row.cells[8], Cell::Text("local".into()));
        assert_eq!(all_clusters_row.cells[1].search_text(), "demo");
        assert!(all_clusters_row.cells[0].search_text().ends_with("protected"), "{:?}", all_clusters_row.cells[0]);
    }

    #[test]
    fn merging_a_snapshot_keeps_the_list_newest_first_and_replaces_its_existing_entry() {
        let no_filter = SnapshotFilter::default();
        let mut snapshots = vec![snapshot_at(3, 30), snapshot_at(1, 10)];
        merge_snapshot(&mut snapshots, snapshot_at(2, 20), &no_filter, true);
        merge_snapshot(&mut snapshots, snapshot_at(4, 40), &no_filter, true);
        let times = |snapshots: &[Snapshot]| snapshots.iter().map(|s| s.at.0).collect::<Vec<_>>();
        assert_eq!(times(&snapshots), [40, 30, 20, 10]);
        merge_snapshot(&mut snapshots, Snapshot { protected: false, ..snapshot_at(2, 20) }, &no_filter, true);
        assert_eq!((times(&snapshots), snapshots[2].protected), (vec![40, 30, 20, 10], false));
        merge_snapshot(&mut snapshots, snapshot_at(5, 5), &no_filter, false);
        assert_eq!(times(&snapshots).len(), 4, "a snapshot beyond the loaded range is skipped");
    }

    #[test]
    fn merge_drops_snapshots_that_do_not_match_the_filter() {
        let mut snapshots = vec![snapshot_at(1, 10)];
        let failed = SnapshotFilter { state: "failed".into(), ..SnapshotFilter::default() };
        merge_snapshot(&mut snapshots, snapshot_at(2, 20), &failed, true);
        merge_snapshot(&mut snapshots, snapshot_at(1, 10), &failed, true);
        assert!(snapshots.is_empty());
        let other_cluster = SnapshotFilter { cluster: "c-other".into(), ..SnapshotFilter::default() };
        assert!(!other_cluster.matches(&snapshot_at(1, 10)));
        assert!(
            !other_cluster.matches(&Snapshot { cluster: None, ..snapshot_at(1, 10) }),
            "a snapshot without a cluster matches no cluster filter"
        );
    }

    #[test]
    fn state_cell_describes_each_snapshot_state() {
        let mut snapshot = sample::snapshot();
        let state_text = |snapshot: &Snapshot| state_cell(snapshot).search_text();
        assert!(state_text(&snapshot).starts_with("Verified"));
        snapshot.content = None;
        assert_eq!(state_text(&snapshot), "Checksums valid, not verified yet");
        snapshot.etcd_checksum_valid = None;
        assert!(state_text(&snapshot).contains("No etcd checksum"));
        snapshot.problem = "no identity".into();
        assert_eq!(state_text(&snapshot), "Good: no identity");
        snapshot.rejected_by_etcd = true;
        assert_eq!(state_text(&snapshot), "Not restorable: no identity");
        snapshot.state = SnapshotState::Taking;
        (snapshot.bytes, snapshot.expected) = (JsonU64(25), JsonU64(100));
        assert_eq!(state_text(&snapshot), "in progress, 25 %");
        snapshot.expected = JsonU64(0);
        assert_eq!(state_text(&snapshot), "in progress");
    }

    #[test]
    fn running_snapshot_or_upload_can_be_cancelled() {
        let mut snapshot = sample::snapshot();
        let button = |snapshot: &Snapshot, may_cancel| match actions_cell(snapshot, may_cancel, true, Vec::new()) {
            Cell::Actions(actions) => actions[0].id,
            _ => "none",
        };
        assert_eq!(button(&snapshot, true), "choose");
        snapshot.state = SnapshotState::Taking;
        assert_eq!((button(&snapshot, true), button(&snapshot, false)), ("cancel", "none"));
        snapshot.origin = SnapshotOrigin::Upload;
        assert_eq!(button(&snapshot, true), "cancel");
        assert_eq!(state_cell(&snapshot).search_text(), "uploading, 100 %");
    }
}
