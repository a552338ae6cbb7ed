//! Notification channels. URLs and credentials are never returned.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelRequest};

/// Lists all notification channels, sorted by name.
#[server(prefix = "/rpc", endpoint = "channels", protocol = Wire)]
pub(crate) async fn channels() -> Result<Vec<Channel>, AppError> {
    let (console, permit) = authorize::<act::ManageNotifications>().await?;
    Ok(console.notifications.channels(&permit).await?)
}

/// Creates a channel, or updates the channel `id`.
#[server(prefix = "/rpc", endpoint = "save_channel", protocol = Wire)]
pub(crate) async fn save_channel(id: Option<ChannelId>, channel: ChannelRequest) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageNotifications>().await?;
    console.notifications.save_channel(&permit, id, channel).await?;
    Ok(())
}

/// Deletes a channel and its pending notifications.
#[server(prefix = "/rpc", endpoint = "delete_channel", protocol = Wire)]
pub(crate) async fn delete_channel(id: ChannelId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageNotifications>().await?;
    Ok(console.notifications.delete_channel(&permit, &id).await?)
}

/// Sends a test message.
#[server(prefix = "/rpc", endpoint = "test_channel", protocol = Wire)]
pub(crate) async fn test_channel(id: ChannelId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageNotifications>().await?;
    Ok(console.notifications.test_channel(&permit, &id).await?)
}
