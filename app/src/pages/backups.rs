//! The Backups page: backup status by cluster, all snapshots, and backup storage.
//!
//! Alarms are listed first. The `backup_status` module provides the same messages to the fleet and cluster pages. The
//! Backups tab of a cluster is `pages::cluster::backups`.

mod actions;
mod cluster_backups;
mod console_backups;
mod continuous;
pub(crate) mod cron;
mod default_vault;
mod deletions;
mod drill_host;
mod drills;
mod list;
mod schedule_form;
mod schedules;
mod snapshot;
mod take;
mod unattached_logs;
mod upload;
mod vault_form;
mod vault_keys;
mod vaults;

pub(crate) use cluster_backups::cluster_backups_view;
pub(crate) use console_backups::ConsoleBackupsPage;
pub(crate) use snapshot::SnapshotPage;
pub(crate) use unattached_logs::log_expiry_notice;
pub(crate) use upload::{UploadTarget, upload_dialog};
pub(crate) use vaults::add_storage_dialog;

use crate::clock::Clock;
use crate::components::clusters::backup_status;
use crate::components::display::{Cell, Column, DataTable, Row, Tone, badge, panel_head, table_or_empty, titled_panel};
use crate::components::forms::{Select, open_dialog_button};
use crate::data::{BoxedView, PageData, memo};
use crate::live::LiveStore;
use crate::pages::load_page;
use crate::rpc::console::ConsoleBackupsPage;
use crate::session::Session;
use crate::{routes, rpc};
use leptos::prelude::*;
use list::SnapshotList;
use quorate_domain::backups::continuous::UnattachedLog;
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot, SnapshotState};
use quorate_domain::clusters::ClusterView;
use quorate_domain::{Action, ClusterId, Timestamp};
use serde::{Deserialize, Serialize};

const COLUMNS: [Column; 5] = [
    Column::text("Cluster"),
    Column::text("State"),
    Column::text("Last good snapshot"),
    Column::text("Last drill"),
    Column::text("Schedule"),
];

#[derive(Clone, Serialize, Deserialize)]
struct BackupsPageData {
    clusters: Vec<ClusterView>,
    healths: Vec<(ClusterId, BackupHealth)>,
    snapshots: Vec<Snapshot>,
    logs: Vec<UnattachedLog>,
    console: ConsoleBackupsPage,
}

#[component]
pub(crate) fn Backups() -> AnyView {
    let data = PageData::new(|| async {
        Ok(BackupsPageData {
            clusters: rpc::clusters::fleet().await?,
            healths: rpc::snapshots::backup_healths().await?,
            snapshots: rpc::snapshots::list_snapshots(None, None, None).await?,
            logs: rpc::continuous_backup::unattached_logs().await?,
            console: rpc::console::console_backups().await?,
        })
    });
    load_page("Backups", data, content)
}

fn content(page: BackupsPageData) -> AnyView {
    let live = LiveStore::get();
    let clusters: Vec<_> = page.clusters.iter().map(|view| (view.id.clone(), view.name.clone())).collect();
    live.seed(page.clusters, true);
    live.backups().seed(page.healths);
    let vaults = RwSignal::new(page.console.vaults.clone());
    vaults::reload_on_snapshot_change(vaults);
    let list = SnapshotList::new(page.snapshots, None);
    let uploading = RwSignal::new(false);
    let upload = Session::get().can(Action::ManageSnapshots).then(|| open_dialog_button("Upload…", uploading));
    let mut cluster_options = vec![(String::new(), "All clusters".to_owned())];
    cluster_options.extend(clusters.iter().map(|(id, name)| (id.to_string(), name.clone())));
    view! {
        {status_table()}
        <section class="panel" aria-label="Snapshots">
            {panel_head("Snapshots", upload)}
            <div class="backup-filters">
                <Select label="Cluster" name="filter_cluster" value=list.cluster options=cluster_options/>
                <Select label="State" name="filter_state" value=list.state options=state_options()/>
            </div>
            {list.view(vaults, true)}
        </section>
        {upload_dialog(uploading, UploadTarget::Selectable(clusters), vaults, Callback::new(move |snapshot| list.upsert(snapshot)))}
        {unattached_logs::panel(page.logs, vaults)}
        {vaults::panel(vaults, &page.console)}
        {console_backups::panel(page.console)}
    }
    .boxed()
}

fn state_options() -> Vec<(String, String)> {
    let states = [SnapshotState::Good, SnapshotState::Taking, SnapshotState::Failed];
    let label = |state| match state {
        SnapshotState::Taking => "in progress",
        SnapshotState::Good => "good",
        SnapshotState::Failed => "failed",
    };
    let options = states.map(|state| (state.as_str().to_owned(), label(state).to_owned()));
    [(String::new(), "All states".to_owned())].into_iter().chain(options).collect()
}

/// The backup status of each cluster. Clusters with alarms come first.
fn status_table() -> AnyView {
    let (live, clock) = (LiveStore::get(), Clock::get());
    let rows = memo(move || {
        let now = clock.now();
        let mut clusters = live.clusters();
        clusters.sort_by_key(|view| view.name.clone());
        let with_health = clusters.into_iter().filter_map(|view| Some((live.backups().get(&view.id)?, view)));
        let mut entries: Vec<(ClusterView, BackupHealth)> = with_health.map(|(health, view)| (view, health)).collect();
        entries.sort_by_key(|(_, health)| !health.needs_attention());
        entries.iter().map(|(view, health)| row(view, health, now)).collect::<Vec<_>>()
    });
    let empty = ("No clusters yet", "Install or adopt a cluster to manage its backups here.");
    let table = table_or_empty(rows, empty, move || {
        view! { <DataTable caption="Backup status by cluster" columns=&COLUMNS rows=rows/> }.into_any()
    });
    titled_panel("Backup status", table)
}

fn row(view: &ClusterView, health: &BackupHealth, now: Timestamp) -> Row {
    // There is always at least one message: either a good snapshot exists or none does.
    let state = backup_status::status_messages(health, now).into_iter().next();
    let ago =
        |at: Option<Timestamp>, placeholder: &str| at.map_or_else(|| Cell::Muted(placeholder.to_owned()), Cell::Ago);
    Row {
        key: view.id.to_string(),
        cells: vec![
            Cell::Link { href: routes::cluster_backups(&view.id), text: view.name.clone() },
            state.map_or(Cell::Empty, |(tone, text)| Cell::Badge { tone, text }),
            ago(health.last_good, "none"),
            ago(health.last_drill, "never"),
            Cell::Text(if health.scheduled { "on" } else { "none" }.into()),
        ],
    }
}

/// Renders status messages as a list of badges.
fn status_list(messages: &[(Tone, String)]) -> AnyView {
    let lines = messages.iter().map(|(tone, text)| view! { <li>{badge(*tone, text.clone())}</li> }.boxed());
    view! { <ul class="backup-words">{lines.collect_view()}</ul> }.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn row_shows_the_most_severe_backup_status() {
        let health = BackupHealth { problem: "the disk is full".into(), ..BackupHealth::default() };
        let row = row(&sample::view("demo", 3, 3), &health, Timestamp(0));
        assert_eq!(row.cells.len(), COLUMNS.len());
        assert_eq!(row.cells[1].search_text(), "The latest snapshot failed: the disk is full");
        assert_eq!(row.cells[4], Cell::Text("none".into()));
    }
}
