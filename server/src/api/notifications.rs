//! `/api/v1/notification-channels`: destinations for alerts. URLs and credentials are never returned.

use crate::api::caller::{Body, Caller, Id};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelRequest};

/// List notification channels
///
/// Includes each channel's number of pending notifications and its last error.
#[utoipa::path(get, path = "/api/v1/notification-channels", tag = "alerts",
    responses((status = 200, body = Vec<Channel>)))]
pub async fn list_notification_channels(
    State(state): State<AppState>,
    caller: Caller,
) -> Result<Json<Vec<Channel>>, ApiProblem> {
    let permit = caller.permit::<act::ManageNotifications>(&state.console).await?;
    Ok(Json(state.console.notifications.channels(&permit).await?))
}

/// Add a notification channel
///
/// The channel receives the alerts that fire or resolve from now on. The destination is not tested.
#[utoipa::path(post, path = "/api/v1/notification-channels", tag = "alerts", request_body = ChannelRequest,
    responses((status = 201, body = Channel)))]
pub async fn create_notification_channel(
    State(state): State<AppState>,
    caller: Caller,
    Body(request): Body<ChannelRequest>,
) -> Result<(StatusCode, Json<Channel>), ApiProblem> {
    let permit = caller.permit::<act::ManageNotifications>(&state.console).await?;
    Ok((StatusCode::CREATED, Json(state.console.notifications.save_channel(&permit, None, request).await?)))
}

/// Update a notification channel
///
/// Pending notifications are retried immediately with the new settings.
#[utoipa::path(put, path = "/api/v1/notification-channels/{id}", tag = "alerts", params(("id" = ChannelId, Path)),
    request_body = ChannelRequest, responses((status = 200, body = Channel)))]
pub async fn edit_notification_channel(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ChannelId>,
    Body(request): Body<ChannelRequest>,
) -> Result<Json<Channel>, ApiProblem> {
    let permit = caller.permit::<act::ManageNotifications>(&state.console).await?;
    Ok(Json(state.console.notifications.save_channel(&permit, Some(id), request).await?))
}

/// Delete a notification channel
///
/// Also deletes its pending notifications.
#[utoipa::path(delete, path = "/api/v1/notification-channels/{id}", tag = "alerts", params(("id" = ChannelId, Path)),
    responses((status = 204)))]
pub async fn delete_notification_channel(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ChannelId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageNotifications>(&state.console).await?;
    state.console.notifications.delete_channel(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Send a test notification
///
/// Waits for the destination. A failed delivery returns status 502 with the reason.
#[utoipa::path(post, path = "/api/v1/notification-channels/{id}/test", tag = "alerts",
    params(("id" = ChannelId, Path)), responses((status = 204)))]
pub async fn test_notification_channel(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ChannelId>,
) -> Result<StatusCode, ApiProblem> {
    let permit = caller.permit::<act::ManageNotifications>(&state.console).await?;
    state.console.notifications.test_channel(&permit, &id).await?;
    Ok(StatusCode::NO_CONTENT)
}
