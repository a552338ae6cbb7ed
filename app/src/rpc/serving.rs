//! How the console is served.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::serving::ServingInfo;

/// The URL, and the certificate that the console itself serves.
#[server(prefix = "/rpc", endpoint = "serving", protocol = Wire)]
pub(crate) async fn get_serving() -> Result<ServingInfo, AppError> {
    let (console, permit) = permitted::<act::ViewClusters>().await?;
    Ok(console.auth.serving(&permit))
}
