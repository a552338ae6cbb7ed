//! The table of operation kinds. A row has all properties of its kind, and no column has a default.
//!
//! The planner, authorization and the UI match on these enums without a wildcard, so a new kind does not compile until
//! each of them handles it.

pub(crate) mod properties;

pub use properties::{Access, Changes, Disruption, KindProperties, Outage, Outcome, Replaces};

use crate::backups::continuous::UndoChangesParams;
use crate::backups::snapshots::RecoverySource;
use crate::clusters::space::{CompactParams, DefragmentParams, ReclaimSpaceParams, RepairCorruptionParams};
use crate::etcd::auth::AuthenticationParams;
use crate::hosts::ssh_key::RotateSshKeyParams;
use crate::ids::{HostId, SnapshotId};
use crate::keys::{CopyKeysParams, DeleteKeysParams, ImportKeysParams, ImportMode};
use crate::operations::acceptance::ACCEPT;
use crate::operations::adopt::AdoptParams;
use crate::operations::cleanup::CleanUpParams;
use crate::operations::host_maintenance::{MaintainHostParams, RebootHostsParams};
use crate::operations::host_task::FinishRemovalParams;
use crate::operations::install::{InstallMember, InstallParams};
use crate::operations::membership::{
    AddMemberParams, MemberParams, RemoveMemberParams, RepairParams, ReplaceMemberParams, RestartParams,
    SettingsParams, ShrinkParams, StartParams, UninstallParams, UpdateUrlsParams,
};
use crate::operations::moves::{MoveDataParams, MoveMembersParams};
use crate::operations::plan::OperationClass;
use crate::operations::restore::{RescueParams, RestoreInPlaceParams, RestoreNewParams, RevertRestoreParams};
use crate::operations::revert::RevertChangeParams;
use crate::operations::tls::{RenewParams, TlsParams};
use crate::operations::upgrade::UpgradeParams;
use properties::{Claim, Layouts, Repairs, Versions};
use serde::Deserialize;
use serde_json::Value;

