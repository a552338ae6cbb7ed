//! Single sign-on settings. The client secret is write-only.

use super::RequestContext;
use crate::edits::Object;
use async_trait::async_trait;
use quorate_app::rpc::oidc::Calls;
use quorate_app::session::SecretInput;
use quorate_core::act;
use quorate_domain::Problem;
use quorate_domain::auth::oidc;
use quorate_domain::edits::EditVersion;

#[async_trait]
impl Calls for RequestContext {
    async fn single_sign_on(&self) -> Result<oidc::Oidc, Problem> {
        let permit = self.authorize::<act::ViewUsers>().await?;
        Ok(self.console.auth.oidc(&permit).await?)
    }

    async fn set_single_sign_on(
        &self,
        settings: oidc::OidcSettings,
        client_secret: Option<SecretInput>,
        version: EditVersion,
    ) -> Result<(), Problem> {
        let _lock = self.begin_edit(Object::SingleSignOn(), &version).await?;
        let permit = self.authorize::<act::ManageUsers>().await?;
        Ok(self.console.auth.set_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
    }

    async fn test_single_sign_on(
        &self,
        settings: oidc::OidcSettings,
        client_secret: Option<SecretInput>,
    ) -> Result<oidc::OidcTestResult, Problem> {
        let permit = self.authorize::<act::ManageUsers>().await?;
        Ok(self.console.auth.test_oidc(&permit, settings, client_secret.map(SecretInput::into_secret)).await?)
    }
}
