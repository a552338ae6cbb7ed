//! Undoes changes to single keys.
//!
//! The previous value is restored only if the key is unchanged since the change. Undo uses the same compare-and-swap as
//! any write, and stores its own undo record. `edit::send` writes the undo records.
//!
//! A missing key has no revision to compare, so only etcd's history shows whether it was recreated and deleted again.

use super::edit::read::{meta_of, to_etcd_revision};
use super::edit::send::Edit;
use super::history::{LastChange, saved_pair};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::ids::KeyUndoId;
use quorate_domain::keys::{EditResult, KeyMeta, KeyUndo};
use quorate_domain::{ClusterId, Problem, ProblemKind, Scope};
use quorate_etcd::{Pair, PutLease};
use quorate_store::UndoRecord;

const MAX_LISTED_UNDOS: usize = 200;
/// How many undo records are read before filtering by visibility.
const MAX_SCANNED_UNDOS: u32 = 5000;
/// How long a change can be in progress. Longer than the timeouts for sending it and determining its outcome.
const MAX_IN_FLIGHT_MILLIS: u64 = 60_000;

#[quorate_macros::boxed_futures]
impl Keys {
    /// Lists the newest 200 undoable changes to keys that the actor may see. A revision of 0 means that the outcome of
    /// the change is unknown.
    pub async fn key_undos(&self, permit: &Permit<act::WriteKeys>) -> Result<Vec<KeyUndo>, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let mut undos = self.store.key_undos(cluster, self.clock.now(), MAX_SCANNED_UNDOS).await?;
        undos.retain(|undo| visible.contains(undo.key.as_bytes()));
        undos.truncate(MAX_LISTED_UNDOS);
        Ok(undos)
    }

    /// Undoes a change if the key has not been modified since. The replaced value gets its own undo record.
    ///
    /// Fails with `NotFound` if the record has expired or belongs to another cluster, and with `Conflict` if there is
    /// nothing to undo. If etcd's history no longer has a deletion, undoing it needs `accept_unknown_history`.
    pub async fn undo_edit(
        &self,
        permit: &Permit<act::WriteKeys>,
        id: &KeyUndoId,
        accept_unknown_history: bool,
        allow_permanent: bool,
    ) -> Result<EditResult, CoreError> {
        let cluster = permit.cluster()?;
        let record = self.store.key_undo(id, self.clock.now()).await?.filter(|record| record.cluster == *cluster);
        let record = record.ok_or_else(|| CoreError::not_found("undo record", id))?;
        let key = &record.undo.key;
        if !self.listable_keys(permit.actor(), cluster).await?.contains(key.as_bytes()) {
            return Err(CoreError::not_found("undo record", id));
        }
        let key_permit: Permit<act::WriteKeys> =
            self.auth.permit(permit.actor(), Scope::Keys(cluster.clone(), key.0.clone())).await?;
        let (current, revision) = self.read_key(cluster, key.as_bytes(), 0).await?;
        let status = match &current {
            None if record.undo.deleted => {
                // An unconfirmed deletion has the revision 0, and happened at some time after the deleted version.
                let after =
                    (to_etcd_revision(record.undo.revision) - 1).max(to_etcd_revision(record.undo.before.mod_revision));
                deletion_status(&record.undo, self.last_change(cluster, key, (after, revision)).await?)
            }
            current => undo_status(&record.undo, current.as_ref().map(meta_of).as_ref()),
        };
        match status {
            UndoStatus::Undoable => {}
            UndoStatus::UnknownHistory if accept_unknown_history => {}
            UndoStatus::UnknownHistory => return Err(unknown_history_problem().into()),
            UndoStatus::NeverApplied if self.clock.now().since(record.undo.at) < MAX_IN_FLIGHT_MILLIS => {
                return Err(Problem::new(ProblemKind::Conflict, "The change cannot be undone yet")
                    .with_detail("The change may still be in progress. Retry in a minute.")
                    .into());
            }
            UndoStatus::NeverApplied => return Err(self.discard_unapplied_undo(id).await),
            UndoStatus::ModifiedSince => {
                let note = if record.undo.revision.0 == 0 {
                    "The change was never confirmed, and the key has since been modified, either by that \
                     change or by another client. Nothing was undone. Check the key's history."
                } else {
                    "The key was modified after this change; nothing was undone."
                };
                return self.conflict_response(key_permit.actor(), cluster, key, revision, note.to_owned()).await;
            }
        }
        self.restorable_version(cluster, saved_pair(&record), None, false).await?;
        let edit = self.build_undo_edit(&key_permit, cluster, &record, current, allow_permanent).await?;
        self.send_edit(edit).await
    }

    async fn build_undo_edit(
        &self,
        permit: &Permit<act::WriteKeys>,
        cluster: &ClusterId,
        record: &UndoRecord,
        before: Option<Pair>,
        allow_permanent: bool,
    ) -> Result<Edit, CoreError> {
        let previous = record.undo.before.lease;
        let (lease, note) = match &before {
            None => (self.lease_for_recreation(cluster, previous, allow_permanent).await?, ""),
            Some(current) if meta_of(current).lease == previous => (PutLease::Keep, ""),
            Some(_) => match self.live_lease(cluster, previous).await? {
                Some(lease) => (lease, ""),
                None => (
                    PutLease::Keep,
                    "The key's previous lease has expired or cannot be used, so only its value was restored.",
                ),
            },
        };
        let value_and_lease = (record.value.as_bytes().to_vec(), lease);
        let mut edit =
            Self::build_put_edit(permit.actor(), cluster, "key.restore", &record.undo.key, before, value_and_lease);
        edit.detail = match record.undo.revision.0 {
            0 => format!("undoes a change by {}", record.undo.actor),
            revision => format!("undoes revision {revision} by {}", record.undo.actor),
        };
        edit.undoes = Some(record.undo.id.clone());
        edit.note = note.to_owned();
        Ok(edit)
    }

    /// Deletes the undo record of a change that was never applied, and returns the error for the user.
    async fn discard_unapplied_undo(&self, id: &KeyUndoId) -> CoreError {
        let deletion = async {
            let mut tx = self.store.begin().await?;
            tx.delete_key_undo(id).await?;
            tx.commit().await
        };
        match deletion.await {
            Ok(()) => Problem::new(ProblemKind::Conflict, "Nothing to undo: the change was never applied")
                .with_detail("The key is unchanged.")
                .into(),
            Err(error) => error.into(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UndoStatus {
    Undoable,
    /// The key is still in its state from before the change.
    NeverApplied,
    ModifiedSince,
    /// The key is missing, and etcd's history does not show what happened to it after the deletion.
    UnknownHistory,
}

fn unknown_history_problem() -> Problem {
    let problem =
        Problem::field("accept_unknown_history", "Cannot verify that the key is unchanged since its deletion");
    Problem { kind: ProblemKind::Conflict, ..problem }.with_detail(
        "The history was compacted, restored or too slow to read. If another client wrote and deleted the key since, the \
         saved value is outdated. Nothing was undone.",
    )
}

/// The status of a deletion whose key is missing.
fn deletion_status(undo: &KeyUndo, last_change: Option<LastChange>) -> UndoStatus {
    match last_change {
        None => UndoStatus::UnknownHistory,
        Some(last)
            if last
                .replaced
                .map_or(last.revision == undo.revision, |replaced| replaced == undo.before.mod_revision) =>
        {
            UndoStatus::Undoable
        }
        Some(_) => UndoStatus::ModifiedSince,
    }
}

fn undo_status(undo: &KeyUndo, current: Option<&KeyMeta>) -> UndoStatus {
    match current {
        Some(current) if current.mod_revision == undo.before.mod_revision => UndoStatus::NeverApplied,
        Some(current) if !undo.deleted && undo.revision.0 != 0 && current.mod_revision == undo.revision => {
            UndoStatus::Undoable
        }
        _ => UndoStatus::ModifiedSince,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::keys::Key;

    fn meta(mod_revision: u64) -> KeyMeta {
        let (create_revision, version) = (JsonU64(2), JsonU64(1));
        KeyMeta {
            create_revision,
            mod_revision: JsonU64(mod_revision),
            version,
            lease: None,
            size: None,
            changed_at: None,
        }
    }

    fn undo(deleted: bool, revision: u64) -> KeyUndo {
        KeyUndo {
            id: KeyUndoId::from_random([1; 10]),
            at: Timestamp(1),
            actor: "anna".into(),
            key: Key::raw("a"),
            deleted,
            revision: JsonU64(revision),
            before: meta(5),
            until: Timestamp(2),
        }
    }

    #[test]
    fn change_can_be_undone_only_if_the_key_was_not_modified_since() {
        assert_eq!(undo_status(&undo(false, 9), Some(&meta(9))), UndoStatus::Undoable);
        assert_eq!(undo_status(&undo(false, 9), Some(&meta(10))), UndoStatus::ModifiedSince);
        assert_eq!(undo_status(&undo(false, 9), None), UndoStatus::ModifiedSince, "deleted since");
        assert_eq!(undo_status(&undo(true, 9), Some(&meta(10))), UndoStatus::ModifiedSince, "the key was recreated");
    }

    #[test]
    fn undo_status_of_an_unconfirmed_change_distinguishes_never_applied_from_modified_since() {
        assert_eq!(undo_status(&undo(false, 0), Some(&meta(5))), UndoStatus::NeverApplied);
        assert_eq!(undo_status(&undo(true, 0), Some(&meta(5))), UndoStatus::NeverApplied);
        assert_eq!(undo_status(&undo(false, 0), Some(&meta(6))), UndoStatus::ModifiedSince);
    }

    #[test]
    fn deletion_can_be_undone_only_if_it_is_the_last_change_of_the_key() {
        let last = |revision, replaced: Option<u64>| {
            Some(LastChange { revision: JsonU64(revision), replaced: replaced.map(JsonU64) })
        };
        for confirmed_at in [9, 0] {
            let status = |last_change| deletion_status(&undo(true, confirmed_at), last_change);
            assert_eq!(status(last(9, Some(5))), UndoStatus::Undoable);
            assert_eq!(status(last(11, Some(10))), UndoStatus::ModifiedSince);
            assert_eq!(status(last(9, Some(7))), UndoStatus::ModifiedSince, "a restored cluster reused the revision");
            assert_eq!(status(None), UndoStatus::UnknownHistory);
        }
        assert_eq!(deletion_status(&undo(true, 9), last(9, None)), UndoStatus::Undoable);
    }
}
