//! Notification channels. URLs and credentials are never returned.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::notifications::Calls;
use quorate_core::act;
use quorate_domain::Problem;
use quorate_domain::edits::EditVersion;
use quorate_domain::ids::ChannelId;
use quorate_domain::notifications::{Channel, ChannelRequest};

#[async_trait]
impl Calls for RequestContext {
    async fn channels(&self) -> Result<Vec<Channel>, Problem> {
        let permit = self.authorize::<act::ManageNotifications>().await?;
        Ok(self.console.notifications.channels(&permit).await?)
    }

    async fn save_channel(
        &self,
        id: Option<ChannelId>,
        channel: ChannelRequest,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageNotifications>().await?;
        let _lock = match &id {
            Some(id) => Some(self.begin_edit(Object::Channel(id.clone()), &version).await?),
            None => None,
        };
        self.console.notifications.save_channel(&permit, id, channel).await?;
        Ok(())
    }

    async fn delete_channel(&self, id: ChannelId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageNotifications>().await?;
        Ok(self.console.notifications.delete_channel(&permit, &id).await?)
    }

    async fn test_channel(&self, id: ChannelId) -> Result<(), Problem> {
        let permit = self.authorize::<act::ManageNotifications>().await?;
        Ok(self.console.notifications.test_channel(&permit, &id).await?)
    }
}
