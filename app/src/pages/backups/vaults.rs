//! The table of backup storage locations, with their usage and availability. The editor is in `vault_form`.
//!
//! The panel warns that backup storage holds all secrets of the clusters whose snapshots it stores.

use super::vault_form::{self, StoragePanel, VaultFormTarget};
use super::vault_keys;
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction, Tone, panel_head, text_note};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, query_param_signal};
use crate::components::layout::{Toasts, dialog_open_signal};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::rpc::console::ConsoleBackupsPage;
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{SnapshotState, StorageScan, Vault, VaultLocation};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, VaultId};
use std::convert::identity;
use std::time::Duration;

const COLUMNS: [Column; 7] = [
    Column::text("Name"),
    Column::text("Location"),
    Column::text("State"),
    Column::number("Snapshots"),
    Column::number("Used"),
    Column::text("Encryption"),
    Column::actions(),
];

/// Formats a backup storage location as a directory, or as a bucket and endpoint.
pub(crate) fn location_text(vault_location: &VaultLocation) -> String {
    match vault_location {
        VaultLocation::Local { directory } => directory.clone(),
        VaultLocation::S3 { endpoint, bucket, prefix, .. } => {
            let endpoint = if endpoint.is_empty() { "AWS" } else { endpoint };
            let slash = if prefix.is_empty() { "" } else { "/" };
            format!("{bucket}{slash}{prefix} at {endpoint}")
        }
    }
}

fn usage_cell(vault: &Vault) -> Cell {
    let used = vault.used.0;
    match vault.budget {
        Some(budget) => {
            let text = format!("{} of {}", format::bytes(used), format::bytes(budget.0));
            Cell::Meter { value: used, max: budget.0, text }
        }
        None => Cell::bytes(used),
    }
}

fn encryption_cell(vault: &Vault) -> Cell {
    match (&vault.recipient, vault.has_identity) {
        (None, _) => Cell::Muted("none".into()),
        (Some(_), true) => Cell::Text("age, identity stored".into()),
        (Some(_), false) => {
            let text = "age, no identity: cannot open, test or restore snapshots".into();
            Cell::Badge { tone: Tone::Info, text }
        }
    }
}

fn row(vault: &Vault, can_manage: bool) -> Row {
    let state = if vault.problem.is_empty() {
        Cell::badge(Tone::Ok, "available")
    } else {
        Cell::badge(Tone::Bad, vault.problem.clone())
    };
    let button = |id, label| RowAction { id, label };
    let buttons = if can_manage {
        Cell::Actions(vec![
            button("try", "Test"),
            button("scan", "Scan"),
            button("change", "Edit…"),
            button("delete", "Remove…"),
        ])
    } else {
        Cell::Empty
    };
    Row {
        key: vault.id.to_string(),
        cells: vec![
            Cell::Text(if vault.is_default { format!("{} (default)", vault.name) } else { vault.name.clone() }),
            Cell::Mono(location_text(&vault.location)),
            state,
            Cell::count(vault.snapshots.into()),
            usage_cell(vault),
            encryption_cell(vault),
            buttons,
        ],
    }
}

fn skipped_note(vault: &Vault) -> Option<AnyView> {
    let scan = vault.last_scan.as_ref().filter(|scan| scan.skipped > 0)?;
    let count = format::plural_grouped(scan.skipped.into(), "manifest");
    let reasons: String = scan.problems.iter().take(3).map(|problem| format!(" {problem}.")).collect();
    Some(text_note(Tone::Risk, format!("The scan of {} skipped {count}.{reasons}", vault.name)))
}

fn deletion_note(vault: &Vault) -> Option<AnyView> {
    vault.last_scan.as_ref().filter(|scan| scan.deletion_denied)?;
    let text =
        format!("The credentials of {} may not delete. Backups stay until a lifecycle rule expires them.", vault.name);
    Some(text_note(Tone::Info, text))
}

fn reload(vaults: RwSignal<Vec<Vault>>) {
    refresh_signal(vaults, rpc::vaults::vaults(), identity);
}

