//! Sets the default storage of the console and of a cluster.

use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::console_backup::NewConsoleSchedule;
use quorate_domain::backups::snapshots::{BackupSettings, DefaultVault, Vault};
use quorate_domain::{Action, Problem, Scope};

#[quorate_macros::boxed_futures]
impl Backups {
    /// Chooses the console's default storage. Repeating the call completes a move that was interrupted.
    pub async fn set_default_vault(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        choice: &DefaultVault,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        let not_found = || Problem::field("vault", "Backup storage not found");
        let vault = match &choice.vault {
            Some(id) => Some(tx.vault(id).await?.ok_or_else(not_found)?.vault),
            None if choice.move_schedules => {
                return Err(Problem::field("vault", "Select the storage to move the schedules to").into());
            }
            None => None,
        };

        tx.set_console_default_vault(choice.vault.as_ref()).await?;
        let draft = AuditDraft::by(permit.actor(), "console.default_vault", "console");
        draft.detail(vault.as_ref().map_or("none", |vault| vault.name.as_str())).write(&mut tx, self.now()).await?;
        self.follow_default_encryption(&mut tx).await?;
        tx.commit().await?;

        match vault {
            Some(vault) if choice.move_schedules => self.move_all_schedules(permit, &vault).await,
            _ => Ok(()),
        }
    }

    async fn move_all_schedules(&self, permit: &Permit<act::ManageSnapshots>, vault: &Vault) -> Result<(), CoreError> {
        let actor = permit.actor();
        for cluster in self.store.clusters().await? {
            if actor.rights.allows(Action::ManageSnapshots, &Scope::Cluster(cluster.id.clone()))
                && self.store.default_vault_of(&cluster.id).await?.is_none_or(|own| own == vault.id)
            {
                self.move_schedules(actor, &cluster, &vault.id).await?;
                self.move_continuous_backup(actor, &cluster, vault).await?;
            }
        }

        // Last, so that the backup that this takes contains the other changes.
        if let Some(old) = self.store.console_schedule().await?.filter(|old| old.settings.vault != vault.id) {
            self.set_console_schedule(permit, NewConsoleSchedule { vault: vault.id.clone(), ..old.settings }).await?;
        }
        Ok(())
    }

    pub async fn backup_settings(&self, permit: &Permit<act::ViewSnapshots>) -> Result<BackupSettings, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        Ok(BackupSettings { default_vault: self.store.default_vault_of(&record.id).await? })
    }

    pub async fn set_backup_settings(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        settings: &BackupSettings,
    ) -> Result<(), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        let name = match &settings.default_vault {
            Some(id) => {
                tx.vault(id)
                    .await?
                    .ok_or_else(|| Problem::field("default_vault", "Backup storage not found"))?
                    .vault
                    .name
            }
            None => "none".to_owned(),
        };

        tx.set_default_vault(&record.id, settings.default_vault.as_ref()).await?;
        let draft = AuditDraft::by(permit.actor(), "cluster.default_vault", &record.name);
        draft.detail(&name).write(&mut tx, self.now()).await?;
        self.follow_default_encryption(&mut tx).await?;
        Ok(tx.commit().await?)
    }
}
