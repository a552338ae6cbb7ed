//! The backups of one cluster: status, the snapshot button, continuous backup, schedules, snapshots and drills.
//!
//! A snapshot in progress is always shown with its progress and can be cancelled, regardless of who started it.

use super::list::SnapshotList;
use super::upload::{UploadTarget, upload_dialog, vault_options};
use super::{continuous, drills, schedules, status_list, vaults};
use crate::clock::Clock;
use crate::components::clusters::backup_status;
use crate::components::display::{Icon, ProblemBox, panel_head};
use crate::components::forms::{Button, ButtonVariant, Select, close_dialog_button, open_dialog_button};
use crate::components::layout::{Dialog, Toasts};
use crate::components::{RequestTask, keyed};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::rpc::continuous_backup::ContinuousBackupPage;
use crate::rpc::snapshots::BackupPage;
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::{Drill, Schedule, Snapshot, SnapshotState, Vault};
use quorate_domain::clusters::live::LiveMessage;
use quorate_domain::{Action, ClusterId, VaultId};

/// Renders the content below the cluster header.
pub(crate) fn cluster_backups_view(
    cluster: &ClusterId,
    page: BackupPage,
    recording: ContinuousBackupPage,
    drill_list: Vec<Drill>,
) -> AnyView {
    let live = LiveStore::get();
    live.backups().seed(vec![(cluster.clone(), page.health)]);
    let (vaults, schedules) = (RwSignal::new(page.vaults), RwSignal::new(page.schedules));
    let drill_list = RwSignal::new(drill_list);
    let list = SnapshotList::new(page.snapshots, Some(cluster));
    vaults::reload_on_snapshot_change(vaults);
    reload_on_snapshot_change(cluster.clone(), drill_list, schedules);
    let reload_health = Callback::new(move |()| live.backups().refresh());
    let uploading = RwSignal::new(false);
    let upload =
        Session::get().can_in(Some(cluster), Action::ManageSnapshots).then(|| open_dialog_button("Upload…", uploading));
    view! {
        {status_panel(cluster, list, vaults)}
        {continuous::panels(cluster, recording, vaults, list)}
        {schedules::panel(cluster, schedules, vaults, reload_health)}
        <section class="panel" aria-label="Snapshots">
            {panel_head("Snapshots", upload)}
            {list.view(vaults, false)}
        </section>
        {upload_dialog(uploading, UploadTarget::Fixed(cluster.clone()), vaults, Callback::new(move |snapshot| list.upsert(snapshot)))}
        {drills::panel(drill_list)}
    }
    .boxed()
}

/// Reloads the drills and the schedules' run times whenever a snapshot of the cluster changes.
fn reload_on_snapshot_change(cluster: ClusterId, drill_list: RwSignal<Vec<Drill>>, schedules: RwSignal<Vec<Schedule>>) {
    let cluster_id = cluster.clone();
    let reload = move || {
        let cluster = cluster.clone();
        spawn_local(async move {
            if let Ok(loaded) = rpc::opened_snapshots::drills(Some(cluster.clone())).await {
                let _ = drill_list.try_set(loaded);
            }
            // Discard the response if a schedule is saved or deleted during the request, because that change is newer.
            let before = schedules.try_get_untracked();
            if before.is_some()
                && let Ok(page) = rpc::snapshots::backups(cluster).await
                && schedules.try_get_untracked() == before
            {
                let _ = schedules.try_set(page.schedules);
            }
        });
    };
    LiveStore::get().keep_current(reload.clone(), move |message| {
        if let LiveMessage::Snapshot { snapshot } = message
            && snapshot.state != SnapshotState::Taking
            && snapshot.cluster.as_ref() == Some(&cluster_id)
        {
            reload();
        }
    });
}

/// The backup status, the snapshots in progress and the snapshot button.
fn status_panel(cluster: &ClusterId, list: SnapshotList, vaults: RwSignal<Vec<Vault>>) -> AnyView {
    let (live, clock) = (LiveStore::get(), Clock::get());
    let id = StoredValue::new(cluster.clone());
    let health = memo(move || id.with_value(|id| live.backups().get(id)));
    let messages = memo(move || health.with(|h| h.as_ref().map(|h| backup_status::status_messages(h, clock.now()))));
    let in_progress = memo(move || {
        let is_in_progress = |snapshot: &&Snapshot| snapshot.state == SnapshotState::Taking;
        list.snapshots.with(|snapshots| snapshots.iter().filter(is_in_progress).cloned().collect::<Vec<_>>())
    });
    let cancel_task = RequestTask::new();
    let can_take = Session::get().can_in(Some(cluster), Action::TakeSnapshots);
    view! {
        <section class="panel" aria-label="Backups">
            {panel_head("Backups", can_take.then(|| take_snapshot_button(id, list, vaults)))}
            {move || messages.with(|messages| messages.as_ref().map(|messages| status_list(messages)))}
            <ProblemBox problem=cancel_task.problem/>
            {keyed(
                move || in_progress.get(),
                |snapshot: &Snapshot| snapshot.id.to_string(),
                move |snapshot| progress(snapshot, in_progress, can_take.then_some(cancel_task)),
            )}
        </section>
    }
    .boxed()
}

