//! Gathers a cluster's losses for the findings, accepts those that a user declares intended, and marks queues.

use super::{Monitoring, visible_keys};
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::monitoring::findings::{AcceptLoss, Finding, Queue};
use quorate_domain::{ClusterId, Problem};
use quorate_rules::clusters::expected::{BackupsBeforeLoss, DataLoss, Expected, Losses, VolumeChange};
use std::collections::HashMap;

/// The parts of the losses that come from the database.
#[derive(Default)]
pub(super) struct StoredLosses {
    volumes: Vec<(ClusterId, String, VolumeChange)>,
    data: HashMap<ClusterId, Vec<(DataLoss, BackupsBeforeLoss)>>,
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) async fn read_losses(&self) -> Result<StoredLosses, CoreError> {
        let mut stored = StoredLosses { volumes: self.store.lost_volumes().await?, data: HashMap::new() };
        for view in self.live()?.views() {
            stored.data.insert(view.id.clone(), self.backups.data_losses(&view.id).await?);
        }
        Ok(stored)
    }

    pub(super) fn losses(&self, cluster: &ClusterId) -> Losses {
        let (mut losses, records) = (self.clusters.expected(cluster, Expected::losses), self.records.borrow());
        let volumes = records.losses.volumes.iter().filter(|(id, ..)| id == cluster);
        losses.volumes = volumes.map(|(_, member, change)| (member.clone(), change.clone())).collect();

        // A loss of data is reported once its backups are known, so that its alert names the fix.
        let is_open = |number| losses.data_losses.iter().any(|(open, _)| open.number == number);
        let known = records.losses.data.get(cluster).into_iter().flatten();
        let data_losses = known.filter(|(loss, _)| is_open(loss.number)).cloned().collect();
        Losses { data_losses, ..losses }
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
        let subject = request.subject.as_ref().filter(|subject| !subject.is_empty() || !code.is_data_loss());
        let has_subject = |finding: &Finding| subject.is_none_or(|subject| finding.subject == *subject);
        let mut findings: Vec<Finding> =
            own.filter(|finding| finding.code == code && has_subject(finding)).cloned().collect();
        if code.is_data_loss() {
            // The caller may never have seen a later loss.
            findings.sort_by_key(|finding| finding.subject.parse::<u64>().ok());
            findings.truncate(1);
        }
        if findings.is_empty() {
            let subject = request.subject.iter().find(|subject| !subject.is_empty());
            let subject = subject.map(|subject| format!(" with the subject “{subject}”")).unwrap_or_default();
            return Err(CoreError::conflict(format!("{} has no finding {}{subject}", view.name, code.name())));
        }

        // The audit log has its own rule for key names, which applies to the object.
        let folder = findings[0].keys.first().filter(|_| findings.len() == 1).cloned().unwrap_or_default();
        let object = self.audit.format_key_object(&view.id, &folder).await?;
        findings.iter_mut().for_each(|finding| finding.hide_quoted_keys(|_| false));
        let detail = findings.iter().map(|finding| format!("{}. {}", finding.title(), finding.summary()));
        let draft = AuditDraft::by(permit.actor(), "cluster.accept_loss", &object);
        let draft = draft.detail(&Vec::from_iter(detail).join(" "));
        self.backups.accept_losses(&view.id, &findings, draft).await?;
        self.publish_losses(&view.id).await
    }

    /// The queues of the permit's cluster whose names the caller may see.
    pub fn queues(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<Queue>, CoreError> {
        let view = self.clusters.latest_view(permit.cluster()?)?;
        let is_visible = visible_keys(&permit.actor().rights, Some(&view.id));
        let prefixes = self.clusters.expected(&view.id, |record| record.queues.clone());
        Ok(prefixes.into_iter().filter(is_visible).map(|prefix| Queue { prefix }).collect())
    }

    /// Marks a prefix as a queue, or removes the mark. The findings reflect that when this returns.
    pub async fn set_queue(
        &self,
        permit: &Permit<act::ManageSnapshots>,
        queue: &Queue,
        is_queue: bool,
    ) -> Result<(), CoreError> {
        let view = self.clusters.latest_view(permit.cluster()?)?;
        let action = if is_queue { "cluster.mark_queue" } else { "cluster.unmark_queue" };
        let object = self.audit.format_key_object(&view.id, &queue.prefix).await?;
        let draft = AuditDraft::by(permit.actor(), action, &object);
        self.backups.set_queue(&view.id, &queue.prefix, is_queue, draft).await?;
        self.publish_losses(&view.id).await
    }

    async fn publish_losses(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        self.refresh().await?;
        self.live()?.synchronize(cluster).await;
        Ok(())
    }
}
