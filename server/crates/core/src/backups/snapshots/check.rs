//! Verifies a failed snapshot again. It becomes good only if the whole file matches the checksum in its manifest or its
//! row.

use super::{locked, room};
use crate::{
    audit::AuditDraft,
    backups::{Backups, storage::vault_problem},
    error::{CoreError, chain},
    permit::{Permit, act},
};
use quorate_domain::{
    Problem, ProblemKind, SnapshotId,
    live::LiveMessage,
    snapshots::{Manifest, Origin, Snapshot, SnapshotState},
    wide::Wide,
};
use quorate_vault::{Vault as Place, VaultError, names};

/// What a row says while it is looked at.
const BEING_CHECKED: &str = "Verification in progress; if this status persists, verify the snapshot again";

/// While it lives, a snapshot is being checked.
struct Checking(Backups, SnapshotId);

impl Drop for Checking {
    fn drop(&mut self) {
        locked(&self.0.snapshots.checked).remove(&self.1);
    }
}

impl Backups {
    /// Begins to read a failed snapshot from its vault, to its end; it is good again if it is whole. Answers its row as it is meanwhile;
    /// tabs are told what came of it.
    ///
    /// # Errors
    /// `Conflict` for one that did not fail or is being checked, when its vault is not there, or when it cannot be decrypted;
    /// `NotFound`.
    pub async fn check_snapshot(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        id: &SnapshotId,
    ) -> Result<Snapshot, CoreError> {
        let row = self.snapshot_for(permit, id).await?;
        if row.state != SnapshotState::Failed {
            return Err(CoreError::conflict(format!(
                "{} has not failed; only failed snapshots can be verified again",
                row.name
            )));
        }
        let vault = self.vault_row(&row.vault).await?;
        let place = self.place(&vault).await?;
        if row.encrypted && !place.can_decrypt() {
            let problem = Problem::new(ProblemKind::Conflict, format!("Cannot decrypt {}", row.name));
            return Err(problem
                .with_detail(
                    "Add the age identity to the backup storage first. The checksum covers the decrypted content.",
                )
                .into());
        }
        self.demand_vault_of(&row, &vault.vault, &place).await?;
        if !locked(&self.snapshots.checked).insert(id.clone()) {
            return Err(CoreError::conflict(format!("{} is already being verified", row.name)));
        }
        let checking = Checking(self.clone(), id.clone());
        let reading = self.hold_snapshot(id)?;
        let mut tx = self.store.begin().await?;
        tx.fail_snapshot(id, BEING_CHECKED).await?;
        AuditDraft::by(permit.actor(), "snapshot.check", &row.name).write(&mut tx, self.clock.now()).await?;
        // Read and published before the task starts, so that the task's result cannot come first.
        let begun = tx.snapshot(id).await?.ok_or_else(|| CoreError::not_found("snapshot", id))?;
        tx.commit().await?;
        self.publish(LiveMessage::Snapshot { snapshot: Box::new(begun.clone()) });
        let (service, stop) = (self.clone(), self.stop.clone());
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            let _reading = reading;
            if let Err(error) = service.check(&row, &place, checking).await {
                tracing::warn!(
                    snapshot = row.name,
                    error = chain(&error),
                    "cannot record the result of a snapshot verification"
                );
            }
        }));
        Ok(begun)
    }

    async fn check(&self, row: &Snapshot, place: &Place, checking: Checking) -> Result<(), CoreError> {
        let found = look(row, place).await;
        let mut tx = self.store.begin().await?;
        // Whoever deletes it waits; whoever forgets it does not.
        if tx.snapshot(&row.id).await?.is_none() {
            return Ok(());
        }
        match &found {
            Ok(good) => {
                tx.revive_snapshot(good).await?;
                // Of an upload that never was good, only its manifest says for which cluster it came.
                if let (Origin::Upload, Some(cluster)) = (&good.origin, &good.cluster) {
                    super::unless_gone(tx.assign_snapshot(&good.id, cluster).await)?;
                }
            }
            Err(error) => tx.fail_snapshot(&row.id, &error.to_string()).await?,
        }
        // Before the commit, so that a caller who sees the result can start another check.
        drop(checking);
        tx.commit().await?;
        let now = self.tell_snapshot(&row.id).await?;
        if found.is_ok() {
            self.write_manifest_anew(&now, place).await?;
            if now.content.is_none() {
                self.check_content_soon(&now.id);
            }
        }
        Ok(())
    }

    /// What lies beside it says the same as its row.
    async fn write_manifest_anew(&self, now: &Snapshot, place: &Place) -> Result<(), CoreError> {
        let known = room::own_manifest(place, &now.id, &now.name).await.map_err(vault_problem)?;
        let configurations = known.and_then(|manifest| manifest.configurations);
        let manifest = Manifest { snapshot: now.clone(), configurations };
        place.put_json(&names::manifest(&now.name), &manifest).await.map_err(vault_problem)
    }
}

/// The snapshot as it is when it is good; why it is not, else.
async fn look(row: &Snapshot, place: &Place) -> Result<Snapshot, VaultError> {
    let manifest = room::own_manifest(place, &row.id, &row.name).await?.map(|manifest| manifest.snapshot);
    let known = manifest.filter(Snapshot::is_good).or_else(|| (!row.sha256.is_empty()).then(|| row.clone()));
    let Some(known) = known else {
        let what =
            "the manifest is missing, so the expected checksum is unknown; delete the snapshot and take a new one"
                .to_owned();
        return Err(VaultError::Corrupt { name: row.name.clone(), what });
    };
    let written = place.verify(&row.name, &known.sha256).await?;
    let bytes = Wide(written.bytes);
    let alarms = written.alarms.or_else(|| known.alarms.clone());
    Ok(Snapshot { id: row.id.clone(), state: SnapshotState::Good, bytes, expected: bytes, alarms, ..known })
}
