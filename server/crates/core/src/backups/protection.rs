//! Backs up the console after changes and operations, and tracks what has no copy yet.

use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::backups::Backups;
use crate::backups::console_backups::Trigger;
use crate::backups::snapshots::locked;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::VaultId;
use quorate_domain::backups::console_backup::{ConsoleSchedule, NewConsoleSchedule};
use quorate_domain::backups::snapshots::{SnapshotState, VaultLocation};
use quorate_rules::backups::console_backup::ActivityMark;
use quorate_rules::backups::protection::{Asset, Unprotected};
use quorate_store::{Tx, VaultStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Mutex;

const RETRY_MILLIS: u64 = 5 * 60_000;
const DEFAULT_CRON: &str = "0 2 * * *";
const DEFAULT_KEEP: u32 = 14;

pub(super) type Fingerprints = BTreeSet<String>;

#[derive(Default)]
pub(crate) struct Protection {
    /// `None` before the first check.
    unprotected: Mutex<Option<Unprotected>>,
    /// Held while a backup after a change runs, so that the change causes no second one.
    pub(super) backing_up: tokio::sync::Mutex<()>,
}

/// The setting with the assets in the newest backup in a storage location, or in a file that the CLI wrote.
fn setting_name(vault: Option<&VaultId>) -> String {
    format!("backed_up:{}", vault.map_or("file", VaultId::as_str))
}

pub(super) async fn record_backed_up(
    tx: &mut Tx,
    vault: Option<&VaultId>,
    assets: &Fingerprints,
) -> Result<(), CoreError> {
    Ok(tx.set_setting(&setting_name(vault), assets).await?)
}

pub(super) async fn forget_backed_up(tx: &mut Tx, vault: Option<&VaultId>) -> Result<(), CoreError> {
    record_backed_up(tx, vault, &Fingerprints::new()).await
}

/// The setting with the [`ActivityMark`] of the newest backup in a storage location.
pub(super) fn activity_setting_name(vault: &VaultId) -> String {
    format!("backed_up_activity:{vault}")
}

#[quorate_macros::boxed_futures]
impl Backups {
    pub(crate) fn unprotected(&self) -> Option<Unprotected> {
        locked(&self.protection.unprotected).clone()
    }

    pub(super) fn is_outside_data_directory(&self, location: &VaultLocation) -> bool {
        !matches!(location, VaultLocation::Local { directory } if Path::new(directory).starts_with(&self.config.data_dir))
    }

    pub(crate) async fn is_on_console_disk(&self, location: &VaultLocation) -> bool {
        let VaultLocation::Local { directory } = location else { return false };
        !self.is_outside_data_directory(location)
            || self.own_machine.has_on_its_disk(directory, &self.config.data_dir).await
    }

    /// The available storage outside the data directory, buckets first.
    async fn external_vaults(&self) -> Result<Vec<VaultStatus>, CoreError> {
        let mut vaults = self.store.vault_statuses().await?;
        vaults.retain(|vault| vault.unavailable.is_none() && self.is_outside_data_directory(&vault.location));
        vaults.sort_by_key(|vault| matches!(vault.location, VaultLocation::Local { .. }));
        Ok(vaults)
    }

    pub async fn has_external_schedule(&self, _permit: &Permit<act::ViewSnapshots>) -> Result<bool, CoreError> {
        let Some(schedule) = self.store.console_schedule().await? else { return Ok(false) };
        let location = self.vault_row(&schedule.settings.vault).await?.vault.location;
        Ok(schedule.settings.enabled && self.is_outside_data_directory(&location))
    }

    /// Enables console backups to `vault`, or to the best storage outside the data directory, and takes the first one.
    pub async fn protect_console(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        vault: Option<&VaultId>,
    ) -> Result<ConsoleSchedule, CoreError> {
        let existing = self.store.console_schedule().await?.map(|schedule| schedule.settings);
        let mut candidates: Vec<VaultId> = self.external_vaults().await?.into_iter().map(|vault| vault.id).collect();
        let default = self.default_vault().await.ok().filter(|row| row.vault.is_default).map(|row| row.vault.id);
        let scheduled = existing.as_ref().map(|settings| &settings.vault);
        candidates.sort_by_key(|id| (Some(id) != default.as_ref(), Some(id) != scheduled));
        let Some(vault) = candidates.into_iter().find(|id| vault.is_none_or(|vault| vault == id)) else {
            return Err(CoreError::conflict(
                "Console backups need available storage outside the data directory. Add or repair it under Backups",
            ));
        };

        let settings = match existing {
            Some(settings) => NewConsoleSchedule { vault, enabled: true, ..settings },
            None => NewConsoleSchedule {
                vault,
                cron: DEFAULT_CRON.into(),
                time_zone: "UTC".into(),
                keep: DEFAULT_KEEP,
                enabled: true,
            },
        };
        self.set_console_schedule(permit, settings).await
    }

    /// A database of an earlier release, which the CLI does not migrate, lacks some of the tables.
    pub(super) async fn fingerprints(&self) -> Fingerprints {
        self.store.assets().await.unwrap_or_default().into_keys().collect()
    }

    async fn backed_up(&self, vault: Option<&VaultId>) -> Result<Fingerprints, CoreError> {
        Ok(self.store.setting(&setting_name(vault)).await?.unwrap_or_default())
    }

    async fn is_backup_outdated(&self, vault: &VaultId, assets: &BTreeMap<String, Asset>) -> Result<bool, CoreError> {
        let backed_up: ActivityMark = self.store.setting(&activity_setting_name(vault)).await?.unwrap_or_default();
        let current = self.store.activity_mark(CONSOLE_ACTOR, self.now()).await?;
        Ok(current.needs_backup(backed_up) || !assets.keys().eq(&self.backed_up(Some(vault)).await?))
    }

    /// Takes a console backup if the schedule is enabled and its newest backup is outdated. A job calls this regularly.
    pub async fn back_up_console_if_changed(&self) -> Result<(), CoreError> {
        let _backing_up = self.protection.backing_up.lock().await;
        let assets = self.store.assets().await?;
        let last = self.store.console_backups(1).await?.pop();
        let has_just_failed =
            last.is_some_and(|last| last.state == SnapshotState::Failed && self.now().since(last.at) < RETRY_MILLIS);

        if let Some(ConsoleSchedule { settings, .. }) = self.store.console_schedule().await?
            && settings.enabled
            && !has_just_failed
            && self.is_backup_outdated(&settings.vault, &assets).await?
        {
            return self.back_up_after_change(&settings.vault).await;
        }
        self.update_unprotected(assets).await
    }

    pub(super) async fn back_up_after_change(&self, vault: &VaultId) -> Result<(), CoreError> {
        let draft = AuditDraft::by_console("console.backup", "console");
        let actor = format!("{CONSOLE_ACTOR}, after a change");
        self.run_console_backup(self.vault_row(vault).await?, actor, draft, Trigger::Change).await.map(drop)
    }

    /// The assets in the console backups that would survive its disk.
    async fn copied_assets(&self) -> Result<Fingerprints, CoreError> {
        let mut copied = self.backed_up(None).await?;
        for vault in self.external_vaults().await? {
            if !self.is_on_console_disk(&vault.location).await {
                copied.extend(self.backed_up(Some(&vault.id)).await?);
            }
        }
        Ok(copied)
    }

    /// Until a console backup would survive the console's disk, a copy of the master key opens nothing.
    pub(crate) async fn is_master_key_unsaved(&self) -> Result<bool, CoreError> {
        Ok(!self.store.is_master_key_saved().await? && !self.copied_assets().await?.is_empty())
    }

    pub(super) async fn update_unprotected(&self, assets: BTreeMap<String, Asset>) -> Result<(), CoreError> {
        let copied = self.copied_assets().await?;
        let mut unprotected = Unprotected::default();
        for (_, asset) in assets.into_iter().filter(|(fingerprint, _)| !copied.contains(fingerprint)) {
            *unprotected.0.entry(asset).or_default() += 1;
        }
        *locked(&self.protection.unprotected) = Some(unprotected);
        Ok(())
    }
}
