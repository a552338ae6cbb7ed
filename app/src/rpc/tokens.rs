//! API tokens.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::{ClusterId, TokenId, UserId, tokens::TokenSummary};
use serde::{Deserialize, Serialize};

/// A fresh token: the only answer that ever holds one. No `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NewToken {
    /// Its row.
    pub(crate) summary: TokenSummary,
    /// What scripts send; shown once.
    pub(crate) token: String,
}

/// What the page of tokens shows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TokensPage {
    /// The caller's tokens; an admin sees everybody's.
    pub(crate) tokens: Vec<TokenSummary>,
    /// The clusters that the caller sees, by id and name.
    pub(crate) clusters: Vec<(ClusterId, String)>,
    /// The service users whose tokens the caller may make, by id and name.
    pub(crate) service_users: Vec<(UserId, String)>,
}

/// Tokens, and what a new one can be for.
#[server(prefix = "/rpc", endpoint = "tokens", protocol = Wire)]
pub(crate) async fn tokens() -> Result<TokensPage, AppError> {
    let (console, permit) = permitted::<act::ManageOwnTokens>().await?;
    let (_, cluster_access) = permitted::<act::ViewClusters>().await?;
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

/// Makes a token.
#[server(prefix = "/rpc", endpoint = "create_token", protocol = Wire)]
pub(crate) async fn create_token(wanted: quorate_domain::tokens::CreateToken) -> Result<NewToken, AppError> {
    use secrecy::ExposeSecret;
    let (console, permit) = permitted::<act::ManageOwnTokens>().await?;
    let (summary, token) = console.auth.create_token(&permit, wanted).await?;
    Ok(NewToken { summary, token: token.expose_secret().to_owned() })
}

/// Ends a token.
#[server(prefix = "/rpc", endpoint = "revoke_token", protocol = Wire)]
pub(crate) async fn revoke_token(token: TokenId) -> Result<(), AppError> {
    let (console, permit) = permitted::<act::ManageOwnTokens>().await?;
    console.auth.revoke_token(&permit, &token).await?;
    Ok(())
}
