//! The console's public URL and TLS certificate.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::serving::Calls;
use quorate_core::act;
use quorate_domain::Problem;
use quorate_domain::auth::serving::ServingInfo;

#[async_trait]
impl Calls for RequestContext {
    async fn get_serving(&self) -> Result<ServingInfo, Problem> {
        let permit = self.authorize::<act::ViewClusters>().await?;
        Ok(self.console.auth.serving(&permit))
    }
}
