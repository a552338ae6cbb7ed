//! The backups of one cluster: status, the snapshot button, continuous backup, schedules, snapshots and drills.
//!
//! A snapshot in progress is always shown with its progress and can be cancelled, regardless of who started it.

use super::default_vault::ClusterDefault;
use super::list::SnapshotList;
use super::upload::{UploadTarget, upload_dialog};
use super::{continuous, deletions, drills, schedules, status_list, take, vaults};
use crate::clock::Clock;
use crate::components::clusters::backup_status;
use crate::components::denied;
use crate::components::display::{ProblemBox, Tone, panel_head, text_note};
use crate::components::forms::{Button, ConfirmDialog, open_dialog_button};
use crate::components::{RequestTask, keyed};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::rpc::continuous_backup::ContinuousBackupPage;
use crate::rpc::snapshots::BackupPage;
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::{Drill, Schedule, Snapshot, SnapshotState};
use quorate_domain::keys::Key;
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId};

/// Renders the content below the cluster header.
pub(crate) fn cluster_backups_view(
    cluster: &ClusterId,
    page: BackupPage,
    recording: ContinuousBackupPage,
    kubernetes_prefixes: Vec<Key>,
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
    let id = StoredValue::new(cluster.clone());
    let default_vault = RwSignal::new(page.default_vault);
    provide_context(ClusterDefault(default_vault));
    let can_take = Session::get().can_in(Some(cluster), Action::TakeSnapshots);
    let take = can_take.then(|| take::button(id, list, vaults, default_vault));
    let uploading = RwSignal::new(false);
    let upload = match Session::get().can_in(Some(cluster), Action::ManageSnapshots) {
        true => open_dialog_button("Upload…", uploading),
        false => denied(&["Restore…"], Action::RunDangerous, Some(cluster)),
    };
    view! {
        {status_panel(cluster, list, take)}
        {deletions::panel(cluster, kubernetes_prefixes)}
        {continuous::panels(cluster, recording, vaults, list)}
        {schedules::panel(cluster, schedules, vaults, reload_health)}
        <section class="panel" aria-label="Snapshots">
            {panel_head("Snapshots", upload)}
            {page.attachable.into_iter().map(|snapshot| attach_note(id, snapshot)).collect_view()}
            {discovered_note(id, page.discovered)}
            {list.view(vaults, false)}
        </section>
        {upload_dialog(uploading, UploadTarget::Fixed(cluster.clone()), vaults, Callback::new(move |snapshot| list.upsert(snapshot)))}
        {drills::panel(drill_list)}
    }
    .boxed()
}

fn attach_note(cluster: StoredValue<ClusterId>, snapshot: Snapshot) -> AnyView {
    let (shown, open, task) = (RwSignal::new(true), RwSignal::new(false), RequestTask::new());
    let id = StoredValue::new(snapshot.id);
    let attach = task.callback(move || async move {
        rpc::snapshots::attach_snapshots(id.get_value(), cluster.get_value()).await?;
        let _ = (open.try_set(false), shown.try_set(false));
        Ok(())
    });

    let text =
        format!("The snapshots of the unregistered cluster {} have this cluster's etcd ID.", snapshot.cluster_name);
    let note = move || {
        view! { <p class="attention-line"><span>{text.clone()}</span>{open_dialog_button("Attach…", open)}</p> }.boxed()
    };
    view! {
        {move || shown.get().then(&note)}
        <ConfirmDialog open=open title="Attach the snapshots to this cluster?" confirm_label="Attach" task=task on_confirm=attach>
            <p>"Different clusters can have the same ID. Continue only if both are the same cluster: its admins can then download and restore these snapshots."</p>
        </ConfirmDialog>
    }
    .boxed()
}

fn discovered_note(cluster: StoredValue<ClusterId>, count: u32) -> AnyView {
    let (shown, open, task) = (RwSignal::new(count > 0), RwSignal::new(false), RequestTask::new());
    let can_manage = Session::get().can_in(Some(&cluster.get_value()), Action::ManageSnapshots);
    let take_over = task.callback(move || async move {
        rpc::snapshots::take_over_snapshots(cluster.get_value()).await?;
        let _ = (open.try_set(false), shown.try_set(false));
        Ok(())
    });

    let note = move || {
        let text =
            format!("Retention ignores {} that a scan discovered.", format::plural_grouped(count.into(), "snapshot"));
        view! { <p class="attention-line"><span>{text}</span>{can_manage.then(|| open_dialog_button("Take over…", open))}</p> }.boxed()
    };
    view! {
        {move || shown.get().then(note)}
        <ConfirmDialog open=open title="Take over the discovered snapshots?" confirm_label="Take over" task=task on_confirm=take_over>
            <p>"Retention then deletes the old ones that a schedule took. Make sure that no other console needs them, and protect those that you want to keep."</p>
        </ConfirmDialog>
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
fn status_panel(cluster: &ClusterId, list: SnapshotList, take: Option<AnyView>) -> AnyView {
    let (live, clock) = (LiveStore::get(), Clock::get());
    let id = StoredValue::new(cluster.clone());
    let health = memo(move || id.with_value(|id| live.backups().get(id)));
    let messages = memo(move || health.with(|h| h.as_ref().map(|h| backup_status::status_messages(h, clock.now()))));
    let in_progress = memo(move || {
        let is_in_progress = |snapshot: &&Snapshot| snapshot.state == SnapshotState::Taking;
        list.snapshots.with(|snapshots| snapshots.iter().filter(is_in_progress).cloned().collect::<Vec<_>>())
    });
    let cancel_task = RequestTask::new();
    let can_take = take.is_some();
    let required_keys = memo(move || {
        list.snapshots
            .with(|all| all.iter().find(|snapshot| snapshot.is_good()).map(|newest| newest.required_keys.clone()))
    });
    view! {
        <section class="panel" aria-label="Backups">
            {panel_head("Backups", take)}
            {move || messages.with(|messages| messages.as_ref().map(|messages| status_list(messages)))}
            {move || required_keys.get().into_iter().flatten().map(|key| text_note(Tone::Risk, key.warning())).collect_view()}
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