// The columns have separate methods, so that the WebAssembly contains only those that pages read.
macro_rules! kinds {
    ($(
        $kind:ident($params:ident) = $name:literal, $label:literal,
        class: $class:ident, version: $version:literal, manual: $manual:literal,
        replaces: $replaces:ident, disruption: $disruption:ident, outage: $outage:ident,
        claim: $claim:ident, repairs: $repairs:ident,
        access: $access:ident, layouts: $layouts:ident, etcd: $etcd:ident, outcome: $outcome:ident, changes: $changes:ident;
    )+) => {
        /// A kind of operation.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum OperationKind {
            $(#[doc = $label] $kind,)+
        }

        /// A kind with its parameters.
        #[derive(Clone, Debug)]
        pub enum OperationParams {
            $(#[doc = $label] $kind($params),)+
        }

        impl OperationKind {
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            /// The name in the API and the database.
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)+ }
            }

            /// The heading in the UI.
            pub fn label(self) -> &'static str {
                match self { $(Self::$kind => $label,)+ }
            }

            pub fn properties(self) -> KindProperties {
                match self {
                    $(Self::$kind => const { KindProperties::new(OperationClass::$class, $version, Replaces::$replaces) },)+
                }
            }

            pub(crate) fn manual_section(self) -> &'static str {
                match self { $(Self::$kind => $manual,)+ }
            }

            pub fn replaces(self) -> Replaces {
                match self { $(Self::$kind => Replaces::$replaces,)+ }
            }

            pub fn disruption(self) -> Disruption {
                match self { $(Self::$kind => Disruption::$disruption,)+ }
            }

            pub fn outage(self) -> Outage {
                match self { $(Self::$kind => Outage::$outage,)+ }
            }

            pub fn outcome(self) -> Outcome {
                match self { $(Self::$kind => Outcome::$outcome,)+ }
            }

            pub fn changes(self) -> Changes {
                match self { $(Self::$kind => Changes::$changes,)+ }
            }

            fn claim(self) -> Claim {
                match self { $(Self::$kind => Claim::$claim,)+ }
            }

            pub(crate) fn repairs(self) -> Repairs {
                match self { $(Self::$kind => Repairs::$repairs,)+ }
            }

            pub fn access(self) -> Access {
                match self { $(Self::$kind => Access::$access,)+ }
            }

            pub(crate) fn layouts(self) -> Layouts {
                match self { $(Self::$kind => Layouts::$layouts,)+ }
            }

            pub(crate) fn etcd_versions(self) -> Versions {
                match self { $(Self::$kind => Versions::$etcd,)+ }
            }

            /// Deserializes the parameters for this kind, apart from the [accepted checks](ACCEPT).
            pub fn params(self, json: &Value) -> Result<OperationParams, serde_json::Error> {
                let mut json = json.clone();
                if let Some(fields) = json.as_object_mut().filter(|_| !self.takes_hosts_down()) {
                    fields.remove(ACCEPT);
                }
                match self { $(Self::$kind => $params::deserialize(&json).map(OperationParams::$kind),)+ }
            }

            /// The name of the schema of this kind's parameters.
            #[cfg(feature = "openapi")]
            pub fn params_schema(self) -> std::borrow::Cow<'static, str> {
                match self { $(Self::$kind => <$params as utoipa::ToSchema>::name(),)+ }
            }

            /// The OpenAPI schemas of all parameter types, and a schema `OperationKind` that maps each name to its
            /// type.
            #[cfg(feature = "openapi")]
            pub fn schemas() -> Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)> {
                use utoipa::{PartialSchema, ToSchema, openapi::{ObjectBuilder, Type}};
                let table = [$(format!("- `{}`: `{}`\n", $name, $params::name())),+].concat();
                let kinds = ObjectBuilder::new().schema_type(Type::String).enum_values(Some([$($name),+]));
                let kinds = kinds.description(Some(format!("The kinds of operations and their parameters:\n\n{table}")));
                let mut schemas = vec![("OperationKind".to_owned(), kinds.into())];
                $(
                    schemas.push(($params::name().into_owned(), $params::schema()));
                    $params::schemas(&mut schemas);
                )+
                schemas
            }
        }

        impl OperationParams {
            pub fn kind(&self) -> OperationKind {
                match self { $(Self::$kind(_) => OperationKind::$kind,)+ }
            }

            pub fn to_json(&self) -> Value {
                match self { $(Self::$kind(params) => serde_json::json!(params),)+ }
            }
        }
    };
}

