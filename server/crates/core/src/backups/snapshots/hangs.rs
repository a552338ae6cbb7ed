//! Handles backup storage that hangs, such as an NFS mount without its server. A blocked thread cannot be cancelled, so
//! the wait is bounded and nothing else starts there until it returns.

use crate::{
    backups::Backups,
    error::{CoreError, chain},
};
use quorate_domain::{
    Problem, SnapshotId,
    snapshots::{Snapshot, Vault, VaultPlace},
};
use std::time::Duration;
use tokio::{task::JoinHandle, time::timeout};

/// How long a disk may go without a byte, and so many bytes a second are the slowest that is waited for: the last sync tells nothing on
/// its way.
const SILENT: Duration = Duration::from_secs(300);
const BYTES_A_SECOND: u64 = 5 << 20;

/// What a task is said to have come to that broke.
pub(super) const BROKE: &str = "Internal error; see the console's log";

/// How long a snapshot of about so many bytes may show nothing new.
pub(super) fn patience(bytes: u64) -> Duration {
    SILENT + Duration::from_secs(bytes / BYTES_A_SECOND)
}

impl Backups {
    /// What came of taking a snapshot, or that its vault does not answer. Stores have deadlines of their own.
    pub(super) async fn unless_it_hangs(
        &self,
        id: &SnapshotId,
        vault: &Vault,
        patience: Duration,
        mut taking: JoinHandle<Result<Snapshot, String>>,
    ) -> Result<Snapshot, String> {
        if !matches!(vault.place, VaultPlace::Local { .. }) {
            return taking.await.unwrap_or_else(|_| Err(BROKE.into()));
        }
        let mut before = 0;
        loop {
            if let Ok(ended) = timeout(patience, &mut taking).await {
                return ended.unwrap_or_else(|_| Err(BROKE.into()));
            }
            match self.snapshot_row(id).await {
                Ok(row) if row.bytes.0 == before => break,
                Ok(row) => before = row.bytes.0,
                // Nobody knows how far it is.
                Err(error) => {
                    tracing::warn!(snapshot = %id, error = chain(&error), "cannot read the progress of a snapshot")
                }
            }
        }
        let words = Problem::from(self.untidied(vault)).title;
        if let Err(error) = self.shut_until_it_answers(vault, &words, taking).await {
            tracing::warn!(
                vault = vault.name,
                error = chain(&error),
                "cannot record that backup storage is not responding"
            );
        }
        Err(words)
    }

    /// What hangs there takes away what it wrote once the disk answers; then the vault is open again. One thread or two stay until then for
    /// each snapshot that was on its way.
    async fn shut_until_it_answers(
        &self,
        vault: &Vault,
        words: &str,
        taking: JoinHandle<Result<Snapshot, String>>,
    ) -> Result<(), CoreError> {
        let shut = self.shut(&vault.id)?;
        tokio::spawn(async move {
            let _shut = shut;
            let _ = taking.await;
        });
        // Operations take another vault, where there is one.
        self.note_vault(&vault.id, words).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{backups::snapshots::locked, testing::a_console};
    use quorate_domain::{Timestamp, snapshots::Origin};
    use tokio::{sync::oneshot, task::yield_now};

    #[tokio::test]
    async fn nobody_waits_for_a_disk_that_hangs_and_nothing_is_begun_there_until_it_answers() {
        let (_dir, console) = a_console().await;
        let store = &console.store;
        console.bring_up().await.expect("up");
        let vault = console.backups.default_vault().await.expect("a vault").vault;
        let by = ("ada".to_owned(), Origin::Asked);
        let row = console.backups.blank_snapshot(&vault, "demo".into(), Timestamp(0), by).await.expect("a row");
        let mut tx = store.begin().await.expect("begins");
        tx.insert_snapshot(&row).await.expect("claimed");
        tx.commit().await.expect("commits");
        let (answers, disk) = oneshot::channel::<()>();
        let taking = tokio::spawn(async move {
            let _ = disk.await;
            Err("The snapshot was cancelled".to_owned())
        });
        let ended = console.backups.unless_it_hangs(&row.id, &vault, Duration::from_millis(1), taking).await;
        assert_eq!(ended, Err("Backup storage local is not responding".into()));
        assert_eq!(
            console.backups.default_vault().await.expect("a vault").vault.problem,
            "Backup storage local is not responding"
        );
        let shut = || locked(&console.backups.snapshots.untidied).contains(&vault.id);
        assert!(shut());
        answers.send(()).expect("it hangs");
        while shut() {
            yield_now().await;
        }
        console.stop().await;
    }

    #[test]
    fn a_large_database_has_longer_for_its_last_sync() {
        assert_eq!((patience(0).as_secs(), patience(8 << 30).as_secs()), (300, 1938));
    }
}
