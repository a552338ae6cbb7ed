//! Chooses the storage for every file that the console writes. [`rank_destinations`] has the rule.

use crate::backups::Backups;
use crate::error::{CoreError, chain};
use quorate_domain::backups::snapshots::{StoragePurpose, Vault, rank_destinations};
use quorate_domain::{ClusterId, Problem, ProblemKind, VaultId};
use quorate_store::VaultRow;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::timeout;

/// How long a restore or recovery waits for a response before it uses other storage.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The storage locations to try for one file.
pub(crate) struct Destinations {
    backups: Backups,
    remaining: VecDeque<VaultId>,
    /// Whether the last resort is to add the storage in the data directory again, which an admin has removed.
    may_add_local: bool,
    failures: Vec<Problem>,
}

impl Destinations {
    /// Returns the next storage that responds, or else the errors of all.
    pub(crate) async fn next_available(&mut self) -> Result<VaultRow, CoreError> {
        while let Some(id) = self.remaining.pop_front() {
            let row = self.backups.vault_row(&id).await?;
            // Without an alternative, slow storage is better than none.
            if self.remaining.is_empty() && !self.may_add_local {
                return Ok(row);
            }
            match self.backups.require_prompt_response(&row).await {
                Ok(()) => return Ok(row),
                Err(error) => self.record_failure(error),
            }
        }

        if std::mem::take(&mut self.may_add_local)
            && let Some(id) = self.backups.add_data_directory_vault().await?
        {
            return self.backups.vault_row(&id).await;
        }
        Err(match self.failures.first() {
            Some(first) => Problem { title: self.failure_text(), ..first.clone() }.into(),
            None => Problem::field("vault", "No backup storage is configured: add backup storage first").into(),
        })
    }

    pub(crate) fn record_failure(&mut self, error: CoreError) {
        self.failures.push(error.into());
    }

    /// Why storage was skipped; empty if none was.
    pub(crate) fn failure_text(&self) -> String {
        self.failures.iter().map(|problem| problem.title.as_str()).collect::<Vec<_>>().join("; ")
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// The requested storage alone, or else the defaults and fallbacks for `purpose`.
    pub(crate) async fn destinations(
        &self,
        requested: Option<&VaultId>,
        cluster: Option<&ClusterId>,
        purpose: StoragePurpose,
    ) -> Result<Destinations, CoreError> {
        let (backups, failures) = (self.clone(), Vec::new());
        if let Some(id) = requested {
            return Ok(Destinations { backups, remaining: [id.clone()].into(), may_add_local: false, failures });
        }

        let mut vaults: Vec<Vault> = self.store.vaults().await?.into_iter().map(|row| row.vault).collect();
        let cluster_default = match cluster {
            Some(cluster) => self.store.default_vault_of(cluster).await?,
            None => None,
        };
        // A restore reads its safety snapshot, so it needs storage that the console can decrypt.
        if purpose == StoragePurpose::SafetySnapshot
            && self.data_directory_vaults(&vaults).is_empty()
            && rank_destinations(&vaults, cluster_default.as_ref(), &purpose).first().is_some_and(|v| v.is_write_only())
        {
            match self.add_data_directory_vault().await {
                Ok(_) => vaults = self.store.vaults().await?.into_iter().map(|row| row.vault).collect(),
                Err(error) => tracing::warn!(error = chain(&error), "cannot add storage in the data directory"),
            }
        }

        let ranked = rank_destinations(&vaults, cluster_default.as_ref(), &purpose);
        let remaining = ranked.iter().map(|vault| vault.id.clone()).collect();
        let may_add_local = purpose.allows_fallback()
            && vaults.iter().any(|vault| vault.is_default)
            && vaults.iter().all(|vault| self.is_outside_data_directory(&vault.location));
        Ok(Destinations { backups, remaining, may_add_local, failures })
    }

    /// The first of [`Self::destinations`], for a caller that makes one attempt.
    pub(crate) async fn destination(
        &self,
        requested: Option<&VaultId>,
        cluster: Option<&ClusterId>,
        purpose: StoragePurpose,
    ) -> Result<VaultRow, CoreError> {
        self.destinations(requested, cluster, purpose).await?.next_available().await
    }

    /// The console's default storage, or else the oldest.
    pub(crate) async fn default_vault(&self) -> Result<VaultRow, CoreError> {
        self.destination(None, None, StoragePurpose::ConsoleBackup).await
    }

    pub(crate) async fn require_prompt_response(&self, row: &VaultRow) -> Result<(), CoreError> {
        let storage = self.open_storage(row).await?;
        timeout(RESPONSE_TIMEOUT, self.require_available_vault(&row.vault, &storage)).await.unwrap_or_else(|_| {
            let (name, seconds) = (&row.vault.name, RESPONSE_TIMEOUT.as_secs());
            let title = format!("Backup storage {name} did not respond within {seconds} s");
            Err(Problem::new(ProblemKind::Unavailable, title).into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Actor;
    use crate::testing::test_console;
    use quorate_domain::Scope;
    use quorate_domain::backups::snapshots::{DefaultVault, NewVault, VaultLocation};

    #[tokio::test]
    async fn safety_snapshot_goes_to_encrypted_local_storage_if_the_console_cannot_decrypt_the_default() {
        let ((_dir, console), outside) = (test_console().await, tempfile::tempdir().expect("directory"));
        let (backups, recipient) = (&console.backups, Some(quorate_backup_storage::generate_identity().1));
        let permit = console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
        backups.ensure_default_vault().await.expect("local storage");
        let location = VaultLocation::Local { directory: outside.path().join("offsite").display().to_string() };
        let new = NewVault { name: "offsite".into(), location, budget: None, recipient, encryption: None };
        let offsite = backups.create_vault(&permit, new, Default::default()).await.expect("created");
        let choice = DefaultVault { vault: Some(offsite.id), move_schedules: false };
        backups.set_default_vault(&permit, &choice).await.expect("chosen");

        // The second round has to add the storage again.
        for _ in 0..2 {
            let vault = backups.destination(None, None, StoragePurpose::SafetySnapshot).await.expect("storage").vault;
            assert_eq!(
                (vault.name.as_str(), &vault.recipient, vault.has_identity),
                ("local", &offsite.recipient, true)
            );
            backups.delete_vault(&permit, &vault.id).await.expect("deleted");
        }
    }
}
