//! Changes to a single key: put, delete, rename, copy and restore.
//!
//! A change applies to the permit's key at the mod revision that the user last saw. If the key has changed since, its
//! current state is returned and nothing is sent. `edit::send` audits and sends changes, and `undo` reverts them.

pub(super) mod read;
pub(super) mod send;

use crate::actor::Actor;
use crate::error::CoreError;
use crate::keys::rules::may_access_key;
use crate::keys::{Keys, run_blocking};
use crate::permit::{ActionMarker, Permit, act};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_domain::keys::{
    DeleteKey, EditOutcome, EditResult, Encoding, Key, LeaseChoice, MAX_KEY_BYTES, MoveKey, PutKey, RestoreKey, Syntax,
};
use quorate_domain::{Action, ClusterId, LeaseId, Problem, ProblemKind, Scope};
use quorate_etcd::{GuardedTxn, Pair, PutLease, Write};
use quorate_keys::{LiveLeases, forms};
use read::{REQUEST_TIMEOUT, meta_of, to_etcd_revision};
use send::Edit;

/// The permit for the source key of a copy or rename.
#[derive(Clone, Debug)]
pub enum MovePermit {
    Copy(Permit<act::ReadValues>),
    Rename(Permit<act::DeleteKeys>),
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Writes the permit's key if it still has the expected mod revision. The write continues if the caller cancels.
    ///
    /// `Unreachable` means that etcd rejected the write or that the outcome is unknown; the message says which.
    pub async fn put_key(&self, permit: &Permit<act::WriteKeys>, put: &PutKey) -> Result<EditResult, CoreError> {
        let (cluster, key) = permitted_key(permit, &put.key)?;
        check_key_length(key, "key")?;
        let request = put.clone();
        let value = run_blocking(move || decode_value(&request)).await??;
        let expected_revision = to_etcd_revision(put.expected_revision);
        let before = match self.check_revision(permit.actor(), cluster, key, expected_revision).await? {
            RevisionCheck::Matches(before) => before,
            RevisionCheck::Conflict(conflict) => return Ok(*conflict),
        };
        let lease = requested_lease(put, before.is_some())?;
        let edit = Self::build_put_edit(permit.actor(), cluster, "key.put", key, before, (value, lease));
        self.send_edit(edit).await
    }

    /// Restores the permit's key to its value at a revision of its history. An existing key keeps its lease, and a
    /// recreated key gets the lease that it had. A deleted Kubernetes object returns from before its deletion mark.
    ///
    /// Fails with `Invalid` at `revision` if the key did not exist at that revision.
    pub async fn restore_key(
        &self,
        permit: &Permit<act::WriteKeys>,
        restore: &RestoreKey,
    ) -> Result<EditResult, CoreError> {
        let (cluster, key) = permitted_key(permit, &restore.key)?;
        let revision = to_etcd_revision(restore.revision);
        if revision == 0 {
            return Err(Problem::field("revision", "Specify the revision to restore").into());
        }
        let before =
            match self.check_revision(permit.actor(), cluster, key, to_etcd_revision(restore.expected_revision)).await?
            {
                RevisionCheck::Matches(before) => before,
                RevisionCheck::Conflict(conflict) => return Ok(*conflict),
            };
        let Some(historical) = self.key_version(cluster, key, revision, restore.timeline.as_ref()).await? else {
            return Err(Problem::field("revision", format!("The key did not exist at revision {revision}")).into());
        };
        let requested = historical.mod_revision;
        let (historical, note) =
            self.restorable_version(cluster, historical, restore.timeline.as_ref(), before.is_none()).await?;
        let revision = if historical.mod_revision == requested { revision } else { historical.mod_revision };

        let lease = match before {
            Some(_) => PutLease::Keep,
            None => self.lease_for_recreation(cluster, meta_of(&historical).lease, restore.allow_permanent).await?,
        };
        let mut edit =
            Self::build_put_edit(permit.actor(), cluster, "key.restore", key, before, (historical.value, lease));
        edit.detail = match &restore.timeline {
            Some(timeline) => format!("as of revision {revision} in timeline {timeline}"),
            None => format!("as of revision {revision}"),
        };
        edit.note = note;
        self.send_edit(edit).await
    }

    /// The lease for a key that had `lease`, or `None` if that lease is gone.
    pub(super) async fn live_lease(
        &self,
        cluster: &ClusterId,
        lease: Option<LeaseId>,
    ) -> Result<Option<PutLease>, CoreError> {
        let request = async |client| LiveLeases::default().restore(&client, lease, REQUEST_TIMEOUT).await;
        self.read_with_failover(cluster, request).await
    }

