//! Creates, lists and ends silences. The findings reflect a change when its method returns.

use super::Monitoring;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::Problem;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::findings::{NewSilence, Silence};
use std::sync::Arc;

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// The silences that the last evaluation applied.
    pub(crate) fn active_silences(&self) -> Arc<Vec<Silence>> {
        self.active_silences.borrow().clone()
    }

    /// The active silences that the caller sees.
    pub async fn silences(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<Silence>, CoreError> {
        let mut silences = self.store.silences(self.now()).await?;
        silences.retain(|silence| permit.actor().rights.can_see_object_in(silence.cluster.as_ref()));
        Ok(silences)
    }

    pub async fn create_silence(
        &self,
        permit: &Permit<act::ConfigureClusters>,
        new: NewSilence,
    ) -> Result<Silence, CoreError> {
        permit.ensure_covers(new.cluster.as_ref(), || CoreError::internal("the permit is for another cluster"))?;
        let cluster_name = match &new.cluster {
            Some(cluster) => self.clusters.load_cluster_record(cluster).await?.name,
            None => String::new(),
        };
        let errors = new.validate(self.now());
        if !errors.is_empty() {
            return Err(Problem::invalid(errors).into());
        }
        let silence = new.into_silence(SilenceId::from_random(self.random()), cluster_name, permit.actor().label());

        let mut tx = self.store.begin().await?;
        tx.insert_silence(&silence).await?;
        audit_draft(permit, "silence.create", &silence).write(&mut tx, self.now()).await?;
        tx.commit().await?;

        self.evaluate().await?;
        Ok(silence)
    }

    /// Ends a silence, even if another user created it.
    pub async fn end_silence(&self, permit: &Permit<act::ConfigureClusters>, id: &SilenceId) -> Result<(), CoreError> {
        let missing = || CoreError::not_found("silence", id);
        let mut tx = self.store.begin().await?;
        let silence = tx.delete_silence(id, self.now()).await?.ok_or_else(missing)?;
        permit.ensure_covers(silence.cluster.as_ref(), missing)?;
        audit_draft(permit, "silence.end", &silence).write(&mut tx, self.now()).await?;
        tx.commit().await?;

        self.evaluate().await
    }
}

fn audit_draft(permit: &Permit<act::ConfigureClusters>, action: &str, silence: &Silence) -> AuditDraft {
    let Silence { cluster, cluster_name, severity, until, reason, .. } = silence;
    let object = if cluster.is_some() { cluster_name.as_str() } else { "console" };
    let detail = format!("{} ({}) until {}: {reason}", silence.finding().title(), severity.name(), until.to_rfc3339());
    AuditDraft::by(permit.actor(), action, object).detail(&detail)
}
