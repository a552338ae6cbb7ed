//! Updates the paths of backup storage inside the data directory after that directory is moved, copied or restored
//! elsewhere.

use super::{DEFAULT_DIRECTORY, describe_location};
use crate::audit::AuditDraft;
use crate::backups::Backups;
use crate::error::CoreError;
use quorate_backup_storage::{Vault as Storage, VaultSecrets};
use quorate_domain::backups::snapshots::{SnapshotState, Vault, VaultLocation};
use quorate_store::{SnapshotFilter, VaultRow};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::fs;
use tokio::time::timeout;

/// The key of the setting that lists the data directory at the last start, and earlier data directories that still
/// contain backup storage.
const DATA_DIRECTORIES_SETTING: &str = "data_directories";
/// The timeout for checking a storage path, so that a hung network mount does not block startup.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

#[quorate_macros::boxed_futures]
impl Backups {
    /// Updates the stored paths of backup storage after the data directory has moved. Runs at startup, before any
    /// storage is used.
    pub(crate) async fn relocate_vaults(&self) -> Result<(), CoreError> {
        let mut former = self.former_data_directories().await?;
        let mut rows = self.store.vaults().await?;
        let mut moved = Vec::new();
        for row in &mut rows {
            if let Some(new_location) = self.relocated_location(&row.vault, &former).await? {
                let detail =
                    format!("from {} to {}", describe_location(&row.vault.location), describe_location(&new_location));
                (row.vault.location, row.vault.problem) = (new_location, String::new());
                moved.push((row.clone(), detail));
            } else if path_within_directories(&row.vault, &former).is_some() {
                tracing::warn!(vault = row.vault.name, "backup storage remains in a previous data directory");
            }
        }
        former.retain(|old| rows.iter().filter_map(|row| directory(&row.vault)).any(|path| path.starts_with(old)));
        // A path that is not UTF-8 cannot be stored, and cannot contain backup storage either.
        former.extend(self.config.data_dir.to_str().map(PathBuf::from));
        let mut tx = self.store.begin().await?;
        for (row, detail) in &moved {
            tx.update_vault(row).await?;
            let draft = AuditDraft::by_console("vault.move", &row.vault.name).detail(detail);
            draft.write(&mut tx, self.clock.now()).await?;
        }
        tx.set_setting(DATA_DIRECTORIES_SETTING, &former).await?;
        Ok(tx.commit().await?)
    }

    /// Creates the storage again that was lost with the data directory of a restored console. A scan then marks its
    /// snapshots as failed.
    pub(crate) async fn recreate_lost_vaults(&self) -> Result<(), CoreError> {
        if self.restored().await?.is_none() {
            return Ok(());
        }
        for row in self.store.vaults().await? {
            let Some(path) = directory(&row.vault).filter(|path| path.parent() == Some(&self.config.data_dir)) else {
                continue;
            };
            if matches!(timeout(DISK_TIMEOUT, fs::symlink_metadata(path)).await, Ok(Err(_)))
                && let Ok(storage) = self.open_and_test(&row, &VaultSecrets::default()).await
            {
                self.write_marker_to_new_storage(&row.vault, &storage).await;
            }
        }
        Ok(())
    }

    /// Applies the relocation in memory, for CLI commands. The path is not stored, because a running console may see
    /// the same directory under another path.
    pub(crate) async fn with_current_location(&self, mut row: VaultRow) -> Result<VaultRow, CoreError> {
        if let Some(new_location) = self.relocated_location(&row.vault, &self.former_data_directories().await?).await? {
            row.vault.location = new_location;
        }
        Ok(row)
    }

    /// Returns the storage's location in the current data directory. Returns `None` if the storage is not affected, or
    /// if its files were left at the old path and are still usable there.
    async fn relocated_location(&self, vault: &Vault, former: &[PathBuf]) -> Result<Option<VaultLocation>, CoreError> {
        let Some((old, relative)) = directory(vault).zip(path_within_directories(vault, former)) else {
            return Ok(None);
        };
        let new = VaultLocation::Local { directory: self.config.data_dir.join(relative).display().to_string() };
        if self.store.vaults().await?.iter().any(|row| row.vault.location == new) {
            return Ok(None);
        }
        let should_relocate = async {
            let Ok(storage) = Storage::open(&new, None, &VaultSecrets::default()) else { return false };
            storage.has_marker(&vault.id).await.unwrap_or(false) || fs::metadata(old).await.is_err()
        };
        let should_relocate = timeout(DISK_TIMEOUT, should_relocate).await.unwrap_or(false);
        Ok(should_relocate.then_some(new))
    }

    async fn former_data_directories(&self) -> Result<Vec<PathBuf>, CoreError> {
        let mut directories: Vec<PathBuf> = match self.store.setting(DATA_DIRECTORIES_SETTING).await? {
            Some(recorded) => recorded,
            None => self.infer_previous_data_directory().await?.into_iter().collect(),
        };
        directories.retain(|directory| *directory != self.config.data_dir);
        Ok(directories)
    }

