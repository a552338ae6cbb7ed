//! Detects the Patroni clusters that use an etcd cluster. Planning continues if etcd does not respond or requires a
//! login.

pub(crate) mod hosts;
mod removal;
pub(crate) mod restore;

use crate::error::{CallError, PlanError};
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership;
use futures::FutureExt;
use futures::future::select_ok;
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, MemberView, Scheme};
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::acceptance::{NO_GATEWAY, PATRONI_OUTAGE};
use quorate_domain::operations::{OperationKind, OperationParams, Outage};
use quorate_rules::clusters::patroni;
use quorate_rules::clusters::patroni::{WriteOutage, outage_check};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for connecting to a member and reading the Patroni keys.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

#[quorate_macros::boxed_futures]
impl Planner {
    pub async fn patroni_scopes(&self, cluster: &ClusterId) -> Result<Vec<PatroniScope>, PlanError> {
        Ok(self.patroni_clusters(cluster).await?.into_iter().map(|cluster| cluster.scope).collect())
    }

    /// The Patroni clusters that store their state in a cluster, from the first member that responds.
    pub async fn patroni_clusters(&self, cluster: &ClusterId) -> Result<Vec<PatroniCluster>, PlanError> {
        let record = membership::load_record(self, cluster).await?;
        if record.members.is_empty() {
            return Ok(Vec::new());
        }

        // The slower queries run to their end, because etcd logs a warning for an abandoned handshake or request.
        let queries = record.members.iter().map(|member| {
            let (planner, record, member) = (self.clone(), record.clone(), member.clone());
            let task = tokio::spawn(async move { planner.query_patroni_clusters(&record, &member).await });
            task.map(|joined| joined.unwrap_or_else(|error| Err(error.to_string().into())))
        });
        let (scopes, _) = select_ok(queries).await.map_err(|reason| PlanError::field("cluster", reason))?;
        Ok(scopes)
    }

    /// Where to look for Patroni if the cluster has too many keys to list them all.
    pub(crate) async fn patroni_namespaces(&self, cluster: &str) -> Vec<String> {
        let known = self.clusters.patroni_prefixes(cluster).await.unwrap_or_default();
        self.environment.patroni_namespaces().iter().cloned().chain(known).collect()
    }

    async fn query_patroni_clusters(
        &self,
        cluster: &ClusterRecord,
        member: &ClusterMemberRecord,
    ) -> Result<Vec<PatroniCluster>, CallError> {
        let target = MemberTarget::from(member);
        let known = self.clusters.last_known_members(&cluster.id);
        let version = known.iter().filter_map(|view| view.status.as_ref()?.version.parse::<Version>().ok()).min();
        let query = async {
            let client = self.client(&ClusterTarget::from(cluster), &target).await?;
            let namespaces = self.patroni_namespaces(&cluster.name).await;
            client.find_patroni_clusters_on(version, &namespaces, QUERY_TIMEOUT).await.map_err(CallError::from)
        };
        timeout(QUERY_TIMEOUT + self.pool.distance_allowance(member.host.as_ref()), query)
            .await
            .unwrap_or_else(|_| Err(format!("request to {} timed out", member.name).into()))
    }

    /// The scopes and their nodes, as the leader has them. `None` if etcd refuses to show them.
    pub(crate) async fn read_patroni(
        &self,
        cluster: &ClusterTarget,
    ) -> Result<Option<Vec<(PatroniScope, Vec<PatroniNode>)>>, CallError> {
        // A learner refuses such reads, and a member without a leader has outdated keys.
        let observation = self.observe(cluster).await?;
        let leader = observation.list.members.iter().find(|listed| Some(listed.id) == observation.roster.leader);
        let leader =
            leader.and_then(|listed| cluster.members.iter().find(|member| listed.peer_urls.contains(&member.peer_url)));
        let client = self.client(cluster, leader.ok_or("the cluster has no leader")?).await?;

        match client.patroni_clusters(&self.patroni_namespaces(&cluster.name).await, QUERY_TIMEOUT).await {
            Err(error) if error.is_transient() => Err(error.into()),
            result => Ok(result.ok()),
        }
    }

