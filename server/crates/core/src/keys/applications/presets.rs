//! Reads the keys from which `domain` derives the presets of a new application.

use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::client::KeyClient;
use crate::keys::etcd_users::etcd_auth_problem;
use crate::keys::rules::may_access_key;
use crate::permit::{Permit, act};
use quorate_domain::clusters::applications::presets::{ApplicationOptions, patroni_prefix, presets};
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::readiness::StepCode;
use quorate_domain::{Action, ClusterId};
use quorate_rules::clusters::expected::Expected;
use std::collections::BTreeSet;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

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

        let mut prefixes = [patroni.clone(), self.clusters.known_applications(&record.id).kubernetes].concat();
        prefixes.extend(auth.application_permissions().into_iter().map(|permission| permission.key));
        let outline = client.member().key_outline(&prefixes, REQUEST_TIMEOUT).await.unwrap_or_default();
        let mut presets = presets(&patroni, &outline, &auth);
        presets.retain(|preset| may_access_key(permit.actor(), Action::ViewKeys, &record.id, preset.prefix.as_bytes()));
        Ok(ApplicationOptions { presets, tls: self.wants_tls(&record).await? })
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
