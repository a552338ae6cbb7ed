//! Reports space usage and write counts by key prefix.

use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::keys::KeyUsage;
use quorate_keys::prefix_usage;
use std::time::Duration;

/// The time limit of a usage scan. It bounds the load on etcd and is well below the HTTP request timeout.
const USAGE_SCAN_TIME_LIMIT: Duration = Duration::from_secs(30);

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns the largest and most written prefixes among the keys that the caller can see. Returns no values.
    pub async fn key_usage(&self, permit: &Permit<act::ViewKeys>) -> Result<KeyUsage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        self.read_with_failover(cluster, async |client| prefix_usage(&client, &visible, USAGE_SCAN_TIME_LIMIT).await)
            .await
    }
}
