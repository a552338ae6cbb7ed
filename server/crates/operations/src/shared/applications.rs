//! Reads the list of a cluster's applications, and completes it with what the console already knows.

use crate::error::CallError;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::Planner;
use futures::FutureExt;
use futures::future::select_ok;
use quorate_domain::ClusterId;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::outline::{KeyOutline, v3_prefixes};
use quorate_domain::keys::Key;
use quorate_etcd::{EtcdError, MemberClient};
use quorate_rules::clusters::application_list::divide_shared_folders;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(5);

#[quorate_macros::boxed_futures]
impl Planner {
    /// The list of the first member that responds. Otherwise the last known list, which is then partial.
    pub async fn applications(&self, cluster: &ClusterId) -> ApplicationList {
        let Ok(Some(record)) = self.clusters.cluster(cluster).await else {
            return ApplicationList { is_partial: true, ..ApplicationList::default() };
        };

        let added = self.clusters.added_applications(cluster).await.unwrap_or_default();
        let granted = Vec::from_iter(added.iter().flat_map(|application| application.prefixes.clone()));

        // The slower queries run to their end, because etcd logs a warning for an abandoned handshake or request.
        let mut queries = Vec::new();
        for member in &record.members {
            let limit = TIMEOUT + self.pool.distance_allowance(member.host.as_ref());
            let (planner, target, member) = (self.clone(), ClusterTarget::from(&record), MemberTarget::from(member));
            let granted = granted.clone();
            let task =
                tokio::spawn(
                    async move { timeout(limit, planner.query_applications(&target, &member, &granted)).await },
                );
            queries.push(task.map(|joined| joined.ok().and_then(Result::ok).and_then(Result::ok).ok_or(())));
        }
        if !queries.is_empty()
            && let Ok(((list, outline), _)) = select_ok(queries).await
        {
            return divide_shared_folders(list, &outline, &added);
        }
        let known = ApplicationList { is_partial: true, ..self.clusters.known_applications(cluster) };
        divide_shared_folders(known, &self.clusters.known_keys(&record.name).await.unwrap_or_default(), &added)
    }

    async fn query_applications(
        &self,
        cluster: &ClusterTarget,
        member: &MemberTarget,
        granted: &[Key],
    ) -> Result<(ApplicationList, KeyOutline), CallError> {
        let client = self.client(cluster, member).await?;
        Ok(self.read_applications(cluster, &client, granted).await?)
    }

    /// The list, and the keys behind it. These also show the neighbors of the prefixes in `granted`.
    pub(crate) async fn read_applications(
        &self,
        cluster: &ClusterTarget,
        client: &MemberClient,
        granted: &[Key],
    ) -> Result<(ApplicationList, KeyOutline), EtcdError> {
        let namespaces = self.patroni_namespaces(&cluster.name).await;
        let (patroni, is_denied) = match client.find_patroni_clusters(&namespaces, TIMEOUT).await {
            Err(error) if error.is_denied() => (Vec::new(), true),
            result => (result?, false),
        };

        let known = self.clusters.known_keys(&cluster.name).await.unwrap_or_default();
        let prefixes = [v3_prefixes(&patroni), known.kubernetes(), granted.to_vec()].concat();
        let mut outline = client.key_outline(&prefixes, TIMEOUT).await?;
        outline.is_partial |= is_denied;
        if outline.is_partial {
            outline.keys.extend(known.keys);
        }
        Ok((outline.applications(patroni), outline))
    }

    /// Only the Kubernetes clusters of the list. Known ones save the scan, which is slowest in their large keyspaces.
    pub(crate) async fn kubernetes_prefixes(&self, cluster: &ClusterTarget, client: &MemberClient) -> Vec<Key> {
        let known = self.clusters.known_keys(&cluster.name).await.unwrap_or_default().kubernetes();
        if !known.is_empty() {
            return known;
        }
        client.key_outline(&[], TIMEOUT).await.unwrap_or_default().kubernetes()
    }
}
