//! etcd releases.

use super::RequestContext;
use async_trait::async_trait;
use quorate_app::rpc::releases::Calls;
use quorate_core::act;
use quorate_domain::Problem;
use quorate_domain::etcd::version::Version;

#[async_trait]
impl Calls for RequestContext {
    async fn available_versions(
        &self,
        download_url: String,
        restored: Option<Version>,
    ) -> Result<Vec<Version>, Problem> {
        let permit = self.authorize::<act::RunDangerous>().await?;
        let offers = self.console.hosts.offered_versions(&permit, &download_url, restored).await?;
        Ok(offers.into_iter().filter(|offer| offer.available).map(|offer| offer.version).collect())
    }
}
