//! The dialog that enables, changes and disables continuous backup.

use super::ContinuousBackupSignals;
use crate::components::RequestTask;
use crate::components::forms::{Button, CheckBox, Field, Select, dialog_buttons, form};
use crate::components::layout::{Dialog, Toasts};
use crate::error::AppError;
use crate::pages::backups::default_vault::default_vault_option;
use crate::pages::backups::upload::vault_options;
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::Problem;
use quorate_domain::backups::continuous::ContinuousBackupSettings;
use quorate_domain::backups::snapshots::Vault;
use quorate_domain::edits::Editable;

pub(super) fn button(recording: ContinuousBackupSignals, vaults: RwSignal<Vec<Vault>>) -> AnyView {
    let open = RwSignal::new(false);
    let label = Signal::derive(move || {
        if recording.status.with(|status| status.enabled) { "Configure…" } else { "Enable…" }.to_owned()
    });
    let on_press = Callback::new(move |()| open.set(true));
    view! {
        <Button label=label on_press=on_press/>
        <Dialog open=open title="Continuous backup settings">{settings_form(recording, vaults, open)}</Dialog>
    }
    .into_any()
}

fn settings_form(recording: ContinuousBackupSignals, vaults: RwSignal<Vec<Vault>>, open: RwSignal<bool>) -> AnyView {
    let (task, toasts, status) = (RequestTask::new(), Toasts::get(), recording.status.get_untracked());
    let version = status.version();
    let options = vaults.with_untracked(|vaults| vault_options(vaults));
    let current = status.vault.map_or_else(|| default_vault_option(&vaults.get_untracked()), |id| id.to_string());
    let (enabled, vault) = (RwSignal::new(true), RwSignal::new(current));
    let retention = RwSignal::new(status.retention_hours.to_string());
    let max_log = RwSignal::new(status.max_log_mib.to_string());
    let save = task.callback(move || async move {
        let hours = crate::format::parse_number::<u32>(&retention.get_untracked());
        let hours =
            hours.ok_or_else(|| AppError(Problem::field("retention_hours", "Enter a whole number of hours")))?;
        let mib = crate::format::parse_number::<u32>(&max_log.get_untracked());
        let mib = mib.ok_or_else(|| AppError(Problem::field("max_log_mib", "Enter a whole number of MiB")))?;
        let settings = ContinuousBackupSettings {
            enabled: enabled.get_untracked(),
            vault: vault.get_untracked().parse().ok(),
            retention_hours: Some(hours),
            max_log_mib: Some(mib),
        };
        let saved =
            rpc::continuous_backup::set_continuous_backup(recording.cluster.get_value(), settings, version).await?;
        toasts.show(if saved.enabled { "Continuous backup is enabled" } else { "Continuous backup is disabled" });
        let _ = recording.status.try_set(saved);
        let _ = open.try_set(false);
        Ok(())
    });
    let fields = view! {
        <p class="muted">"The console takes base snapshots and records every revision. Both contain all secrets of the cluster."</p>
        <CheckBox label="Record every revision" name="continuous_enabled" value=enabled/>
        <Select label="Backup storage" name="continuous_vault" value=vault options=options error=task.field_error("vault")/>
        <Field
            label="Retention (hours)"
            name="continuous_retention"
            kind="number"
            value=retention
            hint="Older base snapshots and their log are deleted."
            error=task.field_error("retention_hours")
        />
        <Field
            label="Log size limit (MiB)"
            name="continuous_max_log"
            kind="number"
            value=max_log
            hint="At this size, the oldest base snapshots and segments are deleted early. 0 means no limit."
            error=task.field_error("max_log_mib")
        />
    };
    form(task, save, fields.into_any(), dialog_buttons("Save", task, open))
}
