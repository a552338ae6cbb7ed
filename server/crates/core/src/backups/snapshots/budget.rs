//! Enforces the size budget of backup storage, and chooses snapshot file names. The budget is checked before writing
//! starts, and again when the snapshot's size is known.

use crate::backups::Backups;
use crate::error::CoreError;
use quorate_backup_storage::{Vault as Storage, VaultError, names};
use quorate_domain::backups::snapshots::{Manifest, Snapshot, SnapshotOrigin, SnapshotState, Vault};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{Problem, ProblemKind, SnapshotId, Timestamp};

const MAX_NAME_ATTEMPTS: i64 = 60;

pub(crate) fn check_budget(vault: &Vault, bytes: u64) -> Result<(), CoreError> {
    let Some(budget) = vault.budget else { return Ok(()) };
    if vault.used.0.saturating_add(bytes) <= budget.0 {
        return Ok(());
    }
    let (used, budget) = (mebibytes(vault.used.0), mebibytes(budget.0));
    let title = format!(
        "Backup storage {} has a size limit of {budget} MiB: {used} MiB used, {} MiB more needed",
        vault.name,
        mebibytes(bytes)
    );
    Err(Problem::new(ProblemKind::Conflict, title)
        .with_detail("Delete snapshots, reduce a schedule's retention, or raise the size limit.")
        .into())
}

/// Converts bytes to MiB. Rounds up, so that a size just over the limit does not appear to fit.
fn mebibytes(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

/// Reads the manifest for `name` if it belongs to this snapshot. Another console, or other backup storage at the same
/// location, may use the same file name.
pub(super) async fn read_manifest_if_owned(
    storage: &Storage,
    id: &SnapshotId,
    name: &str,
) -> Result<Option<Manifest>, VaultError> {
    let manifest = read_manifest(storage, name).await?;
    Ok(manifest.filter(|manifest| manifest.snapshot.id == *id))
}

async fn read_manifest(storage: &Storage, name: &str) -> Result<Option<Manifest>, VaultError> {
    match storage.get_json(&names::manifest(name)).await {
        Err(VaultError::Corrupt { .. } | VaultError::Archived { .. }) => Ok(None),
        read => read,
    }
}

pub(super) enum Deletion {
    Done,
    /// The files stay until the bucket's lifecycle rules expire them.
    Denied(VaultError),
}

/// Deletes a snapshot's files, unless the manifest shows that they belong to another snapshot with the same name.
pub(super) async fn delete_snapshot_files_if_owned(
    storage: &Storage,
    id: &SnapshotId,
    name: &str,
) -> Result<Deletion, VaultError> {
    // A snapshot has both forms until its conversion has finished.
    let counterpart = names::counterpart(name);
    if !storage.is_bucket() && read_manifest_if_owned(storage, id, &counterpart).await?.is_some() {
        storage.delete_bundle(&counterpart).await?;
    }
    if read_manifest(storage, name).await?.is_some_and(|manifest| manifest.snapshot.id != *id) {
        return Ok(Deletion::Done);
    }
    match storage.delete_bundle(name).await {
        Err(error @ VaultError::DeletionDenied { .. }) => Ok(Deletion::Denied(error)),
        result => result.map(|()| Deletion::Done),
    }
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Creates the record for a new snapshot, with an unused name and no cluster.
    pub(super) async fn new_snapshot_record(
        &self,
        vault: &Vault,
        cluster_name: String,
        at: Timestamp,
        (actor, origin): (String, SnapshotOrigin),
    ) -> Result<Snapshot, CoreError> {
        let encrypted = vault.recipient.is_some();
        Ok(Snapshot {
            id: SnapshotId::from_random(self.random()),
            vault: vault.id.clone(),
            cluster: None,
            roles_of: None,
            name: self.unused_snapshot_name(vault, &cluster_name, at, encrypted).await?,
            cluster_name,
            state: SnapshotState::Taking,
            at,
            actor,
            origin,
            member: String::new(),
            etcd_cluster: String::new(),
            version: None,
            revision: None,
            bytes: JsonU64(0),
            expected: JsonU64(0),
            sha256: String::new(),
            etcd_checksum_valid: None,
            content: None,
            encrypted,
            locked: false,
            rejected_by_etcd: false,
            alarms: None,
            omits_v2_data: false,
            required_keys: Vec::new(),
            too_new_for: None,
            discarded: false,
            after_loss: false,
            discovered: false,
            unavailable: None,
            archived: false,
            protected: false,
            hold: None,
            note: String::new(),
            problem: String::new(),
        })
    }

    /// Returns a name that no snapshot in the backup storage uses, including failed snapshots.
    async fn unused_snapshot_name(
        &self,
        vault: &Vault,
        cluster: &str,
        at: Timestamp,
        encrypted: bool,
    ) -> Result<String, CoreError> {
        for offset_seconds in 0..MAX_NAME_ATTEMPTS {
            let name = names::snapshot(at.plus_millis(offset_seconds * 1000), cluster, encrypted);
            // A conversion needs the other form of the name.
            if self.store.snapshot_by_name(&vault.id, &name).await?.is_none()
                && self.store.snapshot_by_name(&vault.id, &names::counterpart(&name)).await?.is_none()
            {
                return Ok(name);
            }
        }
        Err(CoreError::conflict("Too many snapshots were started in the last minute; retry in a minute"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn storage_size_limit_allows_an_exact_fit_and_reports_an_excess_in_mib() {
        let mut vault = Vault {
            budget: Some(JsonU64(10 << 20)),
            used: JsonU64(6 << 20),
            snapshots: 1,
            at: Timestamp(0),
            ..quorate_domain::fixtures::vault()
        };
        assert!(check_budget(&vault, 4 << 20).is_ok());
        let problem = check_budget(&vault, (4 << 20) + 1).map_err(Problem::from).expect_err("over budget");
        assert_eq!(problem.title, "Backup storage disk has a size limit of 10 MiB: 6 MiB used, 5 MiB more needed");
        vault.budget = None;
        assert!(check_budget(&vault, u64::MAX).is_ok());
    }
}
