//! One planner for each kind of operation. A planner changes nothing; the engine runs the plan.

pub mod add_member;
pub mod adopt_cluster;
pub mod clean_up;
pub mod compact;
pub mod copy_keys;
pub mod defragment;
pub mod delete_keys;
pub mod edit_settings;
pub mod enable_tls;
pub mod finish_removal;
pub mod import_keys;
pub mod install_cluster;
pub(crate) mod maintain_host;
pub mod move_data;
pub mod move_leader;
pub mod move_members;
pub mod promote_member;
pub mod quorum_recovery;
pub mod reboot_hosts;
pub mod reclaim_space;
pub mod remove_member;
pub mod renew_certificates;
pub mod repair_corruption;
pub mod repair_drift;
pub mod replace_member;
pub mod restore_in_place;
pub mod restore_new;
pub mod return_from_restore;
pub mod revert_change;
pub mod rolling_restart;
pub mod rotate_ca;
pub mod rotate_ssh_key;
pub mod set_authentication;
pub mod shrink_cluster;
pub mod start_members;
mod tls;
pub mod undo_changes;
pub mod uninstall_cluster;
pub mod update_member_urls;
pub mod upgrade_cluster;

use crate::error::PlanError;
use crate::plan::Plan;
use crate::planner::Planner;
use crate::shared::membership::PlanningContext;
use futures::future::BoxFuture;
use quorate_domain::names::check_name;
use quorate_domain::operations::{OperationKind, OperationParams};
use serde::Serialize;

/// Makes the plan. Invalid parameters are errors; unmet preconditions are failed checks of the plan.
pub(crate) fn plan(planner: &Planner, params: OperationParams) -> BoxFuture<'_, Result<Plan, PlanError>> {
    use OperationParams as P;
    match params {
        P::AddMember(params) => Box::pin(add_member::plan(planner, params)),
        P::AdoptCluster(params) => Box::pin(adopt_cluster::plan(planner, params)),
        P::CleanUp(params) => Box::pin(clean_up::plan(planner, params)),
        P::Compact(params) => Box::pin(compact::plan(planner, params)),
        P::CopyKeys(params) => Box::pin(copy_keys::plan(planner, params)),
        P::Defragment(params) => Box::pin(defragment::plan(planner, params)),
        P::DeleteKeys(params) => Box::pin(delete_keys::plan(planner, params)),
        P::DowngradeCluster(params) => {
            Box::pin(upgrade_cluster::plan(planner, OperationKind::DowngradeCluster, params))
        }
        P::EditSettings(params) => Box::pin(edit_settings::plan(planner, params)),
        P::EnableTls(params) => Box::pin(enable_tls::plan(planner, params)),
        P::FinishRemoval(params) => Box::pin(finish_removal::plan(planner, params)),
        P::ImportKeys(params) => Box::pin(import_keys::plan(planner, params)),
        P::InstallCluster(params) => Box::pin(install_cluster::plan(planner, params)),
        P::MaintainHost(params) => Box::pin(maintain_host::plan(planner, params)),
        P::RebootHosts(params) => Box::pin(reboot_hosts::plan(planner, params)),
        P::MoveData(params) => Box::pin(move_data::plan(planner, params)),
        P::MoveLeader(params) => Box::pin(move_leader::plan(planner, params)),
        P::MoveMembers(params) => Box::pin(move_members::plan(planner, params)),
        P::PromoteMember(params) => Box::pin(promote_member::plan(planner, params)),
        P::ReclaimSpace(params) => Box::pin(reclaim_space::plan(planner, params)),
        P::RemoveMember(params) => Box::pin(remove_member::plan(planner, params)),
        P::RenewCertificates(params) => Box::pin(renew_certificates::plan(planner, params)),
        P::RepairCorruption(params) => Box::pin(repair_corruption::plan(planner, params)),
        P::RepairDrift(params) => Box::pin(repair_drift::plan(planner, params)),
        P::ReplaceMember(params) => Box::pin(replace_member::plan(planner, params)),
        P::RescueCluster(params) => Box::pin(quorum_recovery::plan(planner, params)),
        P::RestoreInPlace(params) => Box::pin(restore_in_place::plan(planner, params)),
        P::RestoreNew(params) => Box::pin(restore_new::plan(planner, params)),
        P::ReturnFromRestore(params) => Box::pin(return_from_restore::plan(planner, params)),
        P::RevertChange(params) => Box::pin(revert_change::plan(planner, params)),
        P::RollingRestart(params) => Box::pin(rolling_restart::plan(planner, params)),
        P::RotateCa(params) => Box::pin(rotate_ca::plan(planner, params)),
        P::RotateSshKey(params) => Box::pin(rotate_ssh_key::plan(planner, params)),
        P::SetAuthentication(params) => Box::pin(set_authentication::plan(planner, params)),
        P::ShrinkCluster(params) => Box::pin(shrink_cluster::plan(planner, params)),
        P::StartMembers(params) => Box::pin(start_members::plan(planner, params)),
        P::UndoChanges(params) => Box::pin(undo_changes::plan(planner, params)),
        P::UninstallCluster(params) => Box::pin(uninstall_cluster::plan(planner, params)),
        P::UpdateMemberUrls(params) => Box::pin(update_member_urls::plan(planner, params)),
        P::UpgradeCluster(params) => Box::pin(upgrade_cluster::plan(planner, OperationKind::UpgradeCluster, params)),
    }
}

/// Whether this release can run a stored plan of this kind and version.
pub(crate) fn is_known(name: &str, version: u32) -> bool {
    OperationKind::parse(name).is_some_and(|kind| kind.properties().version == version)
}

fn base_plan(
    kind: OperationKind,
    context: &PlanningContext,
    title: String,
    params: &impl Serialize,
) -> Result<Plan, PlanError> {
    let params = serde_json::to_value(params)?;
    Ok(context.plan(kind, title, params))
}

/// Validates the token that names an operation's files on hosts. If it is empty, generates one from the date and eight
/// random hex digits.
fn ensure_token(planner: &Planner, token: &mut String) -> Result<(), PlanError> {
    if token.is_empty() {
        let day = planner.environment.now().to_utc_text()[..10].replace('-', "");
        *token = format!("{day}-{}", hex::encode(&planner.environment.random()[..4]));
    }
    check_name(token).map_err(|message| PlanError::field("token", message))
}
