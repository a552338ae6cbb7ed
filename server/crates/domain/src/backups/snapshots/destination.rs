//! Chooses the storage for a file whose request names none.

use super::Vault;
use crate::ids::VaultId;

/// Why the console needs storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoragePurpose {
    ManualSnapshot,
    NewSchedule,
    ContinuousBackup,
    ConsoleBackup,
    Upload,
    /// A copy of the data that an operation is about to change.
    SafetySnapshot,
    /// A snapshot that is built from the log in `source`, in order to be restored.
    PointInTime {
        source: VaultId,
    },
}

impl StoragePurpose {
    /// Whether other storage may stand in for a default that fails. Only a restore or recovery justifies that: a
    /// routine backup must fail and alert, instead of moving to storage that may be local and unencrypted.
    pub fn allows_fallback(&self) -> bool {
        matches!(self, Self::Upload | Self::SafetySnapshot | Self::PointInTime { .. })
    }
}

/// Returns the storage locations to try, in order. `vaults` is sorted oldest first. If no default was chosen, the
/// oldest storage is the default, or the source of a point-in-time snapshot.
pub fn rank_destinations<'a>(
    vaults: &'a [Vault],
    cluster_default: Option<&VaultId>,
    purpose: &StoragePurpose,
) -> Vec<&'a Vault> {
    let source = match purpose {
        StoragePurpose::PointInTime { source } => Some(source),
        _ => None,
    };
    let chosen = vaults.iter().find(|vault| vault.is_default).map(|vault| &vault.id);
    let default = chosen.or(source).or(vaults.first().map(|vault| &vault.id));

    let mut ranked: Vec<&Vault> = vaults.iter().collect();
    if source.is_some() {
        ranked.retain(|vault| !vault.is_write_only());
    }
    // A default stays first despite a problem, which may be out of date.
    ranked.sort_by_key(|vault| {
        let id = Some(&vault.id);
        (id != cluster_default, id != default, !vault.problem.is_empty(), vault.recipient.is_none())
    });
    // A restore reads the current users from its safety snapshot. That is no reason to leave the snapshot unencrypted.
    if *purpose == StoragePurpose::SafetySnapshot
        && let Some(first) = ranked.iter().position(|vault| vault.is_write_only())
        && let Some(offset) = ranked[first..].iter().position(|vault| vault.recipient.is_some() && vault.has_identity)
    {
        ranked[first..=first + offset].rotate_right(1);
    }
    if !purpose.allows_fallback() {
        ranked.truncate(1);
    }
    ranked
}

/// The storage whose recipient also applies to the `local` storage in the data directory, which is its fallback: the
/// console's default if that is encrypted, or else the oldest encrypted default of a cluster.
pub fn encrypted_default<'a>(
    vaults: &'a [Vault],
    cluster_defaults: &[VaultId],
    local: &[VaultId],
) -> Option<&'a Vault> {
    let of_clusters = vaults.iter().filter(|vault| cluster_defaults.contains(&vault.id));
    let mut defaults = rank_destinations(vaults, None, &StoragePurpose::ConsoleBackup).into_iter().chain(of_clusters);
    defaults.find(|vault| vault.recipient.is_some() && !local.contains(&vault.id))
}

#[cfg(test)]
mod tests {
    use super::StoragePurpose as P;
    use super::*;

    fn id(n: u8) -> VaultId {
        VaultId::from_random([n; 10])
    }

    fn vaults() -> [Vault; 3] {
        [0, 1, 2].map(|n| Vault { id: id(n), name: n.to_string(), ..crate::fixtures::vault() })
    }

    fn order(vaults: &[Vault], cluster_default: Option<u8>, purpose: &P) -> String {
        let ranked = rank_destinations(vaults, cluster_default.map(id).as_ref(), purpose);
        ranked.iter().map(|vault| vault.name.as_str()).collect()
    }

