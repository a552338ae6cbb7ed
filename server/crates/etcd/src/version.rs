//! The versions that a member reports, its feature gates, and etcd's downgrade API.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::http;
use crate::members::ListedMember;
use etcd_client::DowngradeOptions;
use quorate_domain::etcd::version::Version;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub server: Version,
    /// The protocol version of the cluster; `None` until the first leader has set it.
    pub cluster: Option<Version>,
    /// The schema of the member's database; `None` before etcd 3.6, and while the member cannot detect it.
    pub storage: Option<Version>,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The member's versions. Needs neither a login nor quorum.
    pub async fn versions(&self, deadline: Duration) -> Result<Versions, EtcdError> {
        let body = timeout(deadline, http::get(self.endpoint(), "/version")).await;
        let body = body.unwrap_or(Err(EtcdError::Deadline { deadline }))?;
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        let field = |name: &str| json[name].as_str()?.parse::<Version>().ok();
        let server = field("etcdserver").ok_or_else(|| EtcdError::Malformed("/version names no release".into()))?;
        Ok(Versions { server, cluster: field("etcdcluster"), storage: field("storage") })
    }

    /// Whether all members run etcd 3.5 or later. It uses only gRPC, because a client port need not serve `/version`.
    pub(crate) async fn has_left_etcd_3_4(&self, deadline: Duration) -> Result<bool, EtcdError> {
        let request = async |etcd: etcd_client::Client| {
            let mut maintenance = etcd.maintenance_client();
            let version = maintenance.status().await?.version().parse::<Version>().map(Version::major_minor);
            if !matches!(version, Ok((3, 5))) {
                return Ok(!version.is_ok_and(|version| version < (3, 5)));
            }

            // The validation changes nothing, and passes only if the cluster version is 3.5.
            match maintenance.downgrade(DowngradeOptions::Validate("3.4".into())).await.map_err(EtcdError::from) {
                Err(error) if error.to_string().contains("downgrade") => Ok(false),
                result => result.map(|_| true),
            }
        };
        self.call(deadline, request).await
    }

    /// Whether each feature gate is enabled. Empty before etcd 3.6.
    pub async fn feature_gates(&self, deadline: Duration) -> Result<BTreeMap<String, bool>, EtcdError> {
        let metrics = self.metrics(deadline).await?;
        let gates = metrics.lines().filter_map(|line| {
            let (name, rest) = line.strip_prefix("etcd_server_feature_enabled{name=\"")?.split_once('"')?;
            Some((name.to_owned(), rest.ends_with(" 1")))
        });
        Ok(gates.collect())
    }

    /// Updates a member with its current peer URLs, which makes every member write that member's record to the v3 store
    /// again.
    pub async fn rewrite_member_record(&self, member: &ListedMember, deadline: Duration) -> Result<(), EtcdError> {
        let (id, urls) = (member.id.0, member.peer_urls.clone());
        let request = self.call(deadline, async move |etcd| {
            etcd.cluster_client().member_update(id, urls).await?;
            Ok(())
        });
        request.await
    }

    /// Enables a downgrade to the minor version of `to`, or cancels a downgrade if `to` is `None`. A downgrade that is
    /// already enabled or cancelled is not an error.
    pub async fn set_downgrade(&self, to: Option<Version>, deadline: Duration) -> Result<(), EtcdError> {
        let (options, noop_error) = match to {
            Some(to) => (DowngradeOptions::Enable(format!("{}.{}", to.major, to.minor)), "downgrade job in progress"),
            None => (DowngradeOptions::Cancel, "no inflight downgrade job"),
        };
        let request = self.call(deadline, async move |etcd| {
            etcd.maintenance_client().downgrade(options).await?;
            Ok(())
        });
        match request.await {
            Err(EtcdError::Refused { message, .. }) if message.contains(noop_error) => Ok(()),
            result => result,
        }
    }
}
