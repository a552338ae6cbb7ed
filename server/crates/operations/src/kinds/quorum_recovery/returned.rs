//! Notices the hosts that return while a recovery excludes them, and reads their data before the cluster opens.

use super::inspect::{hosts_of_members, inspect_member};
use crate::plan::effect::MemberTarget;
use crate::planner::Planner;
use crate::planner::quorum_probe::GUARD_SILENCE;
use futures::future::{join_all, try_join_all};
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, OperationId};
use quorate_rules::backups::snapshots::{ReturnedMember, SourceLog};
use quorate_store::{ExcludedRevision, StoreError};

struct ExcludedHost {
    member: ClusterMemberRecord,
    host: Option<HostSummary>,
    response: Option<ExcludedRevision>,
}

#[derive(Clone, Copy)]
enum Prober {
    Job,
    Guard,
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Probes once each host of the members `names` that has not responded during `recovery`, and stores any response.
    pub async fn watch_excluded_hosts(
        &self,
        recovery: &OperationId,
        cluster: &ClusterId,
        names: &[String],
    ) -> Result<(), StoreError> {
        self.probe_excluded_hosts(recovery, cluster, names, Prober::Job).await.map(drop)
    }

    /// Describes each of the members `names` that can have writes which the source of `recovery` lacks.
    pub(crate) async fn objections_to_opening(
        &self,
        recovery: &OperationId,
        cluster: &ClusterId,
        names: &[String],
        source: Option<&SourceLog>,
    ) -> Result<Vec<String>, StoreError> {
        let source_revision = self.clusters.recovery_start(recovery).await?.map_or(JsonU64(0), |start| start.1);
        let hosts = self.probe_excluded_hosts(recovery, cluster, names, Prober::Guard).await?;

        let judge = async |excluded: &ExcludedHost| {
            let response = excluded.response.as_ref()?;
            let (state, _) = inspect_member(self, &excluded.member, excluded.host.as_ref(), "", false).await;
            ReturnedMember { responded_at: response.at, reported_revision: response.revision, state: &state }
                .objection(source, source_revision)
        };
        let judgements: Vec<_> = hosts.iter().map(judge).collect();
        Ok(join_all(judgements).await.into_iter().flatten().collect())
    }

    async fn probe_excluded_hosts(
        &self,
        recovery: &OperationId,
        cluster: &ClusterId,
        names: &[String],
        prober: Prober,
    ) -> Result<Vec<ExcludedHost>, StoreError> {
        let Some(mut record) = self.clusters.cluster(cluster).await? else { return Ok(Vec::new()) };
        record.members.retain(|member| names.contains(&member.name));
        let hosts = hosts_of_members(self, &record).await?;
        let known = self.clusters.excluded_revisions(cluster).await?;

        let mut probes = Vec::new();
        for (member, host) in record.members.into_iter().zip(hosts) {
            let responses = known.iter().filter(|seen| seen.operation == *recovery && seen.member == member.name);
            let response = responses.max_by_key(|seen| seen.revision).cloned();
            probes.push(self.probe_excluded_host(recovery, ExcludedHost { member, host, response }, prober));
        }
        try_join_all(probes).await
    }

    async fn probe_excluded_host(
        &self,
        recovery: &OperationId,
        excluded: ExcludedHost,
        prober: Prober,
    ) -> Result<ExcludedHost, StoreError> {
        if excluded.response.is_some() {
            return Ok(excluded);
        }
        let host = excluded.host.as_ref().map(|host| host.id.clone());
        let target = MemberTarget { host, ..MemberTarget::from(&excluded.member) };
        let sign = match prober {
            Prober::Job => self.probe_once(&target).await,
            Prober::Guard => self.sign_of_life(&target, GUARD_SILENCE).await,
        };
        let Some(sign) = sign else { return Ok(excluded) };

        tracing::warn!(operation = %recovery, member = target.name, sign, "an excluded host responds");
        let response = ExcludedRevision {
            operation: recovery.clone(),
            member: target.name,
            revision: JsonU64(0),
            at: self.environment.now(),
        };
        self.clusters.record_excluded_revision(&response).await?;
        Ok(ExcludedHost { response: Some(response), ..excluded })
    }
}
