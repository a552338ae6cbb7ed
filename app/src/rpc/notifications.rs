//! Notification channels. URLs and credentials are never returned.

use super::wire::calls;
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelRequest};

calls! {
    /// Lists all notification channels, sorted by name.
    admin fn channels() -> Vec<Channel>;

    /// Creates a channel, or updates the channel `id`.
    admin fn save_channel(id: Option<ChannelId>, channel: ChannelRequest, version: EditVersion) -> ();

    /// Deletes a channel and its pending notifications.
    admin fn delete_channel(id: ChannelId) -> ();

    /// Sends a test message.
    admin fn test_channel(id: ChannelId) -> ();
}