    /// Fails with `Conflict` at `allow_permanent` if the key would lose its lease unasked.
    pub(super) async fn lease_for_recreation(
        &self,
        cluster: &ClusterId,
        lease: Option<LeaseId>,
        allow_permanent: bool,
    ) -> Result<PutLease, CoreError> {
        self.live_lease(cluster, lease).await?.or(allow_permanent.then_some(PutLease::None)).ok_or_else(|| {
            let problem = Problem::field("allow_permanent", "The key's lease has expired or cannot be used");
            let detail = "Without a lease, the key would never expire. Nothing was changed.";
            Problem { kind: ProblemKind::Conflict, ..problem }.with_detail(detail).into()
        })
    }

    /// Deletes the permit's key if it still has the expected mod revision.
    pub async fn delete_key(
        &self,
        permit: &Permit<act::DeleteKeys>,
        delete: &DeleteKey,
    ) -> Result<EditResult, CoreError> {
        let (cluster, key) = permitted_key(permit, &delete.key)?;
        let expected = to_etcd_revision(delete.expected_revision);
        if expected == 0 {
            return Err(Problem::field("seen", "Specify the expected mod revision of the key").into());
        }
        let before = match self.check_revision(permit.actor(), cluster, key, expected).await? {
            RevisionCheck::Matches(before) => before,
            RevisionCheck::Conflict(conflict) => return Ok(*conflict),
        };
        let guards = vec![(key.0.clone(), expected)];
        let change = GuardedTxn { guards, writes: vec![Write::Delete { key: key.0.clone() }] };
        self.send_edit(Edit {
            actor: permit.actor().clone(),
            cluster: cluster.clone(),
            action: "key.delete",
            key: key.clone(),
            detail: String::new(),
            before,
            store_undo: true,
            change,
            undoes: None,
            note: String::new(),
        })
        .await
    }

