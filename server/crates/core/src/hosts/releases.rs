//! Checks which etcd releases a download source has, with one small request per version.

use crate::{
    error::CoreError,
    hosts::Hosts,
    permit::{Permit, act},
};
use futures::future::join_all;
use quorate_domain::{
    Problem,
    install::check_download_url,
    version::{Arch, OFFERED, Version, VersionOffer},
};
use quorate_remote::releases;
use std::time::Duration;

/// A source that takes longer counts as one that does not hold the version: somebody waits for the proposal.
const TIMEOUT: Duration = Duration::from_secs(4);

impl Hosts {
    /// The offered versions and which of them the source below `base` holds (the console's own setting if empty).
    /// Upstream holds all of them; it is not asked. Dropping the future ends the looking.
    ///
    /// # Errors
    /// `Invalid` at the field `download_url`.
    pub async fn offered_versions(
        &self,
        _permit: &Permit<act::RunDangerous>,
        base: &str,
    ) -> Result<Vec<VersionOffer>, CoreError> {
        let base = if base.is_empty() { self.config.etcd_download_url.as_str() } else { base };
        check_download_url(base).map_err(|reason| Problem::field("download_url", reason))?;
        Ok(join_all(OFFERED.map(|version| async move { VersionOffer::new(version, has_release(base, version).await) }))
            .await)
    }
}

async fn has_release(base: &str, version: Version) -> bool {
    let digest = releases::fetch_digest(base.trim_end_matches('/'), version, Arch::Amd64);
    tokio::time::timeout(TIMEOUT, digest).await.is_ok_and(|result| result.is_ok())
}
