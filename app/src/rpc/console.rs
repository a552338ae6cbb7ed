//! Copies of the console's own database.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
// The types keep their module's name: a server function makes a type that is called as it is.
use quorate_domain::{VaultId, console_backup, snapshots};
use serde::{Deserialize, Serialize};

/// Copies and where they can go, in one answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ConsoleBackupsPage {
    /// The copies, and when they are made.
    #[serde(rename = "copies")]
    pub(crate) backups: console_backup::ConsoleBackups,
    /// All vaults.
    pub(crate) vaults: Vec<snapshots::Vault>,
}

/// How the copies stand, and where they can go.
#[server(prefix = "/rpc", endpoint = "console_backups", protocol = Wire)]
pub(crate) async fn console_backups() -> Result<ConsoleBackupsPage, AppError> {
    let (console, permit) = permitted::<act::ViewSnapshots>().await?;
    Ok(ConsoleBackupsPage {
        backups: console.backups.console_backups(&permit).await?,
        vaults: console.backups.vaults(&permit).await?,
    })
}

/// Copies the database now, and waits for the end.
#[server(prefix = "/rpc", endpoint = "back_up_console", protocol = Wire)]
pub(crate) async fn back_up_console(vault: Option<VaultId>) -> Result<console_backup::ConsoleBackup, AppError> {
    let (console, permit) = permitted::<act::ManageSnapshots>().await?;
    Ok(console.backups.back_up_console(&permit, vault.as_ref()).await?)
}

/// Says when it is copied by itself.
#[server(prefix = "/rpc", endpoint = "set_console_schedule", protocol = Wire)]
pub(crate) async fn set_console_schedule(
    given: console_backup::NewConsoleSchedule,
) -> Result<console_backup::ConsoleSchedule, AppError> {
    let (console, permit) = permitted::<act::ManageSnapshots>().await?;
    Ok(console.backups.set_console_schedule(&permit, given).await?)
}
