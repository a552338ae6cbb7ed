//! Parameters and rules of moving members to other hosts, and of moving their data to another disk.

use crate::ids::{ClusterId, MemberId};
use crate::names::check_data_dir;
use crate::operations::install::{BinarySource, InstallMember};
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// Parameters of `move_members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveMembersParams {
    /// ID of the cluster to move.
    pub cluster: ClusterId,
    /// The new members, one for each member that leaves.
    pub members: Vec<InstallMember>,
    /// The members that leave, in this order; empty for all members.
    #[serde(default)]
    pub leaving: Vec<MemberId>,
    /// Source of the binaries, with the same default as in `add_member`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub source: Option<BinarySource>,
    /// Base download URL; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Open the etcd ports in firewalld or ufw, as in `add_member`.
    #[serde(default)]
    pub open_firewall: bool,
    /// Addresses and networks of the clients, such as `10.0.4.0/24`. Requires `open_firewall`.
    #[serde(default)]
    pub client_networks: Vec<String>,
    /// Do not wait until Patroni has learned of a member that stays.
    #[serde(default)]
    pub skip_patroni_wait: bool,
    /// Accept a host that lacks the mount of the other members' data. The data then goes to the disk below that path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_missing_disk: bool,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// How many new members join before the move waits. The old voters keep a majority, so that a failed link between two
/// sites cannot stop writes. A single voter cannot keep one.
pub fn joins_before_wait(old_voters: usize, new_members: usize) -> usize {
    old_voters.saturating_sub(1).max(1).min(new_members)
}

/// The state of an unfinished `move_members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MoveStatus {
    /// The client URLs after the move.
    pub endpoints: Vec<String>,
    /// Those of `endpoints` that already belong to a healthy voter.
    pub working: Vec<String>,
    /// One sentence for each leaving member that has clients.
    pub clients: Vec<String>,
}

/// Parameters of `move_data`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MoveDataParams {
    /// ID of the cluster whose data is moved.
    pub cluster: ClusterId,
    /// The members whose data is moved; empty for all members.
    #[serde(default)]
    pub members: Vec<MemberId>,
    /// The new data directory; empty to keep the current one. A WAL without a directory of its own moves with it.
    #[serde(default)]
    pub data_dir: String,
    /// The new WAL directory; empty to keep the current setting.
    #[serde(default)]
    pub wal_dir: String,
    /// Accept a destination in memory or on a network file system, such as NFS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_unsafe_disk: bool,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

impl MoveDataParams {
    pub fn validate(&self) -> Vec<FieldError> {
        let error = |field: &str, message: String| FieldError { field: field.into(), message };
        let paths = [("data_dir", &self.data_dir), ("wal_dir", &self.wal_dir)];
        let mut paths = paths.into_iter().filter(|(_, path)| !path.is_empty()).peekable();
        if paths.peek().is_none() {
            return vec![error("data_dir", "Enter a new data directory, a new WAL directory or both".into())];
        }

        let mut errors: Vec<_> =
            paths.filter_map(|(field, path)| Some(error(field, check_data_dir(path).err()?))).collect();
        // etcd deletes the whole WAL directory when it starts as a new member.
        if !self.wal_dir.is_empty() && Path::new(&self.data_dir).starts_with(&self.wal_dir) {
            errors.push(error("wal_dir", "The WAL directory must not contain the data directory".into()));
        }
        errors
    }
}

/// Why a file system of this type, as `findmnt` names it, endangers a member's data.
pub fn file_system_risk(kind: &str) -> Option<&'static str> {
    match kind.trim_start_matches("fuse.") {
        "tmpfs" | "ramfs" => Some("is in memory, so the member loses its data at the next boot"),
        "nfs" | "nfs4" | "cifs" | "smb3" | "9p" | "ceph" | "ceph-fuse" | "glusterfs" | "lustre" | "sshfs" | "s3fs"
        | "gcsfuse" | "rclone" => {
            Some("is a network file system, where an outage stalls etcd and can lose its locks and writes")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_voters_keep_a_majority_during_the_wait() {
        let joins = [(1, 1), (2, 2), (3, 3), (3, 1), (5, 5)].map(|(old, new)| joins_before_wait(old, new));
        assert_eq!(joins, [1, 1, 2, 1, 4]);
    }

    #[test]
    fn data_needs_a_destination_of_its_own() {
        let invalid = |data_dir: &str, wal_dir: &str| {
            let (cluster, data_dir, wal_dir) = (ClusterId::from_random([1; 10]), data_dir.into(), wal_dir.into());
            let params = MoveDataParams {
                cluster,
                members: Vec::new(),
                data_dir,
                wal_dir,
                accept_unsafe_disk: false,
                token: String::new(),
            };
            Vec::from_iter(params.validate().into_iter().map(|error| error.field)).join(" ")
        };
        assert_eq!([invalid("/mnt/etcd", ""), invalid("", "/mnt/wal"), invalid("/mnt/etcd", "/mnt/etcd/wal")], [""; 3]);
        assert_eq!([invalid("", ""), invalid("/usr/etcd", "")], ["data_dir"; 2]);
        assert_eq!([invalid("", "wal"), invalid("/mnt/etcd", "/mnt/etcd")], ["wal_dir"; 2]);
    }
}
