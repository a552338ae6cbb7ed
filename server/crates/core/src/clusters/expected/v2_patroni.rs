//! Reads the Patroni clusters on the v2 API for a comparison. No listing of v3 keys shows them.

use quorate_domain::clusters::patroni::PatroniCluster;
use quorate_etcd::{EtcdError, MemberClient};
use quorate_rules::clusters::expected::Expected;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Between two searches, only the namespaces of the known clusters are read.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct V2Patroni {
    searched_at: Option<Instant>,
}

impl V2Patroni {
    pub async fn read(&mut self, client: &MemberClient, expected: &Expected) -> Result<Vec<PatroniCluster>, EtcdError> {
        let scopes = expected.known_patroni.iter().flat_map(|known| &known.clusters).map(|cluster| &cluster.scope);
        let namespaces = Vec::from_iter(scopes.filter(|scope| scope.uses_v2_api).map(|scope| scope.namespace.clone()));

        let result = if self.searched_at.is_none_or(|at| at.elapsed() >= SEARCH_INTERVAL) {
            self.searched_at = Some(Instant::now());
            client.search_v2_patroni_clusters(&namespaces, TIMEOUT).await
        } else if namespaces.is_empty() {
            Ok(Vec::new())
        } else {
            client.v2_patroni_clusters(&namespaces, TIMEOUT).await
        };

        match result {
            Ok(clusters) => Ok(clusters.into_iter().filter(|cluster| cluster.scope.initialized).collect()),
            // A cluster that is missing from a reading is forgotten, and its findings end.
            Err(error @ EtcdError::Deadline { .. }) if !namespaces.is_empty() => Err(error),
            // A client port can serve only gRPC.
            Err(_) => Ok(Vec::new()),
        }
    }
}
