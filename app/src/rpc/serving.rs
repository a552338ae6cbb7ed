//! The console's public URL and TLS certificate.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::auth::serving::ServingInfo;

#[server(prefix = "/rpc", endpoint = "serving", protocol = Wire)]
pub(crate) async fn get_serving() -> Result<ServingInfo, AppError> {
    let (console, permit) = authorize::<act::ViewClusters>().await?;
    Ok(console.auth.serving(&permit))
}
