//! The operations that findings offer, with defaults for the parameters that a rule does not choose.

use crate::clusters::expected::DataLoss;
use quorate_domain::backups::continuous::UndoChangesParams;
use quorate_domain::clusters::ClusterView;
use quorate_domain::clusters::space::{DefragmentParams, ReclaimSpaceParams, RepairCorruptionParams};
use quorate_domain::etcd::auth::AuthenticationParams;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationParams as Params;
use quorate_domain::operations::install::InstallMember;
use quorate_domain::operations::membership::{
    AddMemberParams, ClusterSettings, MemberParams, RemoveMemberParams, RepairParams, ReplaceMemberParams,
    SettingsParams, StartParams,
};
use quorate_domain::operations::restore::{RescueParams, RestoreInPlaceParams, RevisionBump};
use quorate_domain::operations::revert::RevertChangeParams;
use quorate_domain::operations::tls::{RenewParams, TlsParams};
use quorate_domain::operations::upgrade::UpgradeParams;
use quorate_domain::{ClusterId, HostId, MemberId, SnapshotId};

pub(super) fn start(view: &ClusterView, members: Vec<String>) -> Params {
    Params::StartMembers(StartParams { cluster: view.id.clone(), members })
}

pub(super) fn enable_authentication(cluster: &ClusterId) -> Params {
    Params::SetAuthentication(AuthenticationParams {
        cluster: cluster.clone(),
        enabled: true,
        ignore_client_checks: false,
        token: String::new(),
    })
}

pub(super) fn repair(view: &ClusterView, members: Vec<MemberId>) -> Params {
    Params::RepairDrift(RepairParams { cluster: view.id.clone(), members, token: String::new() })
}

pub(super) fn revert(view: &ClusterView, members: Vec<String>) -> Params {
    Params::RevertChange(RevertChangeParams { cluster: view.id.clone(), members, token: String::new() })
}

pub(super) fn remove(view: &ClusterView, member: MemberId) -> Params {
    Params::RemoveMember(RemoveMemberParams {
        cluster: view.id.clone(),
        member,
        skip_patroni_wait: false,
        token: String::new(),
    })
}

pub(super) fn replace(view: &ClusterView, member: MemberId, replacement: InstallMember) -> Params {
    Params::ReplaceMember(ReplaceMemberParams {
        cluster: view.id.clone(),
        member,
        replacement,
        source: None,
        download_url: String::new(),
        open_firewall: false,
        client_networks: Vec::new(),
        allow_selinux_enforcing: None,
        accept_missing_disk: false,
        token: String::new(),
    })
}

/// Only a person can declare a host powered off, so this takes no hosts.
pub(super) fn recover(view: &ClusterView) -> Params {
    Params::RescueCluster(RescueParams {
        accept_older_data: false,
        cluster: view.id.clone(),
        source: None,
        unfenced: Vec::new(),
        excluded: Vec::new(),
        urls: Vec::new(),
        bump: RevisionBump::Calculated,
        snapshot_users: false,
        disable_authentication: false,
        discard_v2_keys: false,
        token: String::new(),
    })
}

pub(super) fn restore(view: &ClusterView, snapshot: Option<SnapshotId>, loss: Option<u64>) -> Params {
    let (cluster, bump) = (view.id.clone(), RevisionBump::Calculated);
    Params::RestoreInPlace(RestoreInPlaceParams {
        cluster,
        snapshot,
        loss,
        accept_older_data: false,
        bump,
        snapshot_users: false,
        disable_authentication: false,
        discard_v2_keys: false,
        open_when_verified: false,
        token: String::new(),
    })
}

pub(super) fn undo(view: &ClusterView, loss: &DataLoss) -> Params {
    Params::UndoChanges(UndoChangesParams {
        cluster: view.id.clone(),
        from_revision: Some(JsonU64(loss.before.revision + 1)),
        to_revision: Some(JsonU64(loss.after.revision)),
        namespace: None,
        crd: None,
        replace_recreated: false,
        include_deleted_before: false,
        prefix: loss.folder.clone(),
        include_leased: false,
        only_deleted: true,
        timeline: None,
        snapshot: None,
    })
}

pub(super) fn add_members(view: &ClusterView, hosts: Vec<HostId>) -> Params {
    Params::AddMember(AddMemberParams::new(view.id.clone(), hosts))
}

pub(super) fn repair_corruption(view: &ClusterView) -> Params {
    Params::RepairCorruption(RepairCorruptionParams {
        cluster: view.id.clone(),
        members: Vec::new(),
        source: None,
        token: String::new(),
    })
}

pub(super) fn reclaim_space(view: &ClusterView) -> Params {
    Params::ReclaimSpace(ReclaimSpaceParams { cluster: view.id.clone() })
}

pub(super) fn defragment(view: &ClusterView, members: Vec<MemberId>) -> Params {
    Params::Defragment(DefragmentParams { cluster: view.id.clone(), members })
}

pub(super) fn renew_certificates(view: &ClusterView) -> Params {
    Params::RenewCertificates(RenewParams::new(view.id.clone()))
}

pub(super) fn rotate_ca(view: &ClusterView) -> Params {
    Params::RotateCa(TlsParams { cluster: view.id.clone(), token: String::new() })
}

pub(super) fn move_leader(view: &ClusterView, member: MemberId) -> Params {
    Params::MoveLeader(MemberParams { cluster: view.id.clone(), member: Some(member) })
}

pub(super) fn edit_settings(view: &ClusterView, settings: ClusterSettings) -> Params {
    Params::EditSettings(SettingsParams {
        cluster: view.id.clone(),
        settings,
        accept_low_quota: false,
        token: String::new(),
    })
}

pub(super) fn upgrade(view: &ClusterView, version: Version) -> Params {
    Params::UpgradeCluster(UpgradeParams {
        cluster: view.id.clone(),
        version,
        via: None,
        source: None,
        download_url: String::new(),
        ignore_client_checks: false,
        token: String::new(),
    })
}
