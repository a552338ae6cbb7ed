//! Where the UI starts each kind of operation.

use crate::routes;
use quorate_domain::{Action, ClusterId, MemberId, keys::Key, operation::OperationKind};

/// How a kind gets its parameters.
pub(crate) enum Start {
    /// From the path of the shared review page, which has this button.
    Review(&'static str),
    /// From a form for one member, below this path segment of the cluster.
    MemberForm(&'static str),
    /// From a form for the whole cluster.
    ClusterForm(fn(&ClusterId) -> String),
    /// From a page that is not reached through a cluster alone.
    Elsewhere,
}

/// How `kind` starts, and its name in the command palette if it is listed there.
pub(crate) fn start(kind: OperationKind) -> (Start, Option<&'static str>) {
    use OperationKind as K;
    match kind {
        K::AddMember => (Start::ClusterForm(routes::add_member), Some("add members")),
        K::EditSettings => (Start::ClusterForm(routes::cluster_settings), Some("change settings")),
        K::ImportKeys => {
            (Start::ClusterForm(|id| routes::many_keys(id, routes::Many::Import, &Key::default())), Some("import keys"))
        }
        K::RescueCluster => (Start::ClusterForm(routes::rescue), None),
        K::ShrinkCluster => (Start::ClusterForm(routes::shrink), Some("shrink")),
        K::UpgradeCluster => (Start::ClusterForm(|id| format!("/clusters/{id}/upgrade")), Some("upgrade etcd")),
        K::DowngradeCluster => (Start::ClusterForm(|id| format!("/clusters/{id}/downgrade")), None),
        K::ReplaceMember => (Start::MemberForm("replace"), None),
        K::UpdateMemberUrls => (Start::MemberForm("addresses"), None),
        K::Compact => (Start::Review("Compact"), None),
        K::Defragment => (Start::Review("Defragment"), Some("defragment")),
        K::ReclaimSpace => (Start::Review("Reclaim space"), Some("reclaim space")),
        K::RepairCorruption => (Start::Review("Repair"), None),
        K::EnableTls => (Start::Review("Enable TLS"), None),
        K::RenewCertificates => (Start::Review("Renew"), None),
        K::RotateCa => (Start::Review("Rotate"), None),
        K::FinishRemoval => (Start::Review("Finish"), None),
        K::MoveLeader => (Start::Review("Transfer leadership"), None),
        K::PromoteMember => (Start::Review("Promote"), None),
        K::RemoveMember => (Start::Review("Remove"), None),
        K::RepairDrift => (Start::Review("Repair"), None),
        K::ReturnFromRestore => (Start::Review("Revert restore"), None),
        K::RollingRestart => (Start::Review("Restart"), Some("rolling restart")),
        K::SetAuthentication => (Start::Review("Apply"), None),
        K::UninstallCluster => (Start::Review("Uninstall"), None),
        K::AdoptCluster
        | K::CopyKeys
        | K::DeleteKeys
        | K::InstallCluster
        | K::RestoreInPlace
        | K::RestoreNew
        | K::RotateSshKey => (Start::Elsewhere, None),
    }
}

/// The page that starts `kind` for one member, or for all.
pub(crate) fn path(id: &ClusterId, kind: OperationKind, member: Option<MemberId>) -> String {
    let member = member.map_or_else(|| "all".to_owned(), |id| id.to_string());
    match start(kind).0 {
        Start::Review(_) => format!("/clusters/{id}/change/{}/{member}", kind.name()),
        Start::MemberForm(segment) => format!("/clusters/{id}/{segment}/{member}"),
        Start::ClusterForm(path) => path(id),
        Start::Elsewhere => routes::cluster(id),
    }
}

/// The permission for which the UI offers `kind`.
pub(crate) fn permission(kind: OperationKind) -> Action {
    let traits = kind.traits();
    if traits.changes_keys { Action::WriteKeys } else { traits.class.action() }
}
