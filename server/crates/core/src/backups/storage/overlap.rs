//! Prevents backup storage locations from overlapping, because each would delete the other's unfinished files. Paths
//! are compared after resolving symbolic links.

use crate::backups::Backups;
use crate::error::CoreError;
use futures::future::join_all;
use quorate_domain::backups::snapshots::{Vault, VaultLocation};
use quorate_domain::{Problem, VaultId};
use quorate_store::Tx;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The timeout for resolving symbolic links. After a timeout, the path is compared unresolved.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// The existing backup storage locations at the time of an overlap check, kept to detect concurrent changes.
pub(super) struct OverlapCheck(Vec<(VaultId, VaultLocation)>);

impl OverlapCheck {
    pub(super) async fn ensure_locations_unchanged(&self, tx: &mut Tx) -> Result<(), CoreError> {
        let current: Vec<_> = tx.vaults().await?.into_iter().map(|row| (row.vault.id, row.vault.location)).collect();
        if current == self.0 {
            return Ok(());
        }
        Err(CoreError::conflict("The backup storage settings were changed concurrently; review them and retry"))
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Rejects a location that equals, contains or is inside another backup storage location.
    pub(super) async fn check_no_overlap(&self, new: &Vault) -> Result<OverlapCheck, CoreError> {
        let rows = self.store.vaults().await?;
        let others: Vec<&Vault> = rows.iter().map(|row| &row.vault).filter(|vault| vault.id != new.id).collect();
        let (vault_location, other_locations) = tokio::join!(
            canonical_location(&new.location),
            join_all(others.iter().map(|other| canonical_location(&other.location)))
        );
        for (other, other_location) in others.iter().zip(other_locations) {
            if let Some(field) =
                vault_location.overlaps(&other_location).or_else(|| new.location.overlaps(&other.location))
            {
                let message = format!(
                    "This location overlaps backup storage {}, so their files would conflict. Choose another \
                     location",
                    other.name
                );
                return Err(Problem::field(field, message).into());
            }
        }
        Ok(OverlapCheck(rows.into_iter().map(|row| (row.vault.id, row.vault.location)).collect()))
    }
}

/// Resolves symbolic links in a local location.
async fn canonical_location(vault_location: &VaultLocation) -> VaultLocation {
    let VaultLocation::Local { directory } = vault_location else { return vault_location.clone() };
    let path = PathBuf::from(directory);
    let result = timeout(DISK_TIMEOUT, spawn_blocking(move || resolve_links(&path))).await;
    let directory = result.ok().and_then(Result::ok).unwrap_or_else(|| directory.clone());
    VaultLocation::Local { directory }
}

/// Canonicalizes the existing part of a path, and appends the rest unchanged.
fn resolve_links(path: &Path) -> String {
    let existing = path.ancestors().find_map(|ancestor| Some((ancestor, ancestor.canonicalize().ok()?)));
    let Some((ancestor, real)) = existing else { return path.display().to_string() };
    let rest = path.strip_prefix(ancestor).unwrap_or(Path::new("")).components();
    rest.fold(real, |path, part| path.join(part)).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_links_in_the_parents_of_a_missing_directory() {
        let dir = tempfile::tempdir().expect("a folder");
        let real = dir.path().canonicalize().expect("canonical path");
        std::fs::create_dir(real.join("disk")).expect("created");
        std::os::unix::fs::symlink(real.join("disk"), real.join("link")).expect("linked");
        let text = |path: PathBuf| path.display().to_string();
        assert_eq!(resolve_links(&real.join("link/new/vault")), text(real.join("disk/new/vault")));
        assert_eq!(resolve_links(&real.join("link")), text(real.join("disk")));
    }
}
