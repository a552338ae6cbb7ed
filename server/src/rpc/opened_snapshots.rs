//! Snapshots that are opened for browsing, and restore drills.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::opened_snapshots::Calls;
use quorate_core::act;
use quorate_domain::backups::snapshots;
use quorate_domain::ids::{DrillId, SnapshotId};
use quorate_domain::{ClusterId, Problem, Scope, keys};

#[async_trait]
impl Calls for RequestContext {
    async fn open_snapshot(&self, id: SnapshotId) -> Result<snapshots::OpenedSnapshot, Problem> {
        let permit = self.authorize_snapshot::<act::ReadSnapshots>(&id).await?;
        Ok(self.console.keys.open_snapshot(&permit, &id).await?)
    }

    async fn opened_snapshots(&self) -> Result<Vec<snapshots::OpenedSnapshot>, Problem> {
        let permit = self.authorize::<act::ReadSnapshots>().await?;
        Ok(self.console.keys.opened_snapshots(&permit).await?)
    }

    async fn opened_snapshot(&self, id: ClusterId) -> Result<snapshots::OpenedSnapshot, Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(actor, &id).await?;
        Ok(self.console.keys.opened_snapshot(&permit, &id).await?)
    }

    async fn close_snapshot(&self, id: ClusterId) -> Result<(), Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(actor, &id).await?;
        Ok(self.console.keys.close_snapshot(&permit, &id).await?)
    }

    async fn keys_from_snapshot(
        &self,
        id: ClusterId,
        take: snapshots::ExtractKeysRequest,
    ) -> Result<keys::KeyFile, Problem> {
        let actor = self.actor()?;
        // An ID is recognized as an opened snapshot only while that snapshot is open.
        self.console.auth.permit_opened_snapshot::<act::ReadSnapshots>(actor, &id).await?;
        let from = self.console.auth.permit::<act::ReadValues>(actor, Scope::Keys(id, take.prefix.0.clone())).await?;
        let to = self.console.auth.permit::<act::WriteKeys>(actor, Scope::Cluster(take.cluster.clone())).await?;
        Ok(self.console.keys.keys_from_snapshot(&from, &to, &take).await?)
    }

    async fn start_drill(&self, id: SnapshotId, wanted: snapshots::NewDrill) -> Result<snapshots::Drill, Problem> {
        let permit = self.authorize_snapshot::<act::TakeSnapshots>(&id).await?;
        Ok(self.console.backups.start_drill(&permit, &id, &wanted).await?)
    }

    async fn cancel_drill(&self, id: DrillId) -> Result<(), Problem> {
        let actor = self.actor()?;
        let permit = self.console.auth.permit_drill::<act::TakeSnapshots>(actor, &id).await?;
        Ok(self.console.backups.cancel_drill(&permit, &id).await?)
    }

    async fn drills(&self, cluster: Option<ClusterId>) -> Result<Vec<snapshots::Drill>, Problem> {
        let permit = self.authorize::<act::ViewSnapshots>().await?;
        Ok(self.console.backups.drills(&permit, cluster.as_ref()).await?)
    }
}
