//! etcd releases.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::etcd::version::Version;

/// Returns the offered versions that are available from `download_url`.
#[server(prefix = "/rpc", endpoint = "versions_held", protocol = Wire)]
pub(crate) async fn available_versions(download_url: String) -> Result<Vec<Version>, AppError> {
    let (console, permit) = authorize::<act::RunDangerous>().await?;
    let offers = console.hosts.offered_versions(&permit, &download_url).await?;
    Ok(offers.into_iter().filter(|offer| offer.available).map(|offer| offer.version).collect())
}
