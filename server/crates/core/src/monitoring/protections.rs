//! Keeps each cluster's record of its authentication and TLS. `findings::Protections` has the rules.

use super::Monitoring;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::etcd::restored_auth::AuthState;
use quorate_rules::clusters::expected::{DataLossKind, is_comparable};
use quorate_rules::monitoring::findings::Protection;

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// Compares the cluster with its record. etcd writes the request for its authentication status to the Raft log, so
    /// a cluster without authentication gets it only if `is_thorough`.
    pub(super) async fn follow_protections(&self, id: &ClusterId, is_thorough: bool) -> Result<(), CoreError> {
        let known = self.store.protections(id).await?;
        let operations = self.store.own_operations(id, known.operations_seen).await?;
        // An operation can have ended after the last poll.
        if !operations.is_empty() {
            self.live()?.synchronize(id).await;
        }
        let Some(view) = self.clusters.latest_view(id).ok().filter(|view| is_comparable(view)) else { return Ok(()) };

        let mut has_authentication = match is_thorough || known.tracks(Protection::Authentication) {
            true => self.has_authentication(id).await,
            false => None,
        };
        if has_authentication == Some(false)
            && known.enabled.contains(&Protection::Authentication)
            && self.has_lost_its_data(id).await
        {
            has_authentication = None;
        }

        let diagnosis = self.diagnoses().result(&view);
        let observed = Protection::observe(&view, diagnosis.as_deref(), has_authentication);
        let auth_state = self.store.auth_history(id).await?.state;
        let next = known.follow(&observed, &operations, auth_state);
        if next == known {
            return Ok(());
        }

        // Only this transaction can write, so the reads show whether the observation is still current.
        let mut tx = self.store.begin().await?;
        if self.store.protections(id).await? != known
            || self.store.own_operations(id, known.operations_seen).await? != operations
        {
            return Ok(tx.rollback().await?);
        }
        tx.set_protections(id, &next).await?;
        if has_authentication == Some(true) && next.enabled.contains(&Protection::Authentication) {
            tx.set_auth_state(id, AuthState::Enabled).await?;
        }
        Ok(tx.commit().await?)
    }

    /// The users are lost with the data, and its restore brings authentication back. Enabling it first would create
    /// users that the restore keeps in place of the lost ones.
    async fn has_lost_its_data(&self, id: &ClusterId) -> bool {
        self.backups.intact_until(id).await;
        self.clusters.expected(id, |record| record.data_losses.iter().any(|loss| loss.kind == DataLossKind::Replaced))
    }
}