    #[test]
    fn oldest_storage_ranks_like_a_chosen_default() {
        let mut implicit = vaults();
        implicit[0].problem = "its disk is gone".into();
        let mut chosen = implicit.clone();
        chosen[0].is_default = true;
        for purpose in
            [P::ManualSnapshot, P::NewSchedule, P::ContinuousBackup, P::ConsoleBackup, P::Upload, P::SafetySnapshot]
        {
            for cluster_default in [None, Some(2)] {
                let expected = order(&chosen, cluster_default, &purpose);
                assert_eq!(order(&implicit, cluster_default, &purpose), expected, "{purpose:?}");
            }
        }
        assert_eq!(order(&implicit, None, &P::PointInTime { source: id(1) }), "120");
    }

    #[test]
    fn routine_backups_never_leave_a_failing_default() {
        let mut vaults = vaults();
        (vaults[2].is_default, vaults[2].problem) = (true, "unreachable".into());
        for purpose in [P::ManualSnapshot, P::NewSchedule, P::ContinuousBackup, P::ConsoleBackup] {
            assert_eq!(order(&vaults, None, &purpose), "2", "{purpose:?}");
            assert_eq!(order(&vaults, Some(1), &purpose), "1", "{purpose:?}");
        }
    }

    #[test]
    fn fallback_prefers_working_and_then_encrypted_storage() {
        let mut vaults = vaults();
        vaults[2].is_default = true;
        assert_eq!(order(&vaults, None, &P::Upload), "201");
        assert_eq!(order(&vaults, Some(1), &P::SafetySnapshot), "120");
        vaults[1].recipient = Some("age1".into());
        assert_eq!(order(&vaults, None, &P::SafetySnapshot), "210");
        vaults[1].problem = "unreachable".into();
        assert_eq!(order(&vaults, None, &P::SafetySnapshot), "201");
    }

    #[test]
    fn safety_snapshot_prefers_storage_that_the_console_can_decrypt_but_stays_encrypted() {
        let mut vaults = vaults();
        (vaults[2].is_default, vaults[2].recipient) = (true, Some("age1".into()));
        assert_eq!(order(&vaults, None, &P::SafetySnapshot), "201");
        (vaults[0].recipient, vaults[0].has_identity) = (Some("age1".into()), true);
        assert_eq!(order(&vaults, None, &P::SafetySnapshot), "021");
        assert_eq!(order(&vaults, Some(1), &P::SafetySnapshot), "102");
        assert_eq!(order(&vaults, None, &P::Upload), "201");
        vaults[2].has_identity = true;
        assert_eq!(order(&vaults, None, &P::SafetySnapshot), "201");
    }

    #[test]
    fn local_storage_follows_the_default_of_the_console_before_that_of_a_cluster() {
        let mut vaults = vaults();
        vaults.iter_mut().for_each(|vault| vault.recipient = Some("age1".into()));
        let source = |vaults: &[Vault], of_clusters: &[VaultId]| {
            encrypted_default(vaults, of_clusters, &[id(0)]).map(|vault| vault.id.clone())
        };
        assert_eq!(source(&vaults, &[]), None);
        assert_eq!(source(&vaults, &[id(2), id(1)]), Some(id(1)));
        vaults[2].is_default = true;
        assert_eq!(source(&vaults, &[id(1)]), Some(id(2)));
        vaults[2].recipient = None;
        assert_eq!((source(&vaults, &[]), source(&vaults, &[id(1)])), (None, Some(id(1))));
    }

    #[test]
    fn point_in_time_snapshot_avoids_storage_that_the_console_cannot_decrypt() {
        let (mut vaults, purpose) = (vaults(), P::PointInTime { source: id(0) });
        (vaults[2].is_default, vaults[2].recipient) = (true, Some("age1".into()));
        assert_eq!(order(&vaults, None, &purpose), "01");
        vaults[2].has_identity = true;
        assert_eq!(order(&vaults, None, &purpose), "201");
    }
}
