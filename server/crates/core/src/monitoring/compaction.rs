//! Finds the clusters whose history only etcd's own auto-compaction can limit, because Kubernetes does not use them.

use super::Monitoring;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::capabilities::capability;
use quorate_domain::pki::ClusterPki;
use quorate_rules::monitoring::findings::{ClusterObservation, Evaluation, disabled_compaction_finding};
use std::collections::HashMap;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// For each such cluster, whether the console can change its settings.
pub(super) type Uncompacted = HashMap<ClusterId, bool>;

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn record_compaction(&self, record: &ClusterRecord, is_kubernetes: bool) {
        let can_edit_settings = capability(record, &ClusterPki::default(), OperationKind::EditSettings).possible;
        self.uncompacted.send_modify(|clusters| match is_kubernetes {
            true => _ = clusters.remove(&record.id),
            false => _ = clusters.insert(record.id.clone(), can_edit_settings),
        });
    }

    pub(super) fn add_compaction_finding(
        &self,
        observed: &ClusterObservation<'_>,
        mut result: Evaluation,
    ) -> Evaluation {
        let can_edit_settings = self.uncompacted.borrow().get(&observed.view.id).copied();
        // The rules report the same code as a warning once history has filled the quota.
        if !result.findings.iter().any(|finding| finding.code == FindingCode::CompactionDisabled) {
            result.findings.extend(can_edit_settings.and_then(|can| disabled_compaction_finding(observed, can)));
        }
        result
    }

    /// Reads the keys only if the known list of applications does not tell.
    pub(super) async fn serves_kubernetes(&self, record: &ClusterRecord) -> Option<bool> {
        let known = self.clusters.known_applications(&record.id);
        if !known.kubernetes.is_empty() || record.members.iter().any(|member| member.layout.manager.is_some()) {
            return Some(true);
        }
        if !known.is_partial {
            return Some(false);
        }

        let client = self.keys.key_client(&record.id).await.ok()?.member().clone();
        let outline = client.key_outline(&[], READ_TIMEOUT).await.ok()?;
        let is_found = !outline.kubernetes().is_empty();
        (is_found || !outline.is_partial).then_some(is_found)
    }
}
