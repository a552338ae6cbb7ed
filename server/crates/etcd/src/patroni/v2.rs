//! Patroni clusters on the v2 API. They have the same keys and values as on v3, with TTLs instead of leases.

use super::values::ScopeKeys;
use super::{namespace_prefixes, scopes_among};
use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::Pair;
use quorate_domain::clusters::patroni::PatroniCluster;
use std::collections::BTreeSet;
use std::time::Duration;

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Searches the whole v2 store with one request. If the store is too large for that, this is
    /// [`Self::v2_patroni_clusters`]. Fails only if the member does not respond.
    pub async fn search_v2_patroni_clusters(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniCluster>, EtcdError> {
        match self.v2_pairs("/", deadline).await {
            Ok(pairs) => Ok(clusters_among(&pairs, &namespace_prefixes(namespaces))),
            Err(EtcdError::Malformed(_)) => Ok(Vec::new()),
            // A response above the size limit also has this error.
            Err(EtcdError::Unreachable { .. }) => self.v2_patroni_clusters(namespaces, deadline).await,
            Err(error) => Err(error),
        }
    }

    /// The clusters on the v2 API in `/service/` and `namespaces`. Fails only if the member does not respond.
    pub async fn v2_patroni_clusters(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniCluster>, EtcdError> {
        let (known_prefixes, mut pairs) = (namespace_prefixes(namespaces), Vec::new());
        for prefix in &known_prefixes {
            match self.v2_pairs(prefix, deadline).await {
                Err(EtcdError::Malformed(_)) => {}
                result => pairs.extend(result?),
            }
        }
        Ok(clusters_among(&pairs, &known_prefixes))
    }
}

fn clusters_among(pairs: &[Pair], known_prefixes: &[String]) -> Vec<PatroniCluster> {
    let keys: BTreeSet<String> = pairs.iter().map(|pair| String::from_utf8_lossy(&pair.key).into_owned()).collect();
    let mut clusters = Vec::new();
    for (prefix, name) in scopes_among(&keys, known_prefixes) {
        let mut cluster = ScopeKeys::new(&prefix, pairs).cluster(name);
        cluster.scope.uses_v2_api = true;
        clusters.push(cluster);
    }
    clusters
}

/// Keeps one cluster for each key prefix. A Patroni that has changed its API leaves the keys without a TTL behind, so
/// the running nodes decide.
pub fn merge_patroni_clusters(mut v3: Vec<PatroniCluster>, v2: Vec<PatroniCluster>) -> Vec<PatroniCluster> {
    for cluster in v2 {
        match v3.iter().position(|other| other.scope.prefix() == cluster.scope.prefix()) {
            Some(index) if v3[index].nodes.is_empty() && !cluster.nodes.is_empty() => v3[index] = cluster,
            Some(_) => {}
            None => v3.push(cluster),
        }
    }
    v3
}
