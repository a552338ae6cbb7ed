//! Protects Kubernetes from a revision that goes back, after which its API server keeps serving its cache. Patroni needs
//! no check, because it reads all its keys again when its watch breaks.

use crate::error::CallError;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use futures::future::join_all;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::keys::KUBERNETES_PREFIX;
use quorate_domain::operations::acceptance::NO_BUMP;
use quorate_domain::operations::plan::Check;
use quorate_domain::operations::restore::RevisionBump;
use quorate_etcd::{Range, RangeEnd};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);

#[quorate_macros::boxed_futures]
impl Planner {
    pub(crate) async fn kubernetes_bump_check(
        &self,
        record: &ClusterRecord,
        bump: RevisionBump,
        advice: &str,
    ) -> Option<Check> {
        let message = "without a revision bump, kube-apiserver serves stale data until it restarts";
        (bump == RevisionBump::Disabled && self.serves_kubernetes(record).await)
            .then(|| NO_BUMP.failure("", message, advice))
    }

    /// Reads each member's local data, because the cluster can be without quorum.
    async fn serves_kubernetes(&self, record: &ClusterRecord) -> bool {
        if record.members.iter().any(|member| member.layout.is_static_pod()) {
            return true;
        }

        let cluster = ClusterTarget::from(record);
        let reads: Vec<_> = cluster
            .members
            .iter()
            .map(|member| tokio::time::timeout(TIMEOUT, self.has_kubernetes_keys(&cluster, member)))
            .collect();
        join_all(reads).await.into_iter().any(|result| matches!(result, Ok(Ok(true))))
    }

    async fn has_kubernetes_keys(&self, cluster: &ClusterTarget, member: &MemberTarget) -> Result<bool, CallError> {
        let client = self.client(cluster, member).await?;
        let local = |key: &str| Range { count_only: true, serializable: true, ..Range::single(key) };
        let objects = Range { end: RangeEnd::of_prefix(KUBERNETES_PREFIX.as_bytes()), ..local(KUBERNETES_PREFIX) };
        // kube-apiserver writes this key at each compaction, whatever its `--etcd-prefix`.
        let marker = local("compact_rev_key");
        Ok(client.range(&objects, TIMEOUT).await?.count > 0 || client.range(&marker, TIMEOUT).await?.count > 0)
    }
}
