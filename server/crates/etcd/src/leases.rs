//! Lease requests. Any member responds for the whole cluster. A lease ID is never 0, and a TTL of -1 means that the
//! lease has expired.

use crate::client::MemberClient;
use crate::error::EtcdError;
use etcd_client::LeaseTimeToLiveOptions;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseReply {
    pub id: i64,
    /// The remaining seconds, or -1 if the lease has expired or never existed.
    pub ttl: i64,
    /// The TTL in seconds that each keep-alive restores.
    pub granted: i64,
    /// The attached keys, if requested.
    pub keys: Vec<Vec<u8>>,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    pub async fn leases(&self, deadline: Duration) -> Result<Vec<i64>, EtcdError> {
        self.call(deadline, async |etcd| {
            let response = etcd.lease_client().leases().await?;
            Ok(response.leases().iter().map(etcd_client::LeaseStatus::id).collect())
        })
        .await
    }

    /// Returns a lease's TTL and, if `keys` is set, its attached keys. Requires quorum.
    pub async fn lease(&self, id: i64, keys: bool, deadline: Duration) -> Result<LeaseReply, EtcdError> {
        self.call(deadline, async |etcd| {
            let options = keys.then(|| LeaseTimeToLiveOptions::new().with_keys());
            let response = etcd.lease_client().time_to_live(id, options).await?;
            let keys = response.keys().to_vec();
            Ok(LeaseReply { id, ttl: response.ttl(), granted: response.granted_ttl(), keys })
        })
        .await
    }

    /// Grants a lease and returns its ID. After an error for which [`EtcdError::may_have_been_applied`] is true, a lease
    /// may still have been granted and will exist until it expires.
    pub async fn grant_lease(&self, ttl: i64, deadline: Duration) -> Result<i64, EtcdError> {
        self.call(deadline, async |etcd| Ok(etcd.lease_client().grant(ttl, None).await?.id())).await
    }

    /// Renews a lease once. Returns the new TTL in seconds, which is 0 or less if the lease had expired.
    pub async fn keep_lease_alive(&self, id: i64, deadline: Duration) -> Result<i64, EtcdError> {
        self.call(deadline, async |etcd| {
            let (mut keeper, mut responses) = match etcd.lease_client().keep_alive(id).await {
                // etcd-client reads the first response itself, and returns this error if its TTL is not positive.
                Err(etcd_client::Error::LeaseKeepAliveError(message)) if message.contains("lease not found") => {
                    return Ok(0);
                }
                started => started?,
            };
            keeper.keep_alive().await?;
            let response = responses.message().await?;
            Ok(response.ok_or_else(|| EtcdError::Malformed("missing keep-alive response".into()))?.ttl())
        })
        .await
    }

    /// Revokes a lease, which deletes its keys, and returns the revision of that deletion. After an error, the lease may
    /// still have been revoked.
    pub async fn revoke_lease(&self, id: i64, deadline: Duration) -> Result<i64, EtcdError> {
        self.call(deadline, async |etcd| {
            let response = etcd.lease_client().revoke(id).await?;
            Ok(response.header().map_or(0, |header| header.revision()))
        })
        .await
    }
}