kinds! {
    AddMember(AddMemberParams) = "add_member", "Add members",
        class: Dangerous, version: 1, manual: "membership#add-members",
        replaces: Nothing, disruption: None, outage: Member, claim: Member, repairs: Nothing,
        access: ConfigurePeers, layouts: Any, etcd: Managed, outcome: Members, changes: EtcdAndFirewall;

    AdoptCluster(AdoptParams) = "adopt_cluster", "Adopt a cluster",
        class: Dangerous, version: 1, manual: "clusters#adopt-a-cluster",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Etcd;

    CleanUp(CleanUpParams) = "clean_up", "Clean up",
        class: Dangerous, version: 1, manual: "cleanup",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Host, repairs: DiskSpace,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Etcd;

    Compact(CompactParams) = "compact", "Compact history",
        class: Guarded, version: 1, manual: "maintenance#compact",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    CopyKeys(CopyKeysParams) = "copy_keys", "Copy keys",
        class: Guarded, version: 1, manual: "keys#bulk-operations",
        replaces: Keys, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    Defragment(DefragmentParams) = "defragment", "Defragment",
        class: Guarded, version: 1, manual: "maintenance#defragment",
        replaces: Nothing, disruption: None, outage: Member, claim: Member, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Members, changes: Nothing;

    DeleteKeys(DeleteKeysParams) = "delete_keys", "Delete keys",
        class: Guarded, version: 1, manual: "keys#bulk-operations",
        replaces: Keys, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    DowngradeCluster(UpgradeParams) = "downgrade_cluster", "Downgrade etcd",
        class: Dangerous, version: 1, manual: "upgrades#downgrade",
        replaces: Binary, disruption: Restarts, outage: Member, claim: Host, repairs: Nothing,
        access: ConfigureAll, layouts: Units, etcd: Managed, outcome: Members, changes: Etcd;

    EditSettings(SettingsParams) = "edit_settings", "Change settings",
        class: Dangerous, version: 1, manual: "clusters#change-settings",
        replaces: Nothing, disruption: Restarts, outage: Member, claim: Member, repairs: Nothing,
        access: ConfigureAll, layouts: Any, etcd: Managed, outcome: Members, changes: Etcd;

    EnableTls(TlsParams) = "enable_tls", "Enable TLS",
        class: Dangerous, version: 1, manual: "tls#enable-tls",
        replaces: Ca, disruption: Restarts, outage: Member, claim: Host, repairs: Nothing,
        access: ConfigureAll, layouts: Units, etcd: Managed, outcome: Members, changes: Etcd;

    FinishRemoval(FinishRemovalParams) = "finish_removal", "Finish a removal",
        class: Dangerous, version: 1, manual: "membership#remove-a-member",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Etcd;

    ImportKeys(ImportKeysParams) = "import_keys", "Import keys",
        class: Guarded, version: 1, manual: "keys#bulk-operations",
        replaces: Keys, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    InstallCluster(InstallParams) = "install_cluster", "Install a cluster",
        class: Dangerous, version: 2, manual: "clusters#install-a-cluster",
        replaces: Nothing, disruption: ClusterDown, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Members, changes: EtcdAndFirewall;

    MaintainHost(MaintainHostParams) = "maintain_host", "Lock a host for maintenance",
        class: Guarded, version: 1, manual: "reboots#patch-with-your-own-tools",
        replaces: Nothing, disruption: HostsDown, outage: Boot, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Anything;

    MoveData(MoveDataParams) = "move_data", "Move the data",
        class: Dangerous, version: 1, manual: "moving#move-the-data-to-another-disk",
        replaces: Nothing, disruption: Restarts, outage: Member, claim: Host, repairs: Nothing,
        access: ConfigureSelected, layouts: Units, etcd: Managed, outcome: Members, changes: EtcdAndMounts;

    MoveLeader(MemberParams) = "move_leader", "Transfer leadership",
        class: Guarded, version: 1, manual: "membership#transfer-leadership",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: Nothing,
        access: None, layouts: Any, etcd: Managed, outcome: Members, changes: Nothing;

    MoveMembers(MoveMembersParams) = "move_members", "Move to other hosts",
        class: Dangerous, version: 1, manual: "moving#move-to-other-hosts",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: Nothing,
        access: ConfigurePeers, layouts: Units, etcd: Managed, outcome: Members, changes: EtcdAndFirewall;

    PromoteMember(MemberParams) = "promote_member", "Promote a learner",
        class: Guarded, version: 1, manual: "membership#add-members",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: Nothing,
        access: None, layouts: Any, etcd: Managed, outcome: Members, changes: Etcd;

    RebootHosts(RebootHostsParams) = "reboot_hosts", "Reboot hosts",
        class: Dangerous, version: 1, manual: "reboots#reboot-hosts",
        replaces: Nothing, disruption: HostsDown, outage: Boot, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Members, changes: Anything;

    ReclaimSpace(ReclaimSpaceParams) = "reclaim_space", "Reclaim space",
        class: Guarded, version: 1, manual: "maintenance#reclaim-space",
        replaces: Nothing, disruption: None, outage: Member, claim: Member, repairs: InPlace,
        access: None, layouts: Any, etcd: Any, outcome: Writable, changes: Nothing;

    RemoveMember(RemoveMemberParams) = "remove_member", "Remove a member",
        class: Dangerous, version: 1, manual: "membership#remove-a-member",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: ByRemoval,
        access: StopIfPossible, layouts: Any, etcd: Managed, outcome: Members, changes: EtcdAndFirewall;

    RenewCertificates(RenewParams) = "renew_certificates", "Renew certificates",
        class: Dangerous, version: 1, manual: "tls#renew-certificates",
        replaces: Certificates, disruption: None, outage: Transfer, claim: Host, repairs: Certificates,
        access: ConfigureAll, layouts: UnitsAndPods, etcd: Managed, outcome: Repaired, changes: Etcd;

    RepairCorruption(RepairCorruptionParams) = "repair_corruption", "Repair corruption",
        class: Dangerous, version: 1, manual: "maintenance#repair-corruption",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: ByRemoval,
        access: ConfigureSelected, layouts: Any, etcd: Any, outcome: Writable, changes: Etcd;

    RepairDrift(RepairParams) = "repair_drift", "Repair the configuration",
        class: Dangerous, version: 1, manual: "clusters#change-settings",
        replaces: Nothing, disruption: None, outage: Member, claim: Host, repairs: InPlace,
        access: ConfigureSelected, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    ReplaceMember(ReplaceMemberParams) = "replace_member", "Replace a member",
        class: Dangerous, version: 1, manual: "membership#replace-a-member",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: ByRemoval,
        access: ConfigurePeers, layouts: Any, etcd: Managed, outcome: Members, changes: EtcdAndFirewall;

    RescueCluster(RescueParams) = "rescue_cluster", "Recover from quorum loss",
        class: Dangerous, version: 1, manual: "disaster-recovery#recover-from-quorum-loss",
        replaces: Data, disruption: ClusterDown, outage: User, claim: Member, repairs: Quorum,
        access: ConfigureSurvivors, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    RestoreInPlace(RestoreInPlaceParams) = "restore_in_place", "Restore a snapshot",
        class: Dangerous, version: 1, manual: "disaster-recovery#restore-in-place",
        replaces: Data, disruption: ClusterDown, outage: User, claim: Member, repairs: Nothing,
        access: ConfigureAll, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    RestoreNew(RestoreNewParams) = "restore_new", "Restore to a new cluster",
        class: Dangerous, version: 1, manual: "disaster-recovery#restore-to-a-new-cluster",
        replaces: Data, disruption: ClusterDown, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Members, changes: EtcdAndFirewall;

    ReturnFromRestore(RevertRestoreParams) = "return_from_restore", "Revert a restore",
        class: Dangerous, version: 1, manual: "disaster-recovery#restore-in-place",
        replaces: Data, disruption: ClusterDown, outage: Cluster, claim: Member, repairs: Nothing,
        access: ConfigureAll, layouts: Units, etcd: Managed, outcome: Repaired, changes: Etcd;

    RevertChange(RevertChangeParams) = "revert_change", "Revert the change",
        class: Dangerous, version: 1, manual: "troubleshooting#revert-the-change",
        replaces: Nothing, disruption: None, outage: Member, claim: Host, repairs: InPlace,
        access: ConfigureSelected, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    RollingRestart(RestartParams) = "rolling_restart", "Restart members",
        class: Dangerous, version: 1, manual: "membership#restart-members",
        replaces: Nothing, disruption: Restarts, outage: Member, claim: Member, repairs: Nothing,
        access: ControlSelected, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    RotateCa(TlsParams) = "rotate_ca", "Rotate the CA",
        class: Dangerous, version: 1, manual: "tls#rotate-the-ca",
        replaces: Ca, disruption: Restarts, outage: Member, claim: Host, repairs: Certificates,
        access: ConfigureAll, layouts: Units, etcd: Managed, outcome: Repaired, changes: Etcd;

    RotateSshKey(RotateSshKeyParams) = "rotate_ssh_key", "Rotate the SSH key",
        class: Dangerous, version: 1, manual: "hosts#ssh-keys",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    SetAuthentication(AuthenticationParams) = "set_authentication", "Change etcd authentication",
        class: Dangerous, version: 1, manual: "etcd-users#enable-authentication",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Members, changes: Etcd;

    ShrinkCluster(ShrinkParams) = "shrink_cluster", "Shrink a cluster",
        class: Dangerous, version: 1, manual: "membership#remove-a-member",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: Nothing,
        access: StopIfPossible, layouts: Any, etcd: Managed, outcome: Members, changes: EtcdAndFirewall;

    StartMembers(StartParams) = "start_members", "Start members",
        class: Dangerous, version: 1, manual: "troubleshooting#etcd-does-not-start",
        replaces: Nothing, disruption: None, outage: Transfer, claim: Member, repairs: InPlace,
        access: ControlSelected, layouts: Any, etcd: Managed, outcome: Repaired, changes: Etcd;

    UndoChanges(UndoChangesParams) = "undo_changes", "Undo changes",
        class: Guarded, version: 1, manual: "point-in-time#undo-changes",
        replaces: Keys, disruption: None, outage: Transfer, claim: Host, repairs: Nothing,
        access: None, layouts: Any, etcd: Any, outcome: Steps, changes: Nothing;

    UninstallCluster(UninstallParams) = "uninstall_cluster", "Uninstall a cluster",
        class: Dangerous, version: 2, manual: "clusters#remove-a-cluster",
        replaces: Nothing, disruption: ClusterDown, outage: Permanent, claim: Member, repairs: Nothing,
        access: StopIfPossible, layouts: Any, etcd: Any, outcome: Members, changes: Etcd;

    UpdateMemberUrls(UpdateUrlsParams) = "update_member_urls", "Change the URLs of a member",
        class: Dangerous, version: 1, manual: "membership#change-a-members-urls",
        replaces: Nothing, disruption: Restarts, outage: Member, claim: Host, repairs: Nothing,
        access: ConfigureSelected, layouts: Units, etcd: Managed, outcome: Members, changes: Etcd;

    UpgradeCluster(UpgradeParams) = "upgrade_cluster", "Upgrade etcd",
        class: Dangerous, version: 1, manual: "upgrades",
        replaces: Binary, disruption: Restarts, outage: Member, claim: Host, repairs: Nothing,
        access: ConfigureAll, layouts: Units, etcd: Any, outcome: Members, changes: Etcd;
}