/// Reloads the backup storage locations when a snapshot finishes or is deleted, to keep their usage current.
pub(super) fn reload_on_snapshot_change(vaults: RwSignal<Vec<Vault>>) {
    let apply = move |message| match message {
        LiveMessage::Snapshot { snapshot } if snapshot.state != SnapshotState::Taking => reload(vaults),
        LiveMessage::SnapshotGone { .. } => reload(vaults),
        _ => {}
    };
    LiveStore::get().keep_current(move || reload(vaults), apply);
}

/// Opens the form for [`routes::SET_UP_STORAGE`].
fn open_form_on_request(panel: StoragePanel) {
    let (request, navigator) = (query_param_signal("setup"), Navigator::get());
    Effect::new(move |_| {
        if request.get() == "storage" {
            let target = VaultFormTarget { vault: panel.external_vault(), make_default: true };
            // After a navigation, effects run before the page is in the document, where a dialog cannot open.
            set_timeout(move || _ = panel.editing.try_set(Some(target)), Duration::ZERO);
            navigator.replace(routes::BACKUPS);
        }
    });
}

fn no_default_note(vaults: &[Vault]) -> Option<AnyView> {
    let text = "No default storage is chosen, so new clusters and safety snapshots use the oldest storage. Choose the \
                default under Edit….";
    (vaults.len() > 1 && !vaults.iter().any(|vault| vault.is_default)).then(|| text_note(Tone::Risk, text))
}

pub(super) fn panel(vaults: RwSignal<Vec<Vault>>, console: &ConsoleBackupsPage) -> AnyView {
    let can_manage = Session::get().can(Action::ManageSnapshots);
    let (editing, deleting) = (RwSignal::new(None::<VaultFormTarget>), RwSignal::new(None::<Vault>));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let rows =
        memo(move || vaults.with(|vaults| vaults.iter().map(|vault| row(vault, can_manage)).collect::<Vec<_>>()));
    let on_change = Callback::new(move |()| reload(vaults));
    let panel = StoragePanel {
        vaults,
        data_directory_vaults: StoredValue::new(console.data_directory_vaults.clone()),
        needs_console_backups: RwSignal::new(!console.has_external_schedule),
        editing,
        saving_keys: RwSignal::new(None),
        on_change,
    };
    if can_manage {
        open_form_on_request(panel);
    }
    let test_vault = move |vault: Vault| {
        task.run(move || async move {
            let tested = rpc::vaults::test_vault(vault.id).await?;
            toasts.show(if tested.problem.is_empty() {
                format!("{} works: a test file was written and read", tested.name)
            } else {
                format!("{} is unavailable. See the State column for the error", tested.name)
            });
            on_change.try_run(());
            Ok(())
        });
    };
    let scan_vault = move |vault: Vault| {
        task.run(move || async move {
            let result = rpc::vaults::scan_vault(vault.id).await;
            on_change.try_run(());
            let StorageScan { added, missing, skipped, .. } = result?;
            toasts.show(format!("Snapshots in {}: {added} added, {missing} missing, {skipped} skipped", vault.name));
            Ok(())
        });
    };
    let on_action = Callback::new(move |(key, action): (String, &'static str)| {
        let vault = vaults.with_untracked(|vaults| vaults.iter().find(|vault| vault.id.as_str() == key).cloned());
        let Some(vault) = vault else { return };
        match action {
            "try" => test_vault(vault),
            "scan" => scan_vault(vault),
            "change" => editing.set(Some(VaultFormTarget { vault: Some(vault), make_default: false })),
            _ => deleting.set(Some(vault)),
        }
    });
    let add = can_manage.then(|| {
        let on_press = Callback::new(move |()| {
            editing.set(Some(VaultFormTarget { vault: None, make_default: panel.external_vault().is_none() }));
        });
        view! { <Button label="Add backup storage" on_press=on_press/> }.into_any()
    });
    view! {
        <section class="panel" aria-label="Backup storage">
            {panel_head("Backup storage", add)}
            {text_note(Tone::Info, "A snapshot contains every key, password and certificate stored in its cluster. Restrict \
                 access to backup storage as strictly as access to the clusters, or encrypt it.")}
            <ProblemBox problem=task.problem/>
            {move || vaults.with(|vaults| vaults.iter().flat_map(|vault| [skipped_note(vault), deletion_note(vault)]).collect_view())}
            {move || vaults.with(|vaults| no_default_note(vaults).filter(|_| can_manage))}
            {can_manage.then(|| vault_keys::reminders(panel))}
            <DataTable caption="Backup storage" columns=&COLUMNS rows=rows on_action=on_action/>
        </section>
        {vault_form::dialog(panel)}
        {vault_keys::dialog(panel)}
        {remove_dialog(deleting, on_change)}
    }
    .boxed()
}