    /// Fails a check if the plan is certain to harm a scope, and warns if it can.
    pub(crate) async fn add_patroni_warnings(&self, kind: OperationKind, scopes: &[PatroniScope], plan: &mut Plan) {
        let Some(cluster) = plan.cluster.as_ref().filter(|_| !scopes.is_empty()) else { return };
        let record = membership::load_record(self, cluster).await;
        let uses_tls =
            kind == OperationKind::EnableTls || record.as_ref().is_ok_and(|record| record.scheme == Scheme::Https);
        let members = record.map(|record| record.members).unwrap_or_default();
        let (outage, known) = (max_write_outage(kind, plan), self.clusters.last_known_members(cluster));

        if kind.takes_hosts_down() {
            return plan
                .warnings
                .extend(patroni::reboot_warnings(scopes, outage, uses_tls).into_iter().map(Warning::Risk));
        }
        if let Some(OperationParams::EditSettings(params)) = plan.params()
            && params.settings.flags.get("enable-grpc-gateway").is_some_and(|value| value == "false")
        {
            let message = "Patroni reaches etcd through the gRPC gateway, and demotes its primary without it";
            let on_v3 = scopes.iter().filter(|scope| !scope.uses_v2_api);
            plan.checks.extend(on_v3.map(|scope| NO_GATEWAY.failure(scope.name(), message, "Keep the gateway on")));
        }

        if kind == OperationKind::EnableTls {
            for confirmation in plan.steps.iter_mut().filter_map(|step| step.confirmation.as_mut()) {
                confirmation.prompt += &patroni::restart_instructions(scopes);
            }
        }
        if kind == OperationKind::RestoreInPlace {
            restore::keep_state(scopes, plan);
        }

        // A cluster without quorum can still list a leader key, but Patroni has already noticed that outage.
        let is_down = !known.is_empty() && !known.iter().any(MemberView::is_healthy);
        let stops_cluster = PATRONI_OUTAGE.applies_to(kind) && !is_down;
        let mut at_risk = Vec::new();
        for scope in scopes {
            match outage_check(scope, outage).filter(|_| stops_cluster) {
                Some(check) => plan.checks.push(check),
                None => at_risk.push(scope.clone()),
            }
        }

        let mut warnings = patroni::outage_warnings(&at_risk, outage);
        if warnings.is_empty() && uses_tls && crate::plan::restarts_members(kind, plan, &members) {
            warnings.extend(patroni::tls_restart_warning(scopes));
        }
        plan.warnings.extend(warnings.into_iter().map(Warning::Risk));
    }
}

#[cfg(test)]
pub(crate) fn sample_scope() -> PatroniScope {
    PatroniScope {
        scope: "pg".into(),
        namespace: "/service/".into(),
        group: None,
        ttl: 30,
        retry_timeout: 10,
        failsafe_mode: false,
        leader: None,
        initialized: true,
        paused: false,
        synchronous_mode_strict: false,
        uses_v2_api: false,
    }
}

/// How long a client's writes can be interrupted while `plan` runs.
pub(crate) fn max_write_outage(kind: OperationKind, plan: &Plan) -> WriteOutage {
    match kind.outage() {
        // These plans require a typed confirmation only if the cluster cannot spare a voter.
        Outage::Member | Outage::Boot if plan.confirm.is_none() => WriteOutage::LEADER_TRANSFER,
        Outage::Transfer => WriteOutage::LEADER_TRANSFER,
        Outage::Member => WriteOutage::Seconds(10),
        Outage::Cluster => WriteOutage::Seconds(60),
        Outage::Boot | Outage::User => WriteOutage::Seconds(600),
        Outage::Permanent => WriteOutage::Permanent,
    }
}
