//! What fills a cluster or a snapshot.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::space::Calls;
use quorate_core::{Permit, act};
use quorate_domain::keys::space::{SpaceRequest, SpaceView};
use quorate_domain::{Problem, Scope};

impl RequestContext {
    async fn authorize_space(&self, request: &SpaceRequest) -> Result<Permit<act::ViewKeys>, Problem> {
        match (&request.cluster, &request.snapshot) {
            (Some(cluster), _) => self.authorize_in(Scope::Cluster(cluster.clone())).await,
            (None, Some(snapshot)) => self.authorize_snapshot(snapshot).await,
            (None, None) => self.authorize().await,
        }
    }
}

#[async_trait]
impl Calls for RequestContext {
    async fn get_space(&self, request: SpaceRequest) -> Result<SpaceView, Problem> {
        let permit = self.authorize_space(&request).await?;
        Ok(self.console.keys.space(&permit, &request).await?)
    }

    async fn analyze_space(&self, request: SpaceRequest) -> Result<SpaceView, Problem> {
        let permit = self.authorize_space(&request).await?;
        Ok(self.console.keys.analyze_space(&permit, &request).await?)
    }
}
