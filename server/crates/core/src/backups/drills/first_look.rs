//! Verifies the content of a new snapshot in a temporary etcd; restores and drills compare against the result. Failures
//! are retried with backoff, unless etcd rejects the snapshot or no known login works.

use crate::{
    backups::{Backups, snapshots::locked, storage::vault_problem, temporary_etcd::Lifeless},
    error::{CoreError, chain},
};
use quorate_domain::{
    SecretId,
    ids::SnapshotId,
    operation::OperationState,
    snapshots::{Manifest, Origin, Snapshot},
};
use quorate_etcd::ContentAt;
use quorate_vault::names;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// How long it takes until one is tried again for the first time, and at most: what is in the way (programs that cannot be had, a full disk)
/// takes a person.
const AGAIN: Duration = Duration::from_secs(600);
const AGAIN_MOST: Duration = Duration::from_secs(24 * 3600);
/// The setting that says which snapshots wait for a login.
const WITHOUT_LOGIN: &str = "snapshots_without_login";

/// With which access of its cluster each was tried.
type WithoutLogin = BTreeMap<SnapshotId, Option<SecretId>>;

/// How long after so many tries without success.
fn pause(tries: u32) -> Duration {
    AGAIN.saturating_mul(1 << tries.saturating_sub(1).min(16)).min(AGAIN_MOST)
}

impl Backups {
    /// Goes through a snapshot that has become good, some time soon, and notes what is in it.
    pub(crate) fn check_content_soon(&self, id: &SnapshotId) {
        if !self.is_running() {
            return;
        }
        if !locked(&self.throwaways.unread).insert(id.clone()) {
            return;
        }
        let (service, id, stop) = (self.clone(), id.clone(), self.stop.clone());
        self.throwaways.tasks.spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = service.check_content(&id).await {
                tracing::warn!(snapshot = %id, error = chain(&error), "cannot record the content of a snapshot");
            }
            locked(&service.throwaways.unread).remove(&id);
        }));
    }

    /// Goes through what nobody has gone through yet, newest first: what an ended console left, what could be decrypted only now, and what
    /// did not work before, once its pause is over.
    pub(crate) async fn check_left_content(&self) -> Result<(), CoreError> {
        let mut left = self.store.snapshots_unread().await?;
        self.leave_out_without_login(&mut left).await?;
        let due: Vec<SnapshotId> = {
            let (now, mut again) = (Instant::now(), locked(&self.throwaways.again));
            again.retain(|id, _| left.iter().any(|row| row.id == *id));
            let due = |row: &&Snapshot| again.get(&row.id).is_none_or(|(_, at)| *at <= now);
            left.iter().filter(due).map(|row| row.id.clone()).collect()
        };
        due.iter().for_each(|id| self.check_content_soon(id));
        Ok(())
    }

    /// Takes out those that wait for a login, unless their cluster has another access by now.
    async fn leave_out_without_login(&self, left: &mut Vec<Snapshot>) -> Result<(), CoreError> {
        let waiting: WithoutLogin = self.store.setting(WITHOUT_LOGIN).await?.unwrap_or_default();
        for (id, tried) in waiting {
            let Some(at) = left.iter().position(|row| row.id == id) else { continue };
            let now = self.access_of(&left[at]).await?;
            if now.is_none() || now == tried {
                left.remove(at);
            }
        }
        Ok(())
    }

    /// Keeps, also for the next console, that one was tried in vain with this access. Those that need none any more are forgotten.
    async fn keep_without_login(&self, id: &SnapshotId, tried: Option<SecretId>) -> Result<(), CoreError> {
        let left = self.store.snapshots_unread().await?;
        let mut tx = self.store.begin().await?;
        let mut waiting: WithoutLogin = tx.setting(WITHOUT_LOGIN).await?.unwrap_or_default();
        waiting.retain(|known, _| left.iter().any(|row| row.id == *known));
        waiting.insert(id.clone(), tried);
        tx.set_setting(WITHOUT_LOGIN, &waiting).await?;
        tx.commit().await?;
        Ok(())
    }

    async fn check_content(&self, id: &SnapshotId) -> Result<(), CoreError> {
        let snapshot = self.snapshot_row(id).await?;
        // Without an identity nobody looks into it; its row says so.
        if snapshot.unreadable().is_some() {
            return Ok(());
        }
        // A restore needs this machine's disk and processors while its cluster is down: what it saved is among what is left afterwards.
        if let Origin::Operation { operation } = &snapshot.origin
            && self.store.operation_state(operation).await? == Some(OperationState::Running)
        {
            return Ok(());
        }
        let access = self.access_of(&snapshot).await?;
        let found = self.go_through(&snapshot).await;
        if found.is_err() {
            let mut again = locked(&self.throwaways.again);
            let tries = again.get(id).map_or(1, |(tries, _)| tries + 1);
            again.insert(id.clone(), (tries, Instant::now() + pause(tries)));
        }
        if found.as_ref().is_err_and(|lifeless| lifeless.without_login) {
            self.keep_without_login(id, access).await?;
        }
        self.note_content(&snapshot, found.as_ref().map(|found| &found.at)).await?;
        // An older one stayed for as long as nobody knew what is in this one.
        self.make_room_after(&snapshot).await;
        Ok(())
    }

    /// Notes that etcd would not take a snapshot.
    pub(super) async fn note_no_way_back(&self, snapshot: &Snapshot, why: &str) {
        let refused = Lifeless { why: why.to_owned(), refused: true, without_login: false };
        if let Err(error) = self.note_content(snapshot, Err(&refused)).await {
            tracing::warn!(
                snapshot = snapshot.name,
                error = chain(&error),
                "cannot record that etcd rejected a snapshot"
            );
        }
    }

    /// Writes down what was found in a snapshot, or why it could not be gone through; what lies beside it in its vault says the same.
    pub(super) async fn note_content(
        &self,
        snapshot: &Snapshot,
        found: Result<&ContentAt, &Lifeless>,
    ) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        match found {
            Ok(at) => tx.set_snapshot_content(&snapshot.id, Some(at.revision), Some(&at.content), "").await?,
            Err(Lifeless { why, refused: true, .. }) => {
                tx.refuse_snapshot(&snapshot.id, &format!("The snapshot cannot be restored: {why}")).await?;
            }
            Err(Lifeless { why, .. }) => {
                let problem = format!("The snapshot's content could not be verified: {why}");
                tx.set_snapshot_content(&snapshot.id, None, None, &problem).await?;
            }
        }
        tx.commit().await?;
        let snapshot = self.tell_snapshot(&snapshot.id).await?;
        let place = self.place(&self.vault_row(&snapshot.vault).await?).await?;
        let name = names::manifest(&snapshot.name);
        let known: Option<Manifest> = place.get_json(&name).await.map_err(vault_problem)?;
        // A place without one is not the vault (any more): what would be written there would stand for it.
        let Some(Manifest { configurations, .. }) = known else { return Ok(()) };
        let manifest = Manifest { snapshot, configurations };
        place.put_json(&name, &manifest).await.map_err(vault_problem)?;
        if self.store.snapshot(&manifest.snapshot.id).await?.is_none() {
            // It was deleted meanwhile, with all that lay beside it.
            place.delete(&name).await.map_err(vault_problem)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_work_is_tried_ever_less_often_and_never_given_up() {
        assert_eq!([1, 2, 3].map(|tries| pause(tries).as_secs() / 60), [10, 20, 40]);
        assert_eq!((pause(9), pause(u32::MAX)), (AGAIN_MOST, AGAIN_MOST));
    }
}
