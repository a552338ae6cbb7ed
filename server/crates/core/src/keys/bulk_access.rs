//! Authorizes and audits bulk key operations, which `quorate_operations` implements.
//!
//! Authorization runs before planning reads anything. It applies the same rules as for a single key, to every key that
//! the operation could touch.

use super::rules::may_access_key;
use crate::actor::Actor;
use crate::audit::{AuditDraft, AuditObject};
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::keys::{CopyKeysParams, Key};
use quorate_domain::operations::{OperationKind, OperationParams};
use quorate_domain::{Action, ClusterId, KeyFileId, OperationId, Problem, ProblemKind, Scope};
use quorate_operations::Plan;
use serde_json::Value;

/// A prefix in a cluster that a bulk operation reads or writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyLocation {
    pub(crate) cluster: ClusterId,
    /// Empty for all keys.
    pub(crate) prefix: Key,
}

/// Returns the location that a bulk key operation writes, followed by the location that it reads, if any. Returns
/// `None` for other operation kinds, and an empty list if the parameters are invalid.
pub(crate) fn key_locations(kind: &str, params: &Value) -> Option<Vec<KeyLocation>> {
    let location = |cluster, prefix| KeyLocation { cluster, prefix };
    let kind = OperationKind::parse(kind).filter(|kind| kind.properties().changes_keys)?;
    Some(match kind.params(params) {
        Ok(OperationParams::DeleteKeys(args)) => vec![location(args.cluster, args.prefix)],
        Ok(OperationParams::CopyKeys(args)) => {
            vec![location(args.cluster.clone(), args.destination_prefix().clone()), location(args.from, args.prefix)]
        }
        Ok(OperationParams::ImportKeys(args)) => vec![location(args.cluster, args.prefix.unwrap_or_default())],
        Ok(OperationParams::UndoChanges(args)) => vec![location(args.cluster, args.prefix)],
        _ => Vec::new(),
    })
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Builds the audit record that names the keys that operation `id` changes, or `None` if it changes no keys.
    /// `start_draft` is the record of the operation's start, which names no keys.
    pub(crate) async fn bulk_audit_draft(
        &self,
        plan: &Plan,
        id: &OperationId,
        start_draft: &AuditDraft,
    ) -> Result<Option<AuditDraft>, CoreError> {
        let Some(locations) = key_locations(&plan.kind, &plan.params) else { return Ok(None) };
        let action = match plan.kind() {
            Some(OperationKind::DeleteKeys) => "key.delete_prefix",
            Some(OperationKind::CopyKeys) => "key.copy",
            Some(OperationKind::UndoChanges) => "key.undo_changes",
            _ => "key.import",
        };
        let (mut object, mut detail) = (AuditObject::from(&plan.cluster_name), id.to_string());
        for (number, location) in locations.iter().enumerate() {
            let prefix =
                if action == "key.import" { prefix_for_audit_log(&location.prefix) } else { location.prefix.clone() };
            let prefix = match OperationKind::UndoChanges.params(&plan.params) {
                Ok(OperationParams::UndoChanges(undo)) => undo.scope().map_or(prefix, |scope| scope.key()),
                _ => prefix,
            };
            let audited_name = self.audit.format_key_object(&location.cluster, &prefix).await?;
            match number {
                0 => object = audited_name,
                _ => detail = format!("{detail}, from {}", audited_name.into_undeclared_text()),
            }
        }
        Ok(Some(start_draft.with_same_actor(action, &object).detail(&detail)))
    }

    /// Checks that `actor` has the key permissions that the operation needs, and audits a denial. A new operation kind
    /// that changes keys is rejected until it is listed here.
    pub(crate) async fn check_key_permissions(&self, actor: &Actor, params: &OperationParams) -> Result<(), CoreError> {
        let prefix_scope = |cluster: &ClusterId, prefix: &Key| Scope::Keys(cluster.clone(), prefix.0.clone());
        match params {
            OperationParams::DeleteKeys(params) => {
                self.auth.permit::<act::DeleteKeys>(actor, prefix_scope(&params.cluster, &params.prefix)).await?;
            }
            OperationParams::CopyKeys(params) => {
                self.auth
                    .permit::<act::WriteKeys>(actor, prefix_scope(&params.cluster, params.destination_prefix()))
                    .await?;
                self.auth.permit::<act::ReadValues>(actor, prefix_scope(&params.from, &params.prefix)).await?;
                self.check_copy_keeps_values_masked(params).await?;
            }
            OperationParams::ImportKeys(params) => {
                self.auth.permit::<act::WriteKeys>(actor, Scope::Cluster(params.cluster.clone())).await?;
                self.check_file_keys_writable(actor, &params.cluster, &params.file).await?;
            }
            OperationParams::UndoChanges(params) => {
                // The operation reads the earlier values from backups, so it needs permission to read snapshots.
                self.auth.permit::<act::ReadSnapshots>(actor, Scope::Cluster(params.cluster.clone())).await?;
                self.auth.permit::<act::WriteKeys>(actor, prefix_scope(&params.cluster, &params.prefix)).await?;
                self.auth.permit::<act::DeleteKeys>(actor, prefix_scope(&params.cluster, &params.prefix)).await?;
            }
            other if other.kind().properties().changes_keys => {
                return Err(CoreError::internal("this kind of operation has no key authorization"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Rejects copying masked values to an unmasked prefix, where reading them would not be audited.
    async fn check_copy_keeps_values_masked(&self, params: &CopyKeysParams) -> Result<(), CoreError> {
        let (from, to) = (self.load_key_settings(&params.from).await?, self.load_key_settings(&params.cluster).await?);
        let (prefix, to_prefix) = (&params.prefix, params.destination_prefix());
        if from.masked.is_empty() || (prefix == to_prefix && from.masked == to.masked) {
            return Ok(());
        }
        let is_exposed = |key: &[u8]| {
            from.masks(key)
                && !to.masks(&[to_prefix.as_bytes(), key.get(prefix.0.len()..).unwrap_or_default()].concat())
        };
        let range = (prefix.0.clone(), prefix.prefix_end().map(|end| end.0));
        // Count at the revision that is copied, which still has keys that were deleted later.
        let revision = params.revision.map(|revision| revision.0);
        if self.count_matching_keys(&params.from, vec![range], revision, &is_exposed).await? > 0 {
            let message = "The source has masked values that would not be masked at the destination: choose a masked \
             destination prefix";
            return Err(Problem::field("to_prefix", message).into());
        }
        Ok(())
    }

    /// Returns the ID and name of each cluster in which the user may write at least some keys. The specific keys are
    /// checked during planning.
    pub async fn writable_clusters(
        &self,
        permit: &Permit<act::ViewClusters>,
    ) -> Result<Vec<(ClusterId, String)>, CoreError> {
        let rights = &permit.actor().rights;
        let is_writable = |id: &ClusterId| rights.allows(Action::WriteKeys, &Scope::Cluster(id.clone()));
        let writable = self.clusters.fleet(permit).await?.into_iter().filter(|view| is_writable(&view.id));
        Ok(writable.map(|view| (view.id, view.name)).collect())
    }

    /// Rejects a file that contains a key that `actor` may not write.
    pub(super) async fn check_file_keys_writable(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        file: &KeyFileId,
    ) -> Result<(), CoreError> {
        if actor.rights.prefixes(Action::WriteKeys, cluster).is_none() {
            return Ok(());
        }
        let missing = || Problem::field("file", format!("File {file} not found for this cluster; it may have expired"));
        let stored = self.load_cluster_key_file(cluster, file).await.map_err(|error| match error {
            CoreError::Problem(problem) if problem.kind == ProblemKind::NotFound => missing().into(),
            other => other,
        })?;
        for number in 0..stored.parts {
            let records = self.read_key_file_part(file, number).await?;
            if records.iter().any(|record| !may_access_key(actor, Action::WriteKeys, cluster, record.key.as_bytes())) {
                // The audit record omits the key, which can be a secret if the file was parsed in the wrong format.
                let message = format!("File {file} has keys that your key rules do not allow you to write");
                self.audit
                    .record_denial(actor, "key.import", &self.audit.format_cluster_object(cluster).await?, &message)
                    .await;
                return Err(Problem::new(ProblemKind::Forbidden, message).into());
            }
        }
        Ok(())
    }
}

/// Returns the part of an import's common key prefix that may be written to the audit log: the leading folders of an
/// absolute path that contain only letters, digits and `._-`. The rest comes from the file and can be a secret if the
/// file was parsed in the wrong format.
fn prefix_for_audit_log(prefix: &Key) -> Key {
    let safe_len = prefix.0.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"/._-".contains(byte)).count();
    let last_slash = prefix.0[..safe_len].iter().rposition(|byte| *byte == b'/').filter(|_| prefix.0.starts_with(b"/"));
    last_slash.map(|last| Key(prefix.0[..=last].to_vec())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audited_import_prefix_omits_key_segments_that_may_contain_secrets() {
        for (prefix, audited) in [
            ("/app/db/host", "/app/db/"),
            ("/app/url=postgres://app:hunter2@db/x", "/app/"),
            ("DB_PASSWORD=hunter2", ""),
            ("hunter/2", ""),
        ] {
            assert_eq!(prefix_for_audit_log(&Key::raw(prefix)), Key::raw(audited));
        }
    }
}
