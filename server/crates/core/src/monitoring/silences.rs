//! Creates, lists and ends silences. The findings reflect a change when its method returns.

use super::Monitoring;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::auth::private::Private;
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::findings::{Alert, Finding, NewSilence, Silence};
use quorate_domain::redaction::HIDDEN;
use quorate_domain::{ClusterId, Problem, ProblemKind, Rights};
use std::sync::Arc;

/// Findings with the names of their clusters.
pub(crate) type NamedFindings = Vec<(String, Private<Finding>)>;

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// The silences that the last evaluation applied.
    pub(super) fn active_silences(&self) -> Arc<Vec<Silence>> {
        self.active_silences.borrow().clone()
    }

    /// The findings that are not dismissed, those of the firing alerts, and those of the silenced alerts.
    pub(crate) fn findings_for_metrics(&self) -> [NamedFindings; 3] {
        let named = |name: &str, cluster: &Option<ClusterId>, finding: &Finding| {
            (name.to_owned(), Private::new(cluster.clone(), finding.clone()))
        };
        let of_alert = |alert: &Alert| named(&alert.cluster_name, &alert.cluster, &alert.finding);
        let (findings, alerts, silences) = (self.all_findings(), self.firing_alerts(), self.active_silences());
        let current = findings.iter().filter(|status| !status.dismissed);
        [
            current.map(|status| named(&status.cluster_name, &status.cluster, &status.finding)).collect(),
            alerts.iter().map(of_alert).collect(),
            alerts.iter().filter(|alert| alert.silenced_by(&silences).is_some()).map(of_alert).collect(),
        ]
    }

    /// The active silences that the caller sees.
    pub async fn silences(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<Silence>, CoreError> {
        let (mut silences, rights) = (self.store.silences(self.now()).await?, &permit.actor().rights);
        silences.retain(|silence| rights.can_see_object_in(silence.cluster.as_ref()));
        Ok(silences.into_iter().map(|silence| shown_to(rights, silence)).collect())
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
        if shown_to(&permit.actor().rights, silence.clone()) != silence || silence.subject == HIDDEN {
            return Err(Problem::new(ProblemKind::Forbidden, "Your key rules hide the subject of this alert").into());
        }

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

fn shown_to(rights: &Rights, silence: Silence) -> Silence {
    Private::new(silence.cluster.clone(), silence).shown_to(rights)
}

fn audit_draft(permit: &Permit<act::ConfigureClusters>, action: &str, silence: &Silence) -> AuditDraft {
    let Silence { cluster, cluster_name, severity, until, reason, .. } = silence;
    let object = if cluster.is_some() { cluster_name.as_str() } else { "console" };
    let detail = format!("{} ({}) until {}: {reason}", silence.finding().title(), severity.name(), until.to_rfc3339());
    AuditDraft::by(permit.actor(), action, object).detail(&detail)
}
