//! API tokens.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::auth::tokens::TokenSummary;
use quorate_domain::{ClusterId, TokenId, UserId};
use serde::{Deserialize, Serialize};

/// A newly created token. No other response contains the secret. Does not implement `Debug`, so the secret cannot be
/// logged.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NewToken {
    pub(crate) summary: TokenSummary,
    /// The bearer token, which is shown only once.
    pub(crate) token: String,
}

/// All data for the API tokens page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TokensPage {
    /// The caller's tokens, or all tokens for an admin.
    pub(crate) tokens: Vec<TokenSummary>,
    /// The ID and name of each cluster that the caller may see.
    pub(crate) clusters: Vec<(ClusterId, String)>,
    /// The ID and name of each service account for which the caller may create tokens.
    pub(crate) service_users: Vec<(UserId, String)>,
}

/// Returns the tokens, and the clusters and service accounts that a new token can use.
#[server(prefix = "/rpc", endpoint = "tokens", protocol = Wire)]
pub(crate) async fn tokens() -> Result<TokensPage, AppError> {
    let (console, permit) = authorize::<act::ManageOwnTokens>().await?;
    let (_, cluster_access) = authorize::<act::ViewClusters>().await?;
    let clusters = console
        .clusters
        .fleet(&cluster_access)
        .await?
        .into_iter()
        .map(|cluster_access| (cluster_access.id, cluster_access.name))
        .collect();
    let service_users = console.auth.service_accounts_for_tokens(&permit).await?;
    Ok(TokensPage { tokens: console.auth.tokens(&permit).await?, clusters, service_users })
}

#[server(prefix = "/rpc", endpoint = "create_token", protocol = Wire)]
pub(crate) async fn create_token(wanted: quorate_domain::auth::tokens::CreateToken) -> Result<NewToken, AppError> {
    use secrecy::ExposeSecret;
    let (console, permit) = authorize::<act::ManageOwnTokens>().await?;
    let (summary, token) = console.auth.create_token(&permit, wanted).await?;
    Ok(NewToken { summary, token: token.expose_secret().to_owned() })
}

#[server(prefix = "/rpc", endpoint = "revoke_token", protocol = Wire)]
pub(crate) async fn revoke_token(token: TokenId) -> Result<(), AppError> {
    let (console, permit) = authorize::<act::ManageOwnTokens>().await?;
    console.auth.revoke_token(&permit, &token).await?;
    Ok(())
}
