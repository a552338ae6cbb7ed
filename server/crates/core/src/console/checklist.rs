//! The setup checklist. All admins share it, and only they can perform its steps.

use crate::audit::AuditDraft;
use crate::console::Console;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::checklist::Checklist;
use quorate_domain::live::LiveMessage;

#[quorate_macros::boxed_futures]
impl Console {
    /// Returns the setup checklist, or `None` if it is complete or was dismissed.
    pub async fn checklist(&self, _permit: &Permit<act::ManageHosts>) -> Result<Option<Checklist>, CoreError> {
        let console_backups = self.backups.unprotected().is_some_and(|unprotected| unprotected.0.is_empty());
        let checklist = self.store.checklist().await?.map(|stored| Checklist { console_backups, ..stored });
        Ok(checklist.filter(|checklist| !checklist.is_complete()))
    }

    pub async fn dismiss_checklist(&self, permit: &Permit<act::ManageHosts>) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.dismiss_checklist().await?;
        AuditDraft::by(permit.actor(), "checklist.dismiss", "setup checklist").write(&mut tx, self.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    pub fn master_key_location(&self, _permit: &Permit<act::ManageHosts>) -> String {
        self.config.master_key_location.clone()
    }

    /// Records an admin's confirmation that the master key was saved elsewhere. The console cannot detect a copy on
    /// another machine.
    pub async fn confirm_master_key_saved(&self, permit: &Permit<act::ManageHosts>) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if let Some(row) = tx.vaults().await?.iter().find(|row| row.vault.identity_unsaved) {
            let name = &row.vault.name;
            return Err(CoreError::conflict(format!(
                "The age identity of {name} is not saved yet. Choose Save keys on the Backups page"
            )));
        }
        tx.confirm_master_key_saved(&self.store).await?;
        AuditDraft::by(permit.actor(), "checklist.confirm", "master key").write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.backups.publish(LiveMessage::ConsoleBackups);
        Ok(())
    }
}
