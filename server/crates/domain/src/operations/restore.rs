//! Parameters of restores and quorum recovery. They do not include the typed confirmation, and a plan fills in all
//! defaults.

use crate::backups::snapshots::RecoverySource;
use crate::etcd::version::Version;
use crate::ids::{ClusterId, HostId, SnapshotId};
use crate::json_u64::JsonU64;
use crate::operations::install::InstallParams;
use crate::operations::membership::MemberUrls;
use serde::{Deserialize, Serialize};

/// The revision bump of a restore. It raises the revision so that watchers and caches never see a reused revision, and
/// marks earlier revisions as compacted so that watchers resynchronize (`etcdutl snapshot restore --bump-revision
/// --mark-compacted`, etcd 3.5.10 or later).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "by", deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = Bump))]
pub enum RevisionBump {
    /// Calculated from the revisions that the console observed, with a safety margin. The plan fills in the number.
    #[serde(rename = "reckoned")]
    Calculated,
    /// A fixed number of revisions.
    Revisions {
        /// Number of revisions to add.
        number: JsonU64,
    },
    /// No revision bump. For clusters without watchers.
    #[serde(rename = "not")]
    Disabled,
}

/// The largest allowed bump. Revisions are signed 64-bit numbers, and half of the range is left for future writes.
const MAX_BUMP: u64 = i64::MAX.unsigned_abs() / 2;
impl RevisionBump {
    /// Returns the number of revisions to add, if the bump is a fixed number.
    pub fn number(self) -> Option<JsonU64> {
        match self {
            Self::Revisions { number } => Some(number),
            Self::Calculated | Self::Disabled => None,
        }
    }

    pub fn validation_error(self) -> Option<String> {
        let number = self.number()?.0;
        match number {
            0 => Some("Enter a number of revisions, or select no revision bump".into()),
            n if n > MAX_BUMP => Some(format!("Use at most {MAX_BUMP}")),
            _ => None,
        }
    }
}

/// Parameters of `restore_in_place`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RestoreInPlaceParams {
    /// The cluster.
    pub cluster: ClusterId,
    /// The snapshot to restore on all members. Default, only if the cluster has lost its data: the newest good data from
    /// before the loss, from a snapshot or the continuous backup.
    #[serde(default)]
    pub snapshot: Option<SnapshotId>,
    /// The loss to repair if `snapshot` is null, by the subject of its finding `data_lost`. Default: the oldest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<u64>,
    /// Use the next source if the newest good data cannot be read or built.
    #[serde(default)]
    pub accept_older_data: bool,
    /// Revision bump.
    #[serde(default = "calculated_bump")]
    pub bump: RevisionBump,
    /// Use the snapshot's etcd users, passwords and roles. By default, the cluster keeps its current ones.
    #[serde(default)]
    pub snapshot_users: bool,
    /// Turn etcd authentication off. By default, it is on if it is on in the cluster or in the snapshot.
    #[serde(default)]
    pub disable_authentication: bool,
    /// Discard the keys of the v2 store. By default, the cluster keeps its current ones, or else a check fails.
    #[serde(default)]
    pub discard_v2_keys: bool,
    /// Open the cluster to clients as soon as all members match the snapshot, which must be verified. By default, the
    /// operation waits for a confirmation, and can be rolled back until then.
    #[serde(default)]
    pub open_when_verified: bool,
    /// The new `initial-cluster-token`, also used to name the data that is moved aside; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `return_from_restore`, which reverts an in-place restore to the data that it moved aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", schema(as = ReturnParams))]
pub struct RevertRestoreParams {
    /// The cluster.
    pub cluster: ClusterId,
    /// The token of the restore to revert; defaults to the cluster's current token if empty.
    #[serde(default)]
    #[serde(rename = "restored")]
    pub restore_token: String,
    /// Accept that the earlier data turns etcd authentication off.
    #[serde(default)]
    pub disable_authentication: bool,
    /// Unique name for the data that this operation moves aside; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// How a restored cluster relates to the snapshot's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RestorePurpose {
    /// The cluster keeps the CA and the etcd passwords, so that clients can move to it. A credential of either cluster
    /// is valid for both.
    Replacement,
    /// The cluster gets a new CA and its own console login, and its etcd users lose their passwords. No credential is
    /// valid for both clusters.
    Copy,
}