/// The form and its recovery keys, for another page. Each write to `request` opens the form.
pub(crate) fn add_storage_dialog(request: RwSignal<bool>, on_added: Callback<VaultId>) -> AnyView {
    let (vaults, task) = (RwSignal::new(Vec::new()), RequestTask::new());
    let panel = StoragePanel {
        vaults,
        data_directory_vaults: StoredValue::default(),
        needs_console_backups: RwSignal::new(false),
        editing: RwSignal::new(None),
        saving_keys: RwSignal::new(None),
        on_change: Callback::new(|()| ()),
    };
    let open_form = move || async move {
        let console = rpc::console::console_backups().await?;
        if vaults.try_set(console.vaults).is_none() {
            panel.data_directory_vaults.set_value(console.data_directory_vaults);
            panel.needs_console_backups.set(!console.has_external_schedule);
            panel.editing.set(Some(VaultFormTarget { vault: None, make_default: panel.external_vault().is_none() }));
        }
        Ok(())
    };
    Effect::new(move |_| {
        if request.get() {
            task.run(open_form);
        }
    });
    Effect::new(move |_| {
        if let Some(added) = panel.saving_keys.get() {
            untrack(|| on_added.try_run(added.id));
        }
    });
    view! { <ProblemBox problem=task.problem/>{vault_form::dialog(panel)}{vault_keys::dialog(panel)} }.boxed()
}

fn remove_dialog(deleting: RwSignal<Option<Vault>>, on_change: Callback<()>) -> AnyView {
    let (open, task, toasts) = (dialog_open_signal(deleting), RequestTask::new(), Toasts::get());
    let title = Signal::derive(move || {
        deleting.with(|v| v.as_ref().map_or(String::new(), |v| format!("Remove {} from the console?", v.name)))
    });
    let remove = task.callback_for_selected(deleting, move |vault| async move {
        rpc::vaults::delete_vault(vault.id).await?;
        toasts.show("The backup storage was removed from the console. Its files were not deleted");
        let _ = deleting.try_set(None);
        on_change.try_run(());
        Ok(())
    });
    view! {
        <ConfirmDialog open=open title=title confirm_label="Remove" task=task on_confirm=remove variant=ButtonVariant::Danger>
            <p>"The console deletes the settings and credentials of this storage. The storage must have no \
             snapshots, and no schedule may use it."</p>
        </ConfirmDialog>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn backup_storage_row_shows_location_usage_and_encryption() {
        let mut vault = sample::vault();
        let cell_texts = |vault: &Vault| row(vault, true).cells.iter().map(Cell::search_text).collect::<Vec<_>>();
        assert_eq!(cell_texts(&vault).len(), COLUMNS.len());
        assert_eq!(cell_texts(&vault)[1..5], ["/srv/vault", "available", "1", "8 KiB of 10 GiB"]);
        assert!(cell_texts(&vault)[5].contains("no identity"));
        vault.problem = "The disk is full".into();
        (vault.recipient, vault.budget) = (None, None);
        vault.location = VaultLocation::S3 {
            endpoint: String::new(),
            region: String::new(),
            bucket: "backups".into(),
            prefix: "etcd".into(),
            access_key_id: "key".into(),
            credentials: Default::default(),
            ca_certificate: String::new(),
            checksums: false,
        };
        assert_eq!(cell_texts(&vault)[1..6], ["backups/etcd at AWS", "The disk is full", "1", "8 KiB", "none"]);
    }

    #[test]
    fn hides_buttons_without_the_manage_permission() {
        assert_eq!(row(&sample::vault(), false).cells.last(), Some(&Cell::Empty));
    }
}
