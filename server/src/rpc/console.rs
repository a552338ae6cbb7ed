//! Backups of the console's own database.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::console::{Calls, ConsoleBackupsPage};
use quorate_core::act;
use quorate_domain::backups::console_backup;
use quorate_domain::edits::EditVersion;
use quorate_domain::{Problem, VaultId};

#[async_trait]
impl Calls for RequestContext {
    async fn enable_console_backups(&self, vault: Option<VaultId>) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        self.console.backups.protect_console(&permit, vault.as_ref()).await?;
        Ok(())
    }

    async fn has_external_storage(&self) -> Result<bool, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        let vaults = self.console.backups.vaults(&permit).await?;
        Ok(self.console.backups.data_directory_vaults(&vaults).len() < vaults.len())
    }

    async fn console_backups(&self) -> Result<ConsoleBackupsPage, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        let vaults = self.console.backups.vaults(&permit).await?;
        Ok(ConsoleBackupsPage {
            backups: self.console.backups.console_backups(&permit).await?,
            has_external_schedule: self.console.backups.has_external_schedule(&permit).await?,
            data_directory_vaults: self.console.backups.data_directory_vaults(&vaults),
            vaults,
        })
    }

    async fn back_up_console(&self, vault: Option<VaultId>) -> Result<console_backup::ConsoleBackup, Problem> {
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.back_up_console(&permit, vault.as_ref()).await?)
    }

    async fn confirm_console_restore(&self) -> Result<console_backup::ConsoleRestore, Problem> {
        let permit = self.authorize::<act::ManageHosts>().await?;
        Ok(self.console.backups.confirm_restore(&permit).await?)
    }

    async fn set_console_schedule(
        &self,
        given: console_backup::NewConsoleSchedule,
        version: EditVersion,
    ) -> Result<console_backup::ConsoleSchedule, Problem> {
        let _lock = self.begin_edit(Object::ConsoleSchedule(), &version).await?;
        let permit = self.authorize::<act::ManageSnapshots>().await?;
        Ok(self.console.backups.set_console_schedule(&permit, given).await?)
    }
}
