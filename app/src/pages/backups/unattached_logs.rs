//! The logs of removed clusters, and those that a scan has discovered.

use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, Row, RowAction, titled_panel};
use crate::components::forms::{ButtonVariant, ConfirmDialog};
use crate::components::layout::{Toasts, dialog_open_signal};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::session::Session;
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::backups::continuous::{UnattachedLog, log_expiry_note};
use quorate_domain::backups::snapshots::Vault;
use quorate_domain::{Action, ClusterId, Timestamp};
use std::convert::identity;

const COLUMNS: [Column; 6] = [
    Column::text("Cluster"),
    Column::text("Storage"),
    Column::text("Last change"),
    Column::number("Size"),
    Column::text("Expiry"),
    Column::actions(),
];

fn row_key(log: &UnattachedLog) -> String {
    format!("{}/{}", log.vault, log.id)
}

fn row(log: &UnattachedLog, vaults: &[Vault], can_delete: bool) -> Row {
    let note = if log.discovered { "discovered" } else { "removed from the console" };
    let vault = vaults.iter().find(|vault| vault.id == log.vault);
    Row {
        key: row_key(log),
        cells: vec![
            Cell::TextNote { text: log.name().to_owned(), note: note.into() },
            vault.map_or(Cell::Empty, |vault| Cell::Text(vault.name.clone())),
            Cell::Ago(log.to_time),
            Cell::bytes(log.bytes.0),
            log.expires_at.map_or_else(|| Cell::Muted("never".into()), |at| Cell::Text(format::minute(at))),
            if can_delete { Cell::Actions(vec![RowAction { id: "delete", label: "Delete…" }]) } else { Cell::Empty },
        ],
    }
}

/// Shows nothing without such logs.
pub(super) fn panel(logs: Vec<UnattachedLog>, vaults: RwSignal<Vec<Vault>>) -> AnyView {
    let (logs, deleting, session) = (RwSignal::new(logs), RwSignal::new(None::<UnattachedLog>), Session::get());
    // Each scan and deletion reloads the storage.
    Effect::new(move |previous: Option<()>| {
        vaults.track();
        if previous.is_some() {
            refresh_signal(logs, rpc::continuous_backup::unattached_logs(), identity);
        }
    });

    let rows = memo(move || {
        let vaults = vaults.get();
        let can_delete = |log: &UnattachedLog| session.can_in(log.cluster.as_ref(), Action::ManageSnapshots);
        logs.with(|logs| logs.iter().map(|log| row(log, &vaults, can_delete(log))).collect::<Vec<_>>())
    });
    let has_logs = memo(move || logs.with(|logs| !logs.is_empty()));
    let on_action = Callback::new(move |(key, _): (String, &'static str)| {
        deleting.set(logs.with_untracked(|logs| logs.iter().find(|log| row_key(log) == key).cloned()));
    });
    let table = move || {
        let table = view! { <DataTable caption="Unattached logs" columns=&COLUMNS rows=rows on_action=on_action/> };
        titled_panel("Unattached logs", table.into_any())
    };
    view! { {move || has_logs.get().then(table)}{delete_dialog(deleting, vaults)} }.boxed()
}

fn delete_dialog(deleting: RwSignal<Option<UnattachedLog>>, vaults: RwSignal<Vec<Vault>>) -> AnyView {
    let (open, task, toasts) = (dialog_open_signal(deleting), RequestTask::new(), Toasts::get());
    let title = Signal::derive(move || {
        deleting.with(|log| log.as_ref().map_or(String::new(), |log| format!("Delete the log of {}?", log.name())))
    });
    let consequence = move || deleting.with(|log| log.as_ref().map(UnattachedLog::deletion_warning));
    let delete = task.callback_for_selected(deleting, move |log| async move {
        rpc::continuous_backup::delete_unattached_log(log.vault, log.id).await?;
        toasts.show("The log was deleted");
        let _ = deleting.try_set(None);
        refresh_signal(vaults, rpc::vaults::vaults(), identity);
        Ok(())
    });
    view! {
        <ConfirmDialog open=open title=title confirm_label="Delete log" task=task on_confirm=delete variant=ButtonVariant::Danger>
            <p>{consequence}</p>
        </ConfirmDialog>
    }
    .boxed()
}

/// Names the expiry of a cluster's log, for the dialog that removes the cluster.
pub(crate) fn log_expiry_notice(cluster: ClusterId, open: RwSignal<bool>) -> AnyView {
    let expiry = RwSignal::new(None::<Timestamp>);
    Effect::new(move |_| {
        if open.get() {
            let request = rpc::continuous_backup::recording(cluster.clone(), None);
            refresh_signal(expiry, request, |page| page.status.expiry_after_removal);
        }
    });
    let note = move || expiry.get().map(|at| view! { <p>{log_expiry_note(&format::minute(at))}</p> });
    view! { {note} }.into_any()
}