impl OperationKind {
    /// Returns the kind with this name, or `None` if the name is unknown. An operation that a later console release
    /// stored can have an unknown kind.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Whether this kind repairs a fault by giving up a member's data.
    pub fn is_destructive_repair(self) -> bool {
        matches!(self.repairs(), Repairs::ByRemoval | Repairs::Quorum)
    }

    pub fn takes_hosts_down(self) -> bool {
        self.disruption() == Disruption::HostsDown
    }

    /// Whether the operation can run while another cluster on the same hosts has an operation.
    pub fn can_run_on_shared_hosts(self) -> bool {
        self.claim() == Claim::Member
    }
}

/// The hosts and the snapshot that an operation's parameters refer to. The caller must be authorized for all of them
/// before the planner accesses any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReferencedResources<'a> {
    pub hosts: Vec<&'a HostId>,
    /// The snapshot to restore or read.
    pub snapshot: Option<&'a SnapshotId>,
}

impl OperationParams {
    /// The hosts and the snapshot that these parameters refer to.
    pub fn references(&self) -> ReferencedResources<'_> {
        fn hosts_of(members: &[InstallMember]) -> Vec<&HostId> {
            members.iter().map(|member| &member.host).collect()
        }
        let (hosts, snapshot) = match self {
            Self::AddMember(params) => (hosts_of(&params.members), None),
            Self::AdoptCluster(params) => (params.host.iter().collect(), None),
            Self::InstallCluster(params) => (hosts_of(&params.members), None),
            Self::MaintainHost(params) => (vec![&params.host], None),
            Self::MoveMembers(params) => (hosts_of(&params.members), None),
            Self::RebootHosts(params) => (params.hosts.iter().collect(), None),
            Self::ReplaceMember(params) => (vec![&params.replacement.host], None),
            Self::RestoreInPlace(params) => (Vec::new(), params.snapshot.as_ref()),
            Self::RestoreNew(params) => (hosts_of(&params.install.members), params.snapshot.as_ref()),
            Self::UndoChanges(params) => (Vec::new(), params.snapshot.as_ref()),
            Self::RescueCluster(params) => {
                let (source, snapshot) = match &params.source {
                    Some(RecoverySource::Survivor { host } | RecoverySource::Database { host }) => (Some(host), None),
                    Some(RecoverySource::Snapshot { snapshot }) => (None, Some(snapshot)),
                    Some(RecoverySource::Log) | None => (None, None),
                };
                (params.unfenced.iter().chain(&params.excluded).chain(source).collect(), snapshot)
            }
            Self::CleanUp(_)
            | Self::Compact(_)
            | Self::CopyKeys(_)
            | Self::Defragment(_)
            | Self::DeleteKeys(_)
            | Self::DowngradeCluster(_)
            | Self::EditSettings(_)
            | Self::EnableTls(_)
            | Self::FinishRemoval(_)
            | Self::ImportKeys(_)
            | Self::MoveData(_)
            | Self::MoveLeader(_)
            | Self::PromoteMember(_)
            | Self::ReclaimSpace(_)
            | Self::RemoveMember(_)
            | Self::RenewCertificates(_)
            | Self::RepairCorruption(_)
            | Self::RepairDrift(_)
            | Self::ReturnFromRestore(_)
            | Self::RevertChange(_)
            | Self::RollingRestart(_)
            | Self::RotateCa(_)
            | Self::RotateSshKey(_)
            | Self::SetAuthentication(_)
            | Self::ShrinkCluster(_)
            | Self::StartMembers(_)
            | Self::UninstallCluster(_)
            | Self::UpdateMemberUrls(_)
            | Self::UpgradeCluster(_) => (Vec::new(), None),
        };
        ReferencedResources { hosts, snapshot }
    }

    /// Whether the operation deletes or overwrites keys in bulk. True for every kind that changes keys, except for a
    /// copy or import that skips existing keys.
    pub fn destroys_keys(&self) -> bool {
        match self {
            Self::CopyKeys(CopyKeysParams { mode, .. }) | Self::ImportKeys(ImportKeysParams { mode, .. }) => {
                *mode != ImportMode::Skip
            }
            other => other.kind().properties().changes_keys,
        }
    }
}

impl OperationKind {
    /// The permission that decides who is offered this kind.
    pub fn permission(self) -> crate::Action {
        match self {
            Self::UndoChanges => crate::Action::ReadSnapshots,
            _ if self.properties().changes_keys => crate::Action::WriteKeys,
            _ => self.properties().class.action(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use serde_json::json;

    #[test]
    fn operation_kind_names_round_trip() {
        for kind in OperationKind::ALL {
            assert_eq!(OperationKind::parse(kind.name()), Some(*kind));
        }
    }

    #[test]
    fn cluster_token_parameter_is_not_mistaken_for_a_host_id() {
        let [a, b, c, name] = [1, 2, 3, 4].map(|n| HostId::from_random([n; 10]));
        let source = json!({"from": "database", "host": c});
        let json = json!({"cluster": ClusterId::from_random([1; 10]), "unfenced": [a], "left_out": [b], "way": source, "token": name});
        let params = OperationKind::RescueCluster.params(&json).expect("valid");
        assert_eq!(params.references(), ReferencedResources { hosts: vec![&a, &b, &c], snapshot: None });
    }
}
