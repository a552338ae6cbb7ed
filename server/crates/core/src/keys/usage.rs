//! Space and writes by key prefix.

use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::keys::KeyUsage;
use quorate_keys::prefix_usage;
use std::time::Duration;

/// Bounds the load on etcd, and ends well before the HTTP request times out.
const TIME_LIMIT: Duration = Duration::from_secs(30);

impl Keys {
    /// Returns the largest and most written prefixes among the keys that the caller can see. Returns no values.
    pub async fn key_usage(&self, permit: &Permit<act::ViewKeys>) -> Result<KeyUsage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        self.read_with_failover(cluster, async |client| prefix_usage(&client, &visible, TIME_LIMIT).await).await
    }
}
