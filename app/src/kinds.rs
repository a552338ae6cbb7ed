//! The UI entry point for each kind of operation.

use crate::routes;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::ScopeKind;
use quorate_domain::operations::OperationKind;
use quorate_domain::{ClusterId, MemberId};

/// The type of page that collects the parameters of an operation kind.
pub(crate) enum EntryPoint {
    /// The shared review page, which takes the parameters from its path. The string is the start button's label.
    Review(&'static str),
    /// A form for one member, under this path segment of the cluster.
    MemberForm(&'static str),
    /// A form for the entire cluster. The function returns the form's path.
    ClusterForm(fn(&ClusterId) -> String),
    /// The operation starts on a page whose path needs more than a cluster ID.
    OtherPage,
}

/// Returns the page that starts `kind`, and the kind's label in the command palette if it is listed there.
pub(crate) fn entry_point(kind: OperationKind) -> (EntryPoint, Option<&'static str>) {
    use OperationKind as K;
    match kind {
        K::AddMember => (EntryPoint::ClusterForm(routes::add_member), Some("add members")),
        K::CleanUp => (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/cleanup")), Some("clean up")),
        K::EditSettings => (EntryPoint::ClusterForm(routes::cluster_settings), Some("change settings")),
        K::ImportKeys => (
            EntryPoint::ClusterForm(|id| routes::bulk_keys(id, routes::BulkKeyPage::Import, &Key::default())),
            Some("import keys"),
        ),
        K::MoveData => (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/move-data")), Some("move the data")),
        K::MoveMembers => (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/move")), Some("move to other hosts")),
        K::RescueCluster => (EntryPoint::ClusterForm(routes::rescue), Some("recover from quorum loss")),
        K::RestoreInPlace => {
            (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/restore")), Some("restore a snapshot"))
        }
        K::ShrinkCluster => (EntryPoint::ClusterForm(routes::shrink), Some("shrink")),
        K::UpgradeCluster => (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/upgrade")), Some("upgrade etcd")),
        K::DowngradeCluster => {
            (EntryPoint::ClusterForm(|id| format!("/clusters/{id}/downgrade")), Some("downgrade etcd"))
        }
        K::ReplaceMember => (EntryPoint::MemberForm("replace"), None),
        K::UpdateMemberUrls => (EntryPoint::MemberForm("addresses"), None),
        K::Compact => (EntryPoint::Review("Compact"), None),
        K::Defragment => (EntryPoint::Review("Defragment"), Some("defragment")),
        K::ReclaimSpace => (EntryPoint::Review("Reclaim space"), Some("reclaim space")),
        K::RepairCorruption => (EntryPoint::Review("Repair"), None),
        K::EnableTls => (EntryPoint::Review("Enable TLS"), Some("enable TLS")),
        K::RenewCertificates => (EntryPoint::Review("Renew"), Some("renew certificates")),
        K::RotateCa => (EntryPoint::Review("Rotate"), Some("rotate the CA")),
        K::FinishRemoval => (EntryPoint::Review("Finish"), None),
        K::MaintainHost => (EntryPoint::Review("Begin maintenance"), None),
        K::RebootHosts => (EntryPoint::Review("Reboot"), Some("reboot hosts")),
        K::MoveLeader => (EntryPoint::Review("Transfer leadership"), None),
        K::PromoteMember => (EntryPoint::Review("Promote"), None),
        K::RemoveMember => (EntryPoint::Review("Remove"), None),
        K::RepairDrift => (EntryPoint::Review("Repair"), None),
        K::ReturnFromRestore => (EntryPoint::Review("Revert restore"), None),
        K::RevertChange => (EntryPoint::Review("Revert"), Some("revert the change")),
        K::RollingRestart => (EntryPoint::Review("Restart"), Some("rolling restart")),
        K::SetAuthentication => (EntryPoint::Review("Apply"), None),
        K::StartMembers => (EntryPoint::Review("Start"), Some("start stopped members")),
        K::UndoChanges => (EntryPoint::Review("Undo changes"), None),
        K::UninstallCluster => (EntryPoint::Review("Uninstall"), Some("uninstall")),
        K::AdoptCluster | K::CopyKeys | K::DeleteKeys | K::InstallCluster | K::RestoreNew | K::RotateSshKey => {
            (EntryPoint::OtherPage, None)
        }
    }
}

/// Returns the path of the page that starts `kind` for one member, or for all members.
pub(crate) fn path(id: &ClusterId, kind: OperationKind, member: Option<MemberId>) -> String {
    let member = member.map_or_else(|| "all".to_owned(), |id| id.to_string());
    match entry_point(kind).0 {
        EntryPoint::Review(_) => change_path(id, kind, &member),
        EntryPoint::MemberForm(segment) => format!("/clusters/{id}/{segment}/{member}"),
        EntryPoint::ClusterForm(path) => path(id),
        EntryPoint::OtherPage => routes::cluster(id),
    }
}

pub(crate) fn change_path(id: &ClusterId, kind: OperationKind, subject: &str) -> String {
    format!("/clusters/{id}/change/{}/{subject}", kind.name())
}

/// Returns the kind that the wizard form at `path` starts.
pub(crate) fn kind_for_wizard_path(path: &str) -> Option<OperationKind> {
    use OperationKind as K;
    let mut segments = path.split('/').skip(2);
    // The wizard's name follows the ID of its cluster or snapshot, if it has one.
    let first = segments.next()?;
    Some(match segments.next().filter(|name| !name.is_empty()).unwrap_or(first) {
        "add-member" => K::AddMember,
        "addresses" => K::UpdateMemberUrls,
        "adopt" => K::AdoptCluster,
        "cleanup" => K::CleanUp,
        "copy-keys" => K::CopyKeys,
        "delete-keys" => K::DeleteKeys,
        "downgrade" => K::DowngradeCluster,
        "import-keys" => K::ImportKeys,
        "install" => K::InstallCluster,
        "move" => K::MoveMembers,
        "move-data" => K::MoveData,
        "replace" => K::ReplaceMember,
        "rescue" => K::RescueCluster,
        "restore" => K::RestoreInPlace,
        "restore-new" => K::RestoreNew,
        "settings" => K::EditSettings,
        "shrink" => K::ShrinkCluster,
        "upgrade" => K::UpgradeCluster,
        _ => return None,
    })
}

/// Returns the path of the page that reviews the plan of `kind` with these parameters.
pub(crate) fn review_path(id: &ClusterId, kind: OperationKind, params: &serde_json::Value) -> String {
    format!("/clusters/{id}/change/{}/all?params={}", kind.name(), routes::escape(&params.to_string()))
}

/// Whether the parameters of an undo name a Kubernetes namespace or CRD.
pub(crate) fn restores_objects(params: &serde_json::Value) -> bool {
    ScopeKind::ALL.iter().any(|scope| params[scope.parameter()].is_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::SnapshotId;

    #[test]
    fn each_wizard_url_maps_back_to_its_operation_kind() {
        use OperationKind as K;
        let (id, snapshot) = (ClusterId::from_random([1; 10]), SnapshotId::from_random([2; 10]));
        for &kind in K::ALL {
            let url = match (kind, entry_point(kind).0) {
                (K::RotateSshKey, _) | (_, EntryPoint::Review(_)) => continue,
                (K::AdoptCluster, _) => routes::ADOPT.to_owned(),
                (K::InstallCluster, _) => routes::INSTALL.to_owned(),
                (K::CopyKeys, _) => routes::bulk_keys(&id, routes::BulkKeyPage::Copy, &Key::default()),
                (K::DeleteKeys, _) => routes::bulk_keys(&id, routes::BulkKeyPage::Delete, &Key::default()),
                (K::RestoreNew, _) => routes::restore_new(&snapshot),
                _ => path(&id, kind, None),
            };
            assert_eq!(kind_for_wizard_path(url.split('?').next().unwrap()), Some(kind), "{url}");
        }
    }
}
