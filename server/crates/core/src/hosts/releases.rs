//! Checks which etcd releases a download source has, with one small request per version.

use crate::error::CoreError;
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::Problem;
use quorate_domain::etcd::version::{Arch, OFFERED_VERSIONS, Version, VersionOffer};
use quorate_domain::operations::install::check_download_url;
use quorate_remote::releases;
use std::time::Duration;

/// The timeout per version, after which the version counts as unavailable. It is short, because a user is waiting for
/// the result.
const RELEASE_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Returns the offered versions, each with whether the source at `base` has it. An empty `base` means the
    /// configured source. The official source has all versions and is not queried. Dropping the future cancels the
    /// requests. The list includes the source's default version, for a snapshot of etcd `restored` if that is set.
    pub async fn offered_versions(
        &self,
        _permit: &Permit<act::RunDangerous>,
        base: &str,
        restored: Option<Version>,
    ) -> Result<Vec<VersionOffer>, CoreError> {
        let base = if base.is_empty() { self.config.etcd_download_url.as_str() } else { base };
        check_download_url(base).map_err(|reason| Problem::field("download_url", reason))?;
        let offer = async |version| VersionOffer::new(version, has_release(base, version).await);
        let default = releases::default_release(base, restored, Arch::Amd64);
        let (mut offers, default) =
            tokio::join!(join_all(OFFERED_VERSIONS.map(offer)), tokio::time::timeout(RELEASE_CHECK_TIMEOUT, default));
        let unlisted = default.ok().flatten().filter(|version| !OFFERED_VERSIONS.contains(version));
        offers.extend(unlisted.map(|version| VersionOffer::new(version, true)));
        Ok(offers)
    }
}

async fn has_release(base: &str, version: Version) -> bool {
    let digest = releases::fetch_digest(base.trim_end_matches('/'), version, Arch::Amd64);
    tokio::time::timeout(RELEASE_CHECK_TIMEOUT, digest).await.is_ok_and(|result| result.is_ok())
}
