//! Server functions. Each one authorizes the caller, calls a service method and returns its result.
//!
//! Bodies have at most ten lines and no logic of their own. Endpoints have stable names under `/rpc`, so an open tab
//! keeps working after an upgrade. Requests and responses are JSON (`wire`); native form posts are also accepted.

pub(crate) mod access;
pub(crate) mod account;
pub(crate) mod approvals;
pub(crate) mod audit;
pub(crate) mod bulk_hosts;
pub(crate) mod checklist;
pub(crate) mod clusters;
pub(crate) mod console;
pub(crate) mod continuous_backup;
pub(crate) mod findings;
pub(crate) mod fleet;
pub(crate) mod hosts;
pub(crate) mod keys;
pub(crate) mod maintenance;
pub(crate) mod notifications;
pub(crate) mod oidc;
pub(crate) mod opened_snapshots;
pub(crate) mod operations;
pub(crate) mod overview;
pub(crate) mod planning;
pub(crate) mod releases;
pub(crate) mod security;
pub(crate) mod serving;
pub(crate) mod snapshots;
pub(crate) mod tokens;
pub(crate) mod users;
pub(crate) mod vaults;
mod wire;

pub(crate) use wire::{decode_error, decode_response, network_error};

#[cfg(feature = "ssr")]
mod prelude {
    pub(super) use crate::session::{caller, redirect_if_form_post, request};
    pub(super) use quorate_core::permit::act;
    pub(super) use quorate_domain::Scope;

    use crate::error::AppError;
    use quorate_core::Console;
    use quorate_core::permit::{ActionMarker, Permit};
    use quorate_domain::SnapshotId;

    /// Returns the console and the caller's console-wide permit for `A`.
    pub(super) async fn authorize<A: ActionMarker>() -> Result<(Console, Permit<A>), AppError> {
        authorize_in(Scope::Global).await
    }

    /// Returns the console and the caller's permit for `A` on a snapshot.
    pub(super) async fn authorize_snapshot<A: ActionMarker>(id: &SnapshotId) -> Result<(Console, Permit<A>), AppError> {
        let (console, actor) = caller()?;
        let permit = console.auth.permit_snapshot::<A>(&actor, id).await?;
        Ok((console, permit))
    }

    /// Returns the console and the caller's permit for `A` in `scope`.
    pub(super) async fn authorize_in<A: ActionMarker>(scope: Scope) -> Result<(Console, Permit<A>), AppError> {
        let (console, actor) = caller()?;
        let permit = console.auth.permit::<A>(&actor, scope).await?;
        Ok((console, permit))
    }
}
