//! Findings that come from the console's own records. They are read every few seconds, not for each evaluation.

use super::Monitoring;
use crate::audit::CONSOLE_ACTOR;
use crate::error::CoreError;
use quorate_domain::monitoring::findings::{Finding, Thresholds};
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::monitoring::findings::{
    FAILED_RENEWAL_MILLIS, Protections, client_certificate_finding, console_behind_finding, failed_renewal_finding,
    server_certificate_finding, token_expiry_finding, unavailable_storage_finding, unsaved_key_finding,
    unsaved_master_key_finding,
};
use quorate_rules::operations::followup::Followup;
use std::collections::HashMap;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Records {
    client_certificates: HashMap<ClusterId, Vec<(String, Timestamp)>>,
    changes_since_backup: HashMap<ClusterId, Vec<String>>,
    lost_protections: HashMap<ClusterId, Protections>,
    renewal_errors: HashMap<ClusterId, String>,
    auto_reclaim: Vec<(ClusterId, Finding)>,
    followups: Vec<Followup>,
    pub losses: super::losses::StoredLosses,
    pub storage_findings: Vec<Finding>,
    pub host_findings: Vec<Finding>,
    pub expiry_findings: Vec<Finding>,
}

impl Records {
    pub fn findings(&self, cluster: &ClusterId, thresholds: &Thresholds, now: Timestamp) -> Vec<Finding> {
        let certificates = self.client_certificates.get(cluster).into_iter().flatten();
        let expiring = certificates
            .filter_map(|(name, end)| client_certificate_finding(name, *end, thresholds.certificate_days, now));
        expiring
            .chain(self.changes_since_backup.get(cluster).and_then(|changes| console_behind_finding(changes)))
            .chain(self.renewal_errors.get(cluster).map(|error| failed_renewal_finding(error)))
            .chain(self.auto_reclaim.iter().filter(|(id, _)| id == cluster).map(|(_, finding)| finding.clone()))
            .chain(self.lost_protections.get(cluster).into_iter().flat_map(|record| record.findings(cluster)))
            .chain(self.followups_of(cluster).filter_map(Followup::finding))
            .collect()
    }

    pub fn followups_of(&self, cluster: &ClusterId) -> impl Iterator<Item = &Followup> {
        self.followups.iter().filter(move |followup| followup.cluster.as_ref() == Some(cluster))
    }
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) async fn read_records(&self) -> Result<(), CoreError> {
        let mut records =
            Records { changes_since_backup: self.backups.compare_restored_records().await?, ..Records::default() };
        for (cluster, name, end) in self.store.client_certificates(None).await? {
            records.client_certificates.entry(cluster).or_default().push((name, end));
        }
        for vault in self.store.vault_statuses().await? {
            records
                .storage_findings
                .extend(vault.unavailable.map(|problem| unavailable_storage_finding(&vault.name, &problem)));
        }
        let unsaved = self.store.vaults_with_unsaved_identity().await?;
        records.storage_findings.extend(unsaved.iter().map(|name| unsaved_key_finding(name)));
        records.storage_findings.extend(self.backups.is_master_key_unsaved().await?.then(unsaved_master_key_finding));
        records.host_findings = self.unused_host_findings().await?;
        records.losses = self.read_losses().await?;
        records.auto_reclaim = self.operations.auto_reclaim_findings().await?;
        records.followups = self.store.open_followups().await?;
        records.lost_protections = self.store.lost_protections().await?;

        let since = self.now().plus_millis(-FAILED_RENEWAL_MILLIS);
        records.renewal_errors = self.store.failed_renewals(CONSOLE_ACTOR, since).await?.into_iter().collect();

        let (tokens, now) = (self.auth.used_tokens().await?, self.now());
        let certificate = self.auth.served_certificate().and_then(|served| server_certificate_finding(&served, now));
        records.expiry_findings =
            tokens.iter().filter_map(|token| token_expiry_finding(token, now)).chain(certificate).collect();

        self.records.send_replace(Arc::new(records));
        Ok(())
    }
}
