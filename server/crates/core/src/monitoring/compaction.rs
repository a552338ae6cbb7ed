//! Finds the clusters whose history only etcd's own auto-compaction can limit, because Kubernetes does not use them.

use super::Monitoring;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::keys::{KUBERNETES_COMPACTION_KEY, KUBERNETES_PREFIX};
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::capabilities::capability;
use quorate_domain::pki::ClusterPki;
use quorate_etcd::{Range, RangeEnd};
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

    pub(super) async fn serves_kubernetes(&self, record: &ClusterRecord) -> Option<bool> {
        if record.members.iter().any(|member| member.layout.manager.is_some()) {
            return Some(true);
        }
        let client = self.keys.key_client(&record.id).await.ok()?.member().clone();
        let objects =
            Range { end: RangeEnd::of_prefix(KUBERNETES_PREFIX.as_bytes()), ..Range::single(KUBERNETES_PREFIX) };
        for range in [Range::single(KUBERNETES_COMPACTION_KEY), objects] {
            let first = Range { limit: 1, keys_only: true, serializable: true, ..range };
            if !client.range(&first, READ_TIMEOUT).await.ok()?.pairs.is_empty() {
                return Some(true);
            }
        }
        Some(false)
    }
}
