//! Backups of the console's own database.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// Import the modules instead of their types: `#[server]` generates a type per function, and the names could collide.
use quorate_domain::VaultId;
use quorate_domain::backups::{console_backup, snapshots};
use serde::{Deserialize, Serialize};

/// All data for the console backups page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ConsoleBackupsPage {
    /// The backups and their schedule.
    #[serde(rename = "copies")]
    pub(crate) backups: console_backup::ConsoleBackups,
    pub(crate) vaults: Vec<snapshots::Vault>,
}

/// Returns the console backups and the available backup storage locations.
#[server(prefix = "/rpc", endpoint = "console_backups", protocol = Wire)]
pub(crate) async fn console_backups() -> Result<ConsoleBackupsPage, AppError> {
    let (console, permit) = authorize::<act::ViewSnapshots>().await?;
    Ok(ConsoleBackupsPage {
        backups: console.backups.console_backups(&permit).await?,
        vaults: console.backups.vaults(&permit).await?,
    })
}

/// Backs up the console's database and waits for the result.
#[server(prefix = "/rpc", endpoint = "back_up_console", protocol = Wire)]
pub(crate) async fn back_up_console(vault: Option<VaultId>) -> Result<console_backup::ConsoleBackup, AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    Ok(console.backups.back_up_console(&permit, vault.as_ref()).await?)
}

/// Sets the schedule of automatic console backups.
#[server(prefix = "/rpc", endpoint = "set_console_schedule", protocol = Wire)]
pub(crate) async fn set_console_schedule(
    given: console_backup::NewConsoleSchedule,
) -> Result<console_backup::ConsoleSchedule, AppError> {
    let (console, permit) = authorize::<act::ManageSnapshots>().await?;
    Ok(console.backups.set_console_schedule(&permit, given).await?)
}
