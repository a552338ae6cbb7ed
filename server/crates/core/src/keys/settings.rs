//! Per-cluster key settings: masked prefixes, undo retention and key hashing in the audit log. Unset settings use the
//! defaults, and every change is audited.

use crate::audit::AuditDraft;
use crate::context::OpenedSnapshots;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::auth::key_rules::KeySettings;
use quorate_domain::keys::Key;
use quorate_domain::{Action, ClusterId, Problem};

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns the cluster's key settings. A user with restricted key access sees only the masks that overlap the keys
    /// visible to that user.
    pub async fn key_settings(&self, permit: &Permit<act::ViewKeys>) -> Result<KeySettings, CoreError> {
        let cluster = permit.cluster()?;
        self.key_source_name(cluster).await?;
        let mut settings = self.load_key_settings(cluster).await?;
        if let Some(prefixes) = self.key_prefixes(permit.actor(), Action::ViewKeys, cluster) {
            settings.masked.retain(|mask| prefixes.iter().any(|prefix| prefixes_overlap(prefix, mask)));
        }
        Ok(settings)
    }

    /// Replaces the cluster's key settings. Existing undo records keep their original expiry.
    pub async fn set_key_settings(
        &self,
        permit: &Permit<act::ManageKeys>,
        settings: &KeySettings,
    ) -> Result<(), CoreError> {
        let cluster = permit.cluster()?;
        let record = self.clusters.load_cluster_record(cluster).await?;
        if let Some((field, message)) = settings.validation_error() {
            return Err(Problem::field(field, message).into());
        }
        let mut tx = self.store.begin().await?;
        tx.set_key_settings(cluster, settings).await?;
        let draft = AuditDraft::by(permit.actor(), "key.settings", &record.name).detail(&describe_settings(settings));
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    pub(crate) async fn load_key_settings(&self, cluster: &ClusterId) -> Result<KeySettings, CoreError> {
        // An opened snapshot uses the settings of its source cluster.
        let cluster = match self.opened.source(cluster) {
            Some((_, source_cluster)) => source_cluster,
            None => Some(cluster.clone()),
        };
        let Some(cluster) = cluster else { return Ok(KeySettings::default()) };
        Ok(self.store.key_settings(&cluster).await?.unwrap_or_default())
    }
}

/// Whether a key can have both prefixes.
fn prefixes_overlap(first: &Key, second: &Key) -> bool {
    first.is_prefix_of(second.as_bytes()) || second.is_prefix_of(first.as_bytes())
}

/// Describes settings for the audit log. The prefixes come last, because long records are truncated at the end.
fn describe_settings(settings: &KeySettings) -> String {
    let keys = if settings.hash_in_audit { "hashes" } else { "names" };
    let masked: Vec<String> = settings.masked.iter().map(ToString::to_string).collect();
    let masked = if masked.is_empty() { "nothing".to_owned() } else { masked.join(", ") };
    format!("undo for {} h; key {keys} in the audit log; masked: {masked}", settings.undo_hours)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_settings_for_the_audit_log() {
        assert_eq!(
            describe_settings(&KeySettings::default()),
            "undo for 72 h; key names in the audit log; masked: /registry/secrets/"
        );
        let custom = KeySettings { masked: vec![Key(vec![0xff])], hash_in_audit: true, undo_hours: 1 };
        assert_eq!(describe_settings(&custom), "undo for 1 h; key hashes in the audit log; masked: \\xff");
    }
}
