//! Gathers a cluster's losses for the findings, and accepts those that a user declares intended.

use super::Monitoring;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::backups::before_loss::BackupsBeforeLoss;
use quorate_domain::clusters::baseline::VolumeChange;
use quorate_domain::clusters::expected::{AcceptLoss, DataLoss, Expected, Losses};
use quorate_domain::monitoring::findings::Finding;
use quorate_domain::{ClusterId, Problem};
use std::collections::HashMap;

/// The parts of the losses that come from the database.
#[derive(Default)]
pub(super) struct StoredLosses {
    volumes: Vec<(ClusterId, String, VolumeChange)>,
    data: HashMap<ClusterId, (DataLoss, BackupsBeforeLoss)>,
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) async fn read_losses(&self) -> Result<StoredLosses, CoreError> {
        let mut stored = StoredLosses { volumes: self.store.lost_volumes().await?, data: HashMap::new() };
        for view in self.live()?.views() {
            if let Some(loss) = self.clusters.expected(&view.id, Expected::losses).data {
                let backups = self.backups.backups_before(&view.id, &loss).await?;
                stored.data.insert(view.id.clone(), (loss, backups));
            }
        }
        Ok(stored)
    }

    pub(super) fn losses(&self, cluster: &ClusterId) -> Losses {
        let (mut losses, records) = (self.clusters.expected(cluster, Expected::losses), self.records.borrow());
        let volumes = records.losses.volumes.iter().filter(|(id, ..)| id == cluster);
        losses.volumes = volumes.map(|(_, member, change)| (member.clone(), change.clone())).collect();

        // A loss of data is reported once its backups are known, so that its alert names the fix.
        let (data, backups) = records.losses.data.get(cluster).filter(|_| losses.data.is_some()).cloned().unzip();
        Losses { data, backups: backups.unwrap_or_default(), ..losses }
    }

    /// Accepts the current findings that match `request`. The findings reflect that when this returns.
    pub async fn accept_loss(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        request: &AcceptLoss,
    ) -> Result<(), CoreError> {
        let (view, code) = (self.clusters.latest_view(permit.cluster()?)?, request.code);
        if !code.policy().is_loss {
            return Err(
                Problem::field("code", format!("{} is not a loss, so it cannot be accepted", code.name())).into()
            );
        }

        let all = self.all_findings();
        let own = all.iter().filter(|status| status.cluster.as_ref() == Some(&view.id)).map(|status| &status.finding);
        let has_subject =
            |finding: &Finding| request.subject.as_ref().is_none_or(|subject| finding.subject == *subject);
        let findings: Vec<Finding> =
            own.filter(|finding| finding.code == code && has_subject(finding)).cloned().collect();
        if findings.is_empty() {
            let subject = request.subject.iter().find(|subject| !subject.is_empty());
            let subject = subject.map(|subject| format!(" with the subject “{subject}”")).unwrap_or_default();
            return Err(CoreError::conflict(format!("{} has no finding {}{subject}", view.name, code.name())));
        }

        let detail = findings.iter().map(|finding| format!("{}. {}", finding.title(), finding.summary()));
        let draft = AuditDraft::by(permit.actor(), "cluster.accept_loss", &view.name);
        self.backups.accept_losses(&view.id, &findings, draft.detail(&Vec::from_iter(detail).join(" "))).await?;
        self.refresh().await?;
        self.live()?.synchronize(&view.id).await;
        Ok(())
    }
}