    /// Infers the previous data directory, which release 0.1.0 did not record. It is the parent of the default storage,
    /// unless a user changed the storage's path.
    async fn infer_previous_data_directory(&self) -> Result<Option<PathBuf>, CoreError> {
        let store = &self.store;
        let Some(VaultRow { vault, .. }) = store.vaults().await?.into_iter().next() else { return Ok(None) };
        let Some(path) = directory(&vault).filter(|path| path.ends_with(DEFAULT_DIRECTORY)) else { return Ok(None) };
        let mut is_default = !store.vault_directory_was_ever_configured(&describe_location(&vault.location)).await?;
        // A user may have saved the default path unchanged. The path therefore also counts as the default if one of the
        // storage's files is in the current data directory.
        let filter =
            SnapshotFilter { vault: Some(vault.id.clone()), state: Some(SnapshotState::Good), ..Default::default() };
        let snapshots = store.snapshots(&filter, 1).await?.into_iter().map(|snapshot| snapshot.name);
        let backups = store.console_backups_in_vault(&vault.id).await?.into_iter().map(|backup| backup.name);
        for name in snapshots.chain(backups) {
            is_default =
                is_default || fs::metadata(self.config.data_dir.join(DEFAULT_DIRECTORY).join(name)).await.is_ok();
        }
        Ok(path.parent().filter(|_| is_default).map(Path::to_owned))
    }
}

fn directory(vault: &Vault) -> Option<&Path> {
    match &vault.location {
        VaultLocation::Local { directory } => Some(Path::new(directory)),
        VaultLocation::S3 { .. } => None,
    }
}

/// The storage's path relative to the innermost of `directories` that contains it.
fn path_within_directories<'a>(vault: &'a Vault, directories: &[PathBuf]) -> Option<&'a Path> {
    let path = directory(vault)?;
    directories.iter().filter_map(|parent| path.strip_prefix(parent).ok()).min_by_key(|rest| rest.as_os_str().len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::storage::NewVaultSecrets;
    use crate::testing::console_in;
    use crate::{Actor, Console};
    use quorate_domain::Scope;
    use quorate_domain::backups::snapshots::NewVault;
    use std::process::Command;

    async fn start(data_dir: &Path) -> Console {
        std::fs::create_dir_all(data_dir).expect("directory");
        let console = console_in(data_dir).await;
        console.backups.relocate_vaults().await.expect("relocated");
        console.backups.ensure_default_vault().await.expect("default storage");
        console
    }

    async fn storage_after_start(data_dir: &Path) -> PathBuf {
        let console = start(data_dir).await;
        let vault = console.backups.default_vault().await.expect("storage").vault;
        console.store.close().await;
        directory(&vault).expect("local").to_owned()
    }

    fn copy_directory(from: &Path, to: &Path) {
        assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp").success());
    }

    #[tokio::test]
    async fn storage_path_is_updated_only_if_its_files_were_moved_or_copied() {
        let root = tempfile::tempdir().expect("directory");
        let [first, moved, copied, restored] = ["a", "b", "c", "d"].map(|name| root.path().join(name));
        storage_after_start(&first).await;
        std::fs::rename(&first, &moved).expect("moved");
        assert_eq!(storage_after_start(&moved).await, moved.join("vault"));
        copy_directory(&moved, &copied);
        assert_eq!(storage_after_start(&copied).await, copied.join("vault"));

        copy_directory(&copied, &restored);
        std::fs::remove_dir_all(restored.join("vault")).expect("removed");
        assert_eq!(storage_after_start(&restored).await, copied.join("vault"));
        copy_directory(&copied.join("vault"), &restored);
        assert_eq!(storage_after_start(&restored).await, restored.join("vault"));
    }

    #[tokio::test]
    async fn only_storage_inside_a_moved_data_dir_is_relocated_if_the_old_path_was_not_recorded() {
        for external in [false, true] {
            let root = tempfile::tempdir().expect("directory");
            let [old, new, mount] = ["old", "new", "mount"].map(|name| root.path().join(name));
            let console = start(&old).await;
            let directory = if external { &mount } else { &old }.join("vault").display().to_string();
            let edit = NewVault {
                name: "local".into(),
                location: VaultLocation::Local { directory },
                budget: None,
                recipient: None,
                encryption: None,
            };
            let permit = console.auth.permit(&Actor::cli(), Scope::Global).await.expect("permit");
            let id = console.backups.default_vault().await.expect("storage").vault.id;
            console.backups.edit_vault(&permit, &id, edit, NewVaultSecrets::default()).await.expect("edited");
            console.backups.back_up_console_by_cli("local").await.expect("backup");
            let mut tx = console.store.begin().await.expect("transaction");
            tx.delete_setting(DATA_DIRECTORIES_SETTING).await.expect("deleted");
            tx.commit().await.expect("committed");
            console.store.close().await;

            std::fs::rename(&old, &new).expect("moved");
            assert_eq!(storage_after_start(&new).await, if external { mount } else { new }.join("vault"));
        }
    }
}
