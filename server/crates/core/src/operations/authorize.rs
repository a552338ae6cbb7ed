//! How far an operation may reach for whoever starts it. Invariant: asked of what was named before anything is looked at, and
//! of the plan before it is shown or started; the rule itself is `domain::access`'.

use crate::{
    error::CoreError,
    operations::Operations,
    permit::{RunPermit, scope_of},
};
use quorate_domain::{
    Action, ClusterId, HostId, Problem, ProblemKind, Scope, cluster::ClusterRecord, operation::References,
};
use serde_json::Value;

impl Operations {
    /// Refuses parameters that name a host or a snapshot which the permit's holder may not use.
    ///
    /// # Errors
    /// `Forbidden`; `NotFound` for a snapshot of a cluster that is not seen. Both leave an audit row.
    pub(crate) async fn check_references(
        &self,
        permit: &RunPermit,
        cluster: Option<&ClusterId>,
        References { hosts, snapshot }: References<'_>,
    ) -> Result<(), CoreError> {
        let mut registered = Vec::new();
        for host in hosts {
            // The planner reports a host that does not exist.
            registered.extend(self.store.host(host).await?.map(|host| host.id));
        }
        if !registered.is_empty() {
            let cluster = self.load_cluster(cluster).await?;
            self.check_hosts(permit, cluster.as_ref(), &registered).await?;
        }
        if let Some(id) = snapshot
            && let Some(snapshot) = self.store.snapshot(id).await?
        {
            let rights = &permit.actor().rights;
            if !rights.can_see_object_in(snapshot.owning_cluster()) {
                return Err(CoreError::not_found("snapshot", id));
            }
            if !rights.allows(Action::ReadSnapshots, &scope_of(snapshot.owning_cluster())) {
                let reason = format!(
                    "Restoring {} requires permission to read it: you need the admin role in its cluster",
                    snapshot.name
                );
                self.audit.record_denial(permit.actor(), "permit.read_snapshots", &snapshot.name, &reason).await;
                return Err(Problem::new(ProblemKind::Forbidden, reason).into());
            }
        }
        Ok(())
    }

    /// Refuses a plan about a cluster, or about hosts, on which the permit's holder may not run operations of its class.
    ///
    /// # Errors
    /// `Forbidden`, with an audit row; `NotFound` for a cluster that is not seen.
    pub(crate) async fn authorize_targets(
        &self,
        permit: &RunPermit,
        cluster: Option<&ClusterId>,
        hosts: &[HostId],
    ) -> Result<(), CoreError> {
        let record = self.load_cluster(cluster).await?;
        // A cluster to be is made in the console.
        self.authorize_scope(permit, &scope_of(record.as_ref().map(|record| &record.id))).await?;
        self.check_hosts(permit, record.as_ref(), hosts).await
    }

    async fn load_cluster(&self, cluster: Option<&ClusterId>) -> Result<Option<ClusterRecord>, CoreError> {
        Ok(match cluster {
            Some(cluster) => self.store.cluster(cluster).await?,
            None => None,
        })
    }

    /// Hosts that carry no member of `cluster` are the console's.
    async fn check_hosts(
        &self,
        permit: &RunPermit,
        cluster: Option<&ClusterRecord>,
        hosts: &[HostId],
    ) -> Result<(), CoreError> {
        let hosts_member = |host: &HostId| {
            cluster.is_some_and(|record| record.members.iter().any(|member| member.host.as_ref() == Some(host)))
        };
        if hosts.iter().all(hosts_member) { Ok(()) } else { self.authorize_scope(permit, &Scope::Global).await }
    }

    async fn authorize_scope(&self, permit: &RunPermit, scope: &Scope) -> Result<(), CoreError> {
        let result = permit.ensure_covers(scope);
        if let Err(CoreError::Problem(problem)) = &result {
            let object = self.auth.denial_object(permit.actor(), scope).await;
            self.audit.record_denial(permit.actor(), "operation.plan", &object, &problem.title).await;
        }
        result
    }
}

/// The cluster that parameters name, if they name one.
pub(super) fn named_cluster(params: &Value) -> Option<ClusterId> {
    params.get("cluster").and_then(|id| id.as_str()?.parse().ok())
}