    /// Copies or renames a key, with its lease, in one transaction. The destination must not exist.
    ///
    /// The value becomes readable under the new name, so a rename also requires permission to read it, and a masked
    /// value must stay masked.
    pub async fn move_key(
        &self,
        from: &MovePermit,
        to: &Permit<act::WriteKeys>,
        r#move: &MoveKey,
    ) -> Result<EditResult, CoreError> {
        let (actor, (cluster, key)) = match from {
            MovePermit::Copy(permit) => (permit.actor(), permitted_key(permit, &r#move.from)?),
            MovePermit::Rename(permit) => (permit.actor(), permitted_key(permit, &r#move.from)?),
        };
        let (target_cluster, destination) = permitted_key(to, &r#move.to)?;
        if target_cluster != cluster || matches!(from, MovePermit::Copy(_)) != r#move.keep {
            return Err(CoreError::internal("the permits do not match the move request"));
        }
        check_key_length(destination, "to")?;
        let expected_revision = to_etcd_revision(r#move.expected_revision);
        if expected_revision == 0 {
            return Err(Problem::field("seen", "Specify the expected mod revision of the key").into());
        }
        if key == destination {
            return Err(Problem::field("to", "The new name must differ from the current name").into());
        }
        self.check_move_keeps_value_protected(actor, cluster, key, destination).await?;
        let pair = match self.check_revision(actor, cluster, key, expected_revision).await? {
            RevisionCheck::Matches(Some(pair)) => pair,
            RevisionCheck::Matches(None) => return Err(Problem::field("from", "Key not found").into()),
            RevisionCheck::Conflict(conflict) => return Ok(*conflict),
        };
        self.check_key_absent(cluster, destination).await?;
        let edit = build_move_edit(
            actor,
            cluster,
            pair,
            destination,
            r#move.keep,
            self.audit.format_key_name(cluster, destination).await?,
        );
        let result = self.send_edit(edit).await?;
        if result.outcome == EditOutcome::Conflict {
            self.check_key_absent(cluster, destination).await?;
        }
        Ok(result)
    }

    async fn check_move_keeps_value_protected(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        key: &Key,
        destination: &Key,
    ) -> Result<(), CoreError> {
        if !may_access_key(actor, Action::ReadValues, cluster, key.as_bytes()) {
            let message = "Renaming a key requires permission to read its value";
            let object = self.audit.format_key_object(cluster, key).await?.into_undeclared_text();
            self.audit.record_denial(actor, "key.move", &object, message).await;
            return Err(Problem::new(ProblemKind::Forbidden, message).into());
        }
        let settings = self.load_key_settings(cluster).await?;
        if settings.masks(key.as_bytes()) && !settings.masks(destination.as_bytes()) {
            let message = "The value is masked, but would not be masked under this name: choose a name under a masked \
                 prefix";
            return Err(Problem::field("to", message).into());
        }
        Ok(())
    }

    async fn check_key_absent(&self, cluster: &ClusterId, destination: &Key) -> Result<(), CoreError> {
        match self.read_key(cluster, destination.as_bytes(), 0).await? {
            (None, _) => Ok(()),
            (Some(_), _) => {
                Err(Problem::field("to", "A key with this name already exists; nothing was changed").into())
            }
        }
    }

    /// Reads `key` and checks that it has the expected mod revision. Zero means that the key must not exist.
    pub(super) async fn check_revision(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        key: &Key,
        expected_revision: i64,
    ) -> Result<RevisionCheck, CoreError> {
        let (current, revision) = self.read_key(cluster, key.as_bytes(), 0).await?;
        if current.as_ref().map_or(0, |pair| pair.mod_revision) == expected_revision {
            return Ok(RevisionCheck::Matches(current));
        }
        let conflict = self.conflict_response(actor, cluster, key, revision, String::new()).await?;
        Ok(RevisionCheck::Conflict(Box::new(conflict)))
    }

    pub(super) fn build_put_edit(
        actor: &Actor,
        cluster: &ClusterId,
        action: &'static str,
        key: &Key,
        before: Option<Pair>,
        (value, lease): (Vec<u8>, PutLease),
    ) -> Edit {
        let guards = vec![(key.0.clone(), before.as_ref().map_or(0, |pair| pair.mod_revision))];
        Edit {
            actor: actor.clone(),
            cluster: cluster.clone(),
            action,
            key: key.clone(),
            detail: String::new(),
            store_undo: before.is_some(),
            before,
            change: GuardedTxn { guards, writes: vec![Write::Put { key: key.0.clone(), value, lease }] },
            undoes: None,
            note: String::new(),
        }
    }
}

pub(super) enum RevisionCheck {
    /// Holds the current pair, if the key exists.
    Matches(Option<Pair>),
    /// Holds the response that reports the key's current state.
    Conflict(Box<EditResult>),
}

/// Returns the permit's cluster and key, after checking that the permit is for the requested key.
pub(super) fn permitted_key<'a, A: ActionMarker>(
    permit: &'a Permit<A>,
    requested: &'a Key,
) -> Result<(&'a ClusterId, &'a Key), CoreError> {
    match permit.scope() {
        Scope::Keys(cluster, key) if *key == requested.0 => {
            if key.is_empty() {
                return Err(Problem::field("key", "Enter a key: etcd does not allow an empty key").into());
            }
            Ok((cluster, requested))
        }
        _ => Err(CoreError::internal("the permit is for a different key")),
    }
}

fn build_move_edit(
    actor: &Actor,
    cluster: &ClusterId,
    pair: Pair,
    destination: &Key,
    is_copy: bool,
    audited_name: String,
) -> Edit {
    let lease = if pair.lease == 0 { PutLease::None } else { PutLease::Id(pair.lease) };
    let mut writes = vec![Write::Put { key: destination.0.clone(), value: pair.value.clone(), lease }];
    if !is_copy {
        writes.push(Write::Delete { key: pair.key.clone() });
    }
    let note = if is_copy { "" } else { "Undo restores the old key but does not delete the new key." };
    Edit {
        actor: actor.clone(),
        cluster: cluster.clone(),
        action: "key.move",
        key: Key(pair.key.clone()),
        detail: format!("{} {audited_name}", if is_copy { "copied to" } else { "renamed to" }),
        store_undo: !is_copy,
        change: GuardedTxn { guards: vec![(pair.key.clone(), pair.mod_revision), (destination.0.clone(), 0)], writes },
        before: Some(pair),
        undoes: None,
        note: note.to_owned(),
    }
}

fn check_key_length(key: &Key, field: &str) -> Result<(), CoreError> {
    let size = key.0.len();
    if size > MAX_KEY_BYTES {
        let message = format!("The key is {size} bytes long; the console's limit is {MAX_KEY_BYTES} bytes");
        return Err(Problem::field(field, message).into());
    }
    Ok(())
}

fn decode_value(put: &PutKey) -> Result<Vec<u8>, CoreError> {
    let value = match put.encoding {
        Encoding::Text => put.value.clone().into_bytes(),
        Encoding::Base64 => BASE64_STANDARD.decode(&put.value).map_err(|error| {
            Problem::field(
                "value",
                format!("Invalid base64 (RFC 4648, with padding): {}", describe_base64_error(&error)),
            )
        })?,
    };
    if put.syntax != Syntax::Any {
        forms::check(&value, put.syntax).map_err(|error| Problem::invalid(vec![error]))?;
    }
    Ok(value)
}

/// Describes a base64 error by position only. The library's message would reveal bytes of the value.
fn describe_base64_error(error: &base64::DecodeError) -> String {
    match error {
        base64::DecodeError::InvalidByte(offset, _) => format!("invalid character at offset {offset}"),
        base64::DecodeError::InvalidLastSymbol { offset, .. } => format!("the input is truncated at offset {offset}"),
        base64::DecodeError::InvalidLength(_) | base64::DecodeError::InvalidPadding => {
            "the input is truncated".to_owned()
        }
    }
}

fn requested_lease(put: &PutKey, exists: bool) -> Result<PutLease, CoreError> {
    let default = if put.lease_id.is_some_and(|id| id.0 != 0) { LeaseChoice::Set } else { LeaseChoice::Keep };
    match (put.lease.unwrap_or(default), put.lease_id) {
        (LeaseChoice::Keep, _) if exists => Ok(PutLease::Keep),
        (LeaseChoice::Keep | LeaseChoice::Drop, _) => Ok(PutLease::None),
        (LeaseChoice::Set, Some(id)) if id.0 != 0 => Ok(PutLease::Id(id.0.cast_signed())),
        (LeaseChoice::Set, _) => Err(Problem::field("lease_id", "Specify a lease ID, or choose no lease").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    fn put(value: &str) -> PutKey {
        PutKey {
            key: Key::raw("a"),
            expected_revision: JsonU64(0),
            value: value.into(),
            encoding: Encoding::Text,
            syntax: Syntax::Any,
            lease: Some(LeaseChoice::Keep),
            lease_id: None,
        }
    }

    fn field_and_title(error: CoreError) -> (String, String) {
        let CoreError::Problem(problem) = error else { panic!("a problem") };
        (problem.fields[0].field.clone(), problem.title)
    }

    #[test]
    fn decode_value_accepts_empty_and_2_mib_values() {
        assert_eq!(decode_value(&put(&"x".repeat(2 << 20))).expect("accepted").len(), 2 << 20);
        assert_eq!(decode_value(&put("")).expect("empty"), b"");
    }

    #[test]
    fn base64_error_does_not_reveal_the_value() {
        let invalid = PutKey { encoding: Encoding::Base64, ..put("AA§A") };
        let (field, message) = field_and_title(decode_value(&invalid).expect_err("invalid base64"));
        assert_eq!(
            (field.as_str(), message.contains("offset 2"), message.contains('§')),
            ("value", true, false),
            "{message}"
        );
        let bytes = PutKey { encoding: Encoding::Base64, ..put("AP8=") };
        assert_eq!(decode_value(&bytes).expect("bytes"), [0, 0xff]);
    }

    #[test]
    fn keeping_a_lease_needs_an_existing_key_and_setting_one_needs_a_lease_id() {
        assert_eq!(requested_lease(&put(""), true).expect("kept"), PutLease::Keep);
        assert_eq!(requested_lease(&put(""), false).expect("new"), PutLease::None);
        let set = |lease_id| PutKey { lease: Some(LeaseChoice::Set), lease_id, ..put("") };
        assert_eq!(requested_lease(&set(Some(LeaseId(u64::MAX))), true).expect("set"), PutLease::Id(-1));
        for missing in [None, Some(LeaseId(0))] {
            assert_eq!(field_and_title(requested_lease(&set(missing), true).expect_err("no lease ID")).0, "lease_id");
        }
    }

    #[test]
    fn rejects_an_overlong_key_with_a_field_error() {
        assert!(check_key_length(&Key(vec![b'a'; MAX_KEY_BYTES]), "key").is_ok());
        assert_eq!(
            field_and_title(check_key_length(&Key(vec![b'a'; MAX_KEY_BYTES + 1]), "to").expect_err("long")).0,
            "to"
        );
    }
}