/// Parameters of `restore_new`, which installs a new cluster from a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RestoreNewParams {
    /// The snapshot to restore on all members. Set either this or `from`.
    #[serde(default)]
    pub snapshot: Option<SnapshotId>,
    /// The cluster whose newest good data to restore, from a snapshot or the continuous backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<ClusterId>,
    /// Use the next source if the newest good data cannot be read or built.
    #[serde(default)]
    pub accept_older_data: bool,
    /// Revision bump. Default: calculated, or none for etcd before 3.5.10, which cannot bump revisions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub bump: Option<RevisionBump>,
    /// Whether the cluster replaces the snapshot's cluster, or is a separate copy. Required if the snapshot's cluster is
    /// registered; otherwise, the default is `replacement`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub purpose: Option<RestorePurpose>,
    /// Create a new CA for a replacement, whose clients then need new certificates. A copy always gets a new CA.
    #[serde(default)]
    pub new_ca: bool,
    /// Use the snapshot's etcd users, passwords and roles. By default, the cluster gets the current ones of the snapshot's
    /// cluster, if that cluster is available.
    #[serde(default)]
    pub snapshot_users: bool,
    /// Turn etcd authentication off. By default, it is on if it is on in the snapshot or in its cluster.
    #[serde(default)]
    pub disable_authentication: bool,
    /// Accept that the new cluster lacks the v2 keys of the snapshot's cluster.
    #[serde(default)]
    pub discard_v2_keys: bool,
    /// The cluster to install.
    pub install: InstallParams,
}

impl RestoreNewParams {
    pub fn is_copy(&self) -> bool {
        self.purpose == Some(RestorePurpose::Copy)
    }

    pub fn bump(&self) -> RevisionBump {
        let can_bump = self.install.version() >= Version::FIRST_WITH_REVISION_BUMP;
        self.bump.unwrap_or(if can_bump { RevisionBump::Calculated } else { RevisionBump::Disabled })
    }
}

/// Parameters of `rescue_cluster` (quorum recovery).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RescueParams {
    /// The cluster that lost quorum.
    pub cluster: ClusterId,
    /// Recovery source; null selects the newest good data.
    #[serde(default)]
    #[serde(rename = "way")]
    pub source: Option<RecoverySource>,
    /// Use the next source if the newest good data cannot be read or built.
    #[serde(default)]
    pub accept_older_data: bool,
    /// Unreachable hosts that the user declares powered off or isolated from the others.
    #[serde(default)]
    pub unfenced: Vec<HostId>,
    /// Reachable hosts to exclude because their data disk is missing.
    #[serde(default)]
    #[serde(rename = "left_out")]
    pub excluded: Vec<HostId>,
    /// New member URLs. The plan adds each member whose host no longer has its recorded IP address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<MemberUrls>,
    /// Revision bump.
    #[serde(default = "calculated_bump")]
    pub bump: RevisionBump,
    /// Use the snapshot's etcd users, passwords and roles. By default, the cluster keeps its current ones.
    #[serde(default)]
    pub snapshot_users: bool,
    /// Turn etcd authentication off. By default, it is on if it is on in the cluster or in the snapshot.
    #[serde(default)]
    pub disable_authentication: bool,
    /// Discard the keys of the v2 store. By default, the cluster keeps its current ones, or else a check fails.
    #[serde(default)]
    pub discard_v2_keys: bool,
    /// The new `initial-cluster-token`, also used to name the data that is moved aside; generated if empty.
    #[serde(default)]
    pub token: String,
}

fn calculated_bump() -> RevisionBump {
    RevisionBump::Calculated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_gets_a_revision_bump_if_its_etcd_has_one() {
        let bump = |version: &str| {
            let install = serde_json::json!({"name": "a", "members": [], "version": version});
            let params = serde_json::json!({"snapshot": SnapshotId::from_random([1; 10]), "install": install});
            serde_json::from_value::<RestoreNewParams>(params).expect("valid").bump()
        };
        assert_eq!([bump("3.5.10"), bump("3.5.9")], [RevisionBump::Calculated, RevisionBump::Disabled]);
    }

    #[test]
    fn rejects_a_zero_or_too_large_revision_bump() {
        let fixed = |number| RevisionBump::Revisions { number: JsonU64(number) };
        assert!(fixed(0).validation_error().is_some() && fixed(u64::MAX).validation_error().is_some());
        assert_eq!(
            (
                fixed(1).validation_error(),
                RevisionBump::Disabled.validation_error(),
                RevisionBump::Calculated.validation_error()
            ),
            (None, None, None)
        );
        assert_eq!((fixed(7).number(), RevisionBump::Disabled.number()), (Some(JsonU64(7)), None));
    }
}