/// Formats the bytes received, the expected total and the source member.
fn progress_text(snapshot: &Snapshot) -> String {
    let (received, total) = (snapshot.bytes.0, snapshot.expected.0);
    let source = if snapshot.member.is_empty() { String::new() } else { format!(" from {}", snapshot.member) };
    if total == 0 {
        return format!("{} received{source}", format::bytes(received));
    }
    format!("{} of {}{source}", format::bytes(received), format::bytes(total))
}

fn progress(snapshot: &Snapshot, in_progress: Memo<Vec<Snapshot>>, cancel_task: Option<RequestTask>) -> AnyView {
    let id = snapshot.id.clone();
    let current = memo(move || {
        in_progress.with(|snapshots| {
            snapshots.iter().find(|s| s.id == id).map(|s| (progress_text(s), s.bytes.0, s.expected.0.max(1)))
        })
    });
    let bar = move || {
        current.get().map(|(text, value, max)| {
            view! {
                <span role="status">{text}</span>
                <progress aria-label="Snapshot" value=value.min(max).to_string() max=max.to_string()></progress>
            }
        })
    };
    let id = snapshot.id.clone();
    let cancel = cancel_task.map(|task| {
        let on_press = task.callback(move || rpc::snapshots::cancel_snapshot(id));
        view! { <Button label="Cancel" busy=task.busy on_press=on_press/> }.into_any()
    });
    view! {
        <div class="backup-taking">
            <code class="backup-name">{snapshot.name.clone()}</code>
            {move || bar()}
            {cancel}
        </div>
    }
    .boxed()
}

/// The button that takes a snapshot. If there are several backup storage locations, a dialog asks which to use.
fn take_snapshot_button(cluster: StoredValue<ClusterId>, list: SnapshotList, vaults: RwSignal<Vec<Vault>>) -> AnyView {
    let (dialog_open, task, toasts) = (RwSignal::new(false), RequestTask::new(), Toasts::get());
    let vault = RwSignal::new(String::new());
    let start = task.callback(move || async move {
        let vault = vault.with_untracked(|vault| vault.parse::<VaultId>().ok());
        let snapshot = rpc::snapshots::take_snapshot(cluster.get_value(), vault).await?;
        toasts.show("Snapshot started");
        list.upsert(snapshot);
        let _ = dialog_open.try_set(false);
        Ok(())
    });
    let has_several_vaults = memo(move || vaults.with(|vaults| vaults.len() > 1));
    let on_press = Callback::new(move |()| {
        if has_several_vaults.get_untracked() {
            vault.set(vaults.with_untracked(|vaults| vaults.first().map(|v| v.id.to_string()).unwrap_or_default()));
            dialog_open.set(true);
        } else {
            start.try_run(());
        }
    });
    let label =
        Signal::derive(move || if has_several_vaults.get() { "Take snapshot…" } else { "Take snapshot" }.to_owned());
    let page_error = Signal::derive(move || task.problem.get().filter(|_| !dialog_open.get()));
    view! {
        <ProblemBox problem=page_error/>
        <Button label=label variant=ButtonVariant::Primary busy=task.busy on_press=on_press/>
        <Dialog open=dialog_open title="Take a snapshot">
            <p class="muted">{Icon::Info.view()}" The snapshot is taken from an up-to-date follower, or otherwise from the leader. It contains all \
             secrets of the cluster."</p>
            <Select label="Backup storage" name="take_vault" value=vault options=vaults.with_untracked(|vaults| vault_options(vaults))/>
            <ProblemBox problem=task.problem/>
            <div class="form-actions">
                <Button label="Take snapshot" variant=ButtonVariant::Primary busy=task.busy on_press=start/>
                {close_dialog_button("Cancel", dialog_open)}
            </div>
        </Dialog>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn progress_text_shows_bytes_and_source_member() {
        let mut snapshot = sample::snapshot();
        (snapshot.bytes, snapshot.expected) = (JsonU64(1 << 20), JsonU64(3 << 20));
        assert_eq!(progress_text(&snapshot), "1 MiB of 3 MiB from lab2");
        (snapshot.expected, snapshot.member) = (JsonU64(0), String::new());
        assert_eq!(progress_text(&snapshot), "1 MiB received");
    }
}
