//! Data and actions of the Maintenance tab.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::space::ConsistencyReport;
use quorate_domain::keys::KeyUsage;
use quorate_domain::operations::defrag_schedule::{DefragSchedule, DefragSettings};

/// Queries etcd for the largest and most frequently written prefixes.
#[server(prefix = "/rpc", endpoint = "key_usage", protocol = Wire)]
pub(crate) async fn get_key_usage(id: ClusterId) -> Result<KeyUsage, AppError> {
    let (console, permit) = authorize_in::<act::ViewKeys>(Scope::Cluster(id)).await?;
    Ok(console.keys.key_usage(&permit).await?)
}

/// Compares the hashes of the members' key-value stores.
#[server(prefix = "/rpc", endpoint = "consistency_check", protocol = Wire)]
pub(crate) async fn consistency_check(id: ClusterId) -> Result<ConsistencyReport, AppError> {
    let (console, permit) = authorize_in::<act::RunGuarded>(Scope::Cluster(id)).await?;
    Ok(console.operations.consistency_check(&permit).await?)
}

/// The defragmentation schedule, if there is one.
#[server(prefix = "/rpc", endpoint = "defrag_schedule", protocol = Wire)]
pub(crate) async fn get_defrag_schedule(id: ClusterId) -> Result<Option<DefragSchedule>, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.operations.defrag_schedule(&permit).await?)
}

/// Creates or replaces the defragmentation schedule.
#[server(prefix = "/rpc", endpoint = "set_defrag_schedule", protocol = Wire)]
pub(crate) async fn set_defrag_schedule(id: ClusterId, settings: DefragSettings) -> Result<DefragSchedule, AppError> {
    let (console, permit) = authorize_in::<act::RunGuarded>(Scope::Cluster(id)).await?;
    Ok(console.operations.set_defrag_schedule(&permit, settings).await?)
}

/// Deletes the defragmentation schedule.
#[server(prefix = "/rpc", endpoint = "delete_defrag_schedule", protocol = Wire)]
pub(crate) async fn delete_defrag_schedule(id: ClusterId) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunGuarded>(Scope::Cluster(id)).await?;
    Ok(console.operations.delete_defrag_schedule(&permit).await?)
}
