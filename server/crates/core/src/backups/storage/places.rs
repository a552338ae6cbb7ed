//! Prevents overlapping backup storage, where each would delete the other's unfinished files. Paths are compared with
//! links resolved.

use crate::{backups::Backups, error::CoreError};
use futures::future::join_all;
use quorate_domain::{
    Problem, VaultId,
    snapshots::{Vault, VaultPlace},
};
use quorate_store::Tx;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{task::spawn_blocking, time::timeout};

/// A disk that does not answer is compared by the name it was given.
const DISK: Duration = Duration::from_secs(5);

/// Vaults that a place was held against.
pub(super) struct Apart(Vec<(VaultId, VaultPlace)>);

impl Apart {
    /// Refuses where there are others by now.
    ///
    /// # Errors
    /// `Conflict`; the storage failed.
    pub(super) async fn still(&self, tx: &mut Tx) -> Result<(), CoreError> {
        let now: Vec<_> = tx.vaults().await?.into_iter().map(|row| (row.vault.id, row.vault.place)).collect();
        if now == self.0 {
            return Ok(());
        }
        Err(CoreError::conflict("The backup storage settings were changed concurrently; review them and retry"))
    }
}

impl Backups {
    /// Refuses a place that another vault has, or that lies within another's or around it.
    ///
    /// # Errors
    /// `Invalid` at the field; the storage failed.
    pub(super) async fn apart(&self, new: &Vault) -> Result<Apart, CoreError> {
        let rows = self.store.vaults().await?;
        let others: Vec<&Vault> = rows.iter().map(|row| &row.vault).filter(|vault| vault.id != new.id).collect();
        let (place, places) = tokio::join!(real(&new.place), join_all(others.iter().map(|other| real(&other.place))));
        for (other, real) in others.iter().zip(places) {
            if let Some(field) = place.meets(&real).or_else(|| new.place.meets(&other.place)) {
                let message = format!(
                    "This location overlaps backup storage {}, so their files would conflict. Choose another \
                     location",
                    other.name
                );
                return Err(Problem::field(field, message).into());
            }
        }
        Ok(Apart(rows.into_iter().map(|row| (row.vault.id, row.vault.place)).collect()))
    }
}

/// A place as the disk names it.
async fn real(place: &VaultPlace) -> VaultPlace {
    let VaultPlace::Local { directory } = place else { return place.clone() };
    let path = PathBuf::from(directory);
    let found = timeout(DISK, spawn_blocking(move || resolved(&path))).await;
    let directory = found.ok().and_then(Result::ok).unwrap_or_else(|| directory.clone());
    VaultPlace::Local { directory }
}

/// What there is of a path without links, and the rest of it as it is.
fn resolved(path: &Path) -> String {
    let there = path.ancestors().find_map(|above| Some((above, above.canonicalize().ok()?)));
    let Some((above, real)) = there else { return path.display().to_string() };
    let rest = path.strip_prefix(above).unwrap_or(Path::new("")).components();
    rest.fold(real, |path, part| path.join(part)).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_is_not_there_yet_is_found_through_links_above_it() {
        let dir = tempfile::tempdir().expect("a folder");
        let real = dir.path().canonicalize().expect("its path");
        std::fs::create_dir(real.join("disk")).expect("made");
        std::os::unix::fs::symlink(real.join("disk"), real.join("link")).expect("linked");
        let text = |path: PathBuf| path.display().to_string();
        assert_eq!(resolved(&real.join("link/new/vault")), text(real.join("disk/new/vault")));
        assert_eq!(resolved(&real.join("link")), text(real.join("disk")));
    }
}
