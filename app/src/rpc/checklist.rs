//! The setup checklist.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::checklist::Checklist;

/// Returns the checklist, or `None` if it is complete or was dismissed.
#[server(prefix = "/rpc", endpoint = "get_checklist", protocol = Wire)]
pub(crate) async fn get_checklist() -> Result<Option<Checklist>, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.checklist(&permit).await?)
}

/// Hides the checklist for all admins.
#[server(prefix = "/rpc", endpoint = "dismiss_checklist", protocol = Wire)]
pub(crate) async fn dismiss_checklist() -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    Ok(console.dismiss_checklist(&permit).await?)
}

/// Records that a copy of the master key exists, and returns the updated checklist.
#[server(prefix = "/rpc", endpoint = "confirm_master_key_saved", protocol = Wire)]
pub(crate) async fn confirm_master_key_saved() -> Result<Option<Checklist>, AppError> {
    let (console, permit) = authorize::<act::ManageHosts>().await?;
    console.confirm_master_key_saved(&permit).await?;
    Ok(console.checklist(&permit).await?)
}
