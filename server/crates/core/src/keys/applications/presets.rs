//! Reads the keys from which `domain` derives the presets of a new application.

use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::client::KeyClient;
use crate::keys::etcd_users::etcd_auth_problem;
use crate::keys::rules::may_access_key;
use crate::permit::{Permit, act};
use quorate_domain::clusters::applications::presets::{ApplicationOptions, folder_of, patroni_prefix, presets};
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::readiness::StepCode;
use quorate_domain::{Action, ClusterId};
use quorate_etcd::{MemberClient, Range, RangeEnd};
use quorate_rules::clusters::expected::Expected;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// etcd counts the remaining keys for each request, so a large keyspace gets fewer presets.
const SCAN_TIME: Duration = Duration::from_secs(3);
const MAX_SCAN_REQUESTS: usize = 100;

/// The first key of each folder, with one request for each. An error only ends the list.
async fn first_keys(etcd: &MemberClient, patroni: &[Key]) -> Vec<Key> {
    let (mut keys, mut from, started) = (Vec::new(), Vec::new(), Instant::now());
    while keys.len() < MAX_SCAN_REQUESTS && started.elapsed() < SCAN_TIME {
        let range =
            Range { from, end: RangeEnd::Last, limit: 1, keys_only: true, serializable: true, ..Range::default() };
        let Some(pair) = etcd.range(&range, REQUEST_TIMEOUT).await.ok().and_then(|mut reply| reply.pairs.pop()) else {
            break;
        };
        let key = Key(pair.key);
        from = folder_of(&key.0, patroni).and_then(|folder| folder.prefix_end()).unwrap_or_else(|| key.successor()).0;
        keys.push(key);
    }
    keys
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// The presets and defaults for a new application of the permit's cluster.
    ///
    /// # Errors
    /// As [`Self::etcd_auth`].
    pub async fn application_options(&self, permit: &Permit<act::ManageKeys>) -> Result<ApplicationOptions, CoreError> {
        let auth = self.etcd_auth(permit).await?;
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let client = self.key_client(&record.id).await?;
        let patroni = self.patroni_prefixes(&record.id, &client).await?;
        let mut keys = first_keys(client.member(), &patroni).await;
        keys.retain(|key| may_access_key(permit.actor(), Action::ViewKeys, &record.id, key.as_bytes()));
        Ok(ApplicationOptions { presets: presets(&patroni, &keys, &auth), tls: self.wants_tls(&record).await? })
    }

    /// Whether the cluster uses TLS, or is expected to.
    pub(super) async fn wants_tls(&self, record: &ClusterRecord) -> Result<bool, CoreError> {
        let settings = self.store.finding_settings().await?;
        let is_not_needed =
            settings.iter().any(|(id, own)| *id == record.id && own.not_needed.contains(&StepCode::Tls));
        Ok(record.scheme == Scheme::Https || !is_not_needed)
    }

    pub(super) async fn patroni_prefixes(
        &self,
        cluster: &ClusterId,
        client: &KeyClient,
    ) -> Result<Vec<Key>, CoreError> {
        let mut namespaces = self.config.patroni_namespaces.clone();
        namespaces.extend(self.clusters.expected(cluster, Expected::patroni_prefixes));
        let scopes = client.member().patroni_scopes(&namespaces, REQUEST_TIMEOUT).await;
        let scopes = scopes.map_err(|error| etcd_auth_problem(client, error))?;
        Ok(scopes.iter().map(patroni_prefix).collect::<BTreeSet<_>>().into_iter().collect())
    }
}
