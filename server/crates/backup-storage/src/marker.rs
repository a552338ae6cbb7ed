//! A vault's mark: a small file that says which vault a place is. Invariant: a place with the mark of a vault is that vault, so what is
//! missing beside it is lost; one without it may be a disk that is not mounted, or another bucket. When it is written is `core`'s
//! to say. Each vault has a mark of its own name, so that two consoles can share a place.

use crate::{
    error::VaultError,
    names::MARKER_PREFIX,
    vault::{Backend, Vault},
};
use quorate_domain::VaultId;

fn marker_name(vault: &VaultId) -> String {
    format!("{MARKER_PREFIX}{vault}")
}

impl Vault {
    /// Marks the place as the vault of this id.
    ///
    /// # Errors
    /// When the vault is not reached, not allowed or full.
    pub async fn write_marker(&self, vault: &VaultId) -> Result<(), VaultError> {
        let name = marker_name(vault);
        let text = format!("This file identifies Quorate backup storage {vault}. Do not delete it.\n");
        match &self.backend {
            Backend::Local(folder) => {
                self.run_blocking(folder, move |folder| folder.replace(&name, text.as_bytes())).await
            }
            Backend::S3(bucket) => bucket.replace(&name, text.into_bytes()).await,
        }
    }

    /// Whether the place is marked as the vault of this id.
    ///
    /// # Errors
    /// When the folder is not there, or the vault is not reached or not allowed.
    pub async fn has_marker(&self, vault: &VaultId) -> Result<bool, VaultError> {
        let name = marker_name(vault);
        let size = match &self.backend {
            Backend::Local(folder) => self.run_blocking(folder, move |folder| folder.size(&name)).await,
            Backend::S3(bucket) => bucket.size(&name).await,
        };
        match size {
            Ok(_) => Ok(true),
            Err(VaultError::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
