//! Backups of the console's own database.

use super::wire::calls;
use quorate_domain::VaultId;
use quorate_domain::backups::{console_backup, snapshots};
use quorate_domain::edits::EditVersion;
use serde::{Deserialize, Serialize};

/// All data for the console backups page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ConsoleBackupsPage {
    /// The backups and their schedule.
    pub backups: console_backup::ConsoleBackups,
    pub vaults: Vec<snapshots::Vault>,
    /// Whether an enabled schedule writes outside the data directory.
    pub has_external_schedule: bool,
    /// The storage locations that are lost with the console's data directory.
    pub data_directory_vaults: Vec<VaultId>,
}

calls! {
    /// Schedules console backups outside the data directory, and takes the first one.
    admin fn enable_console_backups(vault: Option<VaultId>) -> ();

    /// Returns whether any backup storage is outside the data directory.
    viewer fn has_external_storage() -> bool;

    /// Returns the console backups and the available backup storage locations.
    viewer fn console_backups() -> ConsoleBackupsPage;

    /// Backs up the console's database and waits for the result.
    admin fn back_up_console(vault: Option<VaultId>) -> console_backup::ConsoleBackup;

    /// Confirms that the console from which this one was restored is gone.
    admin fn confirm_console_restore() -> console_backup::ConsoleRestore;

    /// Sets the schedule of automatic console backups.
    admin fn set_console_schedule(
        given: console_backup::NewConsoleSchedule,
        version: EditVersion,
    ) -> console_backup::ConsoleSchedule;
}
